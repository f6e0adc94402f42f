/**
 * S35: jobs with the same key run one at a time, and no queue runs or starts more jobs than it may. These checks look at the model after each
 * entry. All members must agree with the model (S13, S14).
 */

import type { QueueSettings } from "../../src/kv/protocol/jobs.ts";
import type { NaiveJobs, NaiveQueue } from "./naive-jobs.ts";

/** A queue after an entry. */
interface Before {
  readonly running: number;
  readonly started: number;
  readonly settings: QueueSettings;
}

export class QueueLimits {
  readonly #before = new Map<string, Before>();

  /** Returns a description of the first problem, if any. Must be called after each entry. */
  problemIn(model: NaiveJobs): string | undefined {
    const problems = model.queues.map((queue) => this.#problemOf(model, queue));
    return problems.find((problem) => problem !== undefined);
  }

  #problemOf(model: NaiveJobs, { name, settings, starts }: NaiveQueue): string | undefined {
    const before = this.#before.get(name) ?? { running: 0, started: 0, settings };
    const jobs = model.jobs.filter((job) => job.queue === name && job.state === "running");
    this.#before.set(name, { running: jobs.length, started: starts.length, settings });
    const keys = jobs.flatMap(({ key }) => key ?? []);
    if (new Set(keys).size < keys.length)
      return `the queue ${name} runs two jobs with the same key`;
    // A lower limit ends no job, and the same entry can start jobs before it sets the limit.
    const most = (limit: "maxRunning" | "maxPerSecond"): number =>
      Math.max(settings[limit] ?? Infinity, before.settings[limit] ?? Infinity);
    if (jobs.length > Math.max(before.running, most("maxRunning")))
      return `the queue ${name} runs ${jobs.length} jobs`;
    const last = starts.at(-1) ?? 0;
    const recent = starts.filter((time) => time > last - 1000).length;
    if (starts.length > before.started && recent > most("maxPerSecond"))
      return `the queue ${name} has started ${recent} jobs within a second`;
    return undefined;
  }
}
