/** Vitest's reporter for the tiers. It prints only the progress, the failures and the summary. */

import type { RunnerTask, RunnerTestFile } from "vitest";
import { DefaultReporter } from "vitest/node";
import type { TestCase, TestModule, TestSpecification } from "vitest/node";

/** Minimum time between two lines of progress. */
const INTERVAL_MS = 10_000;

// oxlint-disable-next-line import/no-default-export
export default class extends DefaultReporter {
  #counts = { files: 0, ended: 0, passed: 0, failed: 0 };
  #printedAt = 0;

  override onTestRunStart(files: readonly TestSpecification[]): void {
    super.onTestRunStart(files);
    this.#counts = { files: files.length, ended: 0, passed: 0, failed: 0 };
    this.#printedAt = performance.now();
  }

  override onTestCaseResult(test: TestCase): void {
    super.onTestCaseResult(test);
    const { state } = test.result();
    if (state === "passed" || state === "failed") this.#counts[state] += 1;
    if (state === "failed") this.log(` × ${test.module.relativeModuleId} > ${test.fullName}`);

    // In a terminal, the base class shows the progress.
    if (this.isTTY || performance.now() - this.#printedAt < INTERVAL_MS) return;
    this.#printedAt = performance.now();
    const { files, ended, passed, failed } = this.#counts;
    this.log(` ${ended} of ${files} files (tests passed: ${passed}, failed: ${failed})`);
  }

  override onTestModuleEnd(file: TestModule): void {
    super.onTestModuleEnd(file);
    this.#counts.ended += 1;
  }

  /** Leaves out the tests of other tiers. They share files with this one, so Vitest would count them as skipped. */
  override reportTestSummary(files: RunnerTestFile[], errors: unknown[], leaks: number): void {
    const { mode } = this.ctx.config;
    const own = ["fast", "slow", "nightly"].includes(mode)
      ? files.flatMap((file) => withinTier(file, mode))
      : files;
    super.reportTestSummary(own, errors, leaks);
  }

  override printTestModule(): void {}
}

/** Returns a task with only the tests of one tier, or nothing if it has none. */
function withinTier<Task extends RunnerTask>(task: Task, tier: string): Task[] {
  const hasRun = task.mode !== "skip";
  if (task.type === "test") {
    const own = ["nightly", "slow"].find((tag) => task.tags?.includes(tag)) ?? "fast";
    return hasRun || own === tier ? [task] : [];
  }
  const tasks = task.tasks.flatMap((each) => withinTier(each, tier));
  return hasRun || tasks.length > 0 ? [{ ...task, tasks }] : [];
}
