/** Vitest's reporter for the tiers. It prints only the progress, the failures and the summary. */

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

  override printTestModule(): void {}
}
