/**
 * `exclusive-claims`: jobs with the same key run one at a time, and no queue runs or starts more jobs than it may. These checks look at the model after each
 * entry. All members must agree with the model (`same-state`, `faithful-snapshots`).
 */

import { isDeepStrictEqual } from "node:util";
import type { QueueSettings } from "../../../../src/store/jobs/protocol/jobs.ts";
import type { NaiveJobs, NaiveQueue } from "../model/naive-jobs.ts";

/** A queue after an entry. */
interface Before {
  readonly running: number;
  readonly started: number;
  readonly settings: QueueSettings;
  /** Number of starts before the present rate limit was set. */
  readonly unlimited: number;
}

export class QueueLimits {
  readonly #before = new Map<string, Before>();

  /** Returns a description of the first problem, if any. Must be called after each entry. */
  problemIn(model: NaiveJobs): string | undefined {
    const problems = model.queues.map((queue) => this.#problemOf(model, queue));
    return problems.find((problem) => problem !== undefined);
  }

  #problemOf(model: NaiveJobs, { name, settings, starts }: NaiveQueue): string | undefined {
    const before = this.#before.get(name) ?? { running: 0, started: 0, settings, unlimited: 0 };
    const jobs = model.jobs.filter((job) => job.queue === name && job.state === "running");
    const isSameRate = isDeepStrictEqual(settings.rateLimit, before.settings.rateLimit);
    const unlimited = isSameRate ? before.unlimited : starts.length;
    this.#before.set(name, { running: jobs.length, started: starts.length, settings, unlimited });
    const keys = jobs.flatMap(({ key }) => key ?? []);
    if (new Set(keys).size < keys.length)
      return `the queue ${name} runs two jobs with the same key`;
    // A lower limit ends no job, and the same entry can start jobs before it sets the limit.
    if (jobs.length > Math.max(before.running, settings.maxRunning, before.settings.maxRunning))
      return `the queue ${name} runs ${jobs.length} jobs`;
    if (settings.rateLimit === undefined || starts.length === before.started) return undefined;
    const { max, perMs } = settings.rateLimit;
    const last = starts.at(-1) ?? 0;
    const recent = starts.slice(unlimited).filter((time) => time >= last - perMs).length;
    if (recent > max) return `the queue ${name} has started ${recent} jobs within ${perMs} ms`;
    return undefined;
  }
}
