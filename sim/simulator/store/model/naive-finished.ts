/** A simple model of the finished jobs that queues keep: one array, the oldest first. */

import type { Moment } from "../../../../src/store/state/moment.ts";
import type {
  FinishedState,
  JobStatus,
  QueueSettings,
} from "../../../../src/store/jobs/protocol/jobs.ts";
import type { JournalHead } from "../../../../src/store/jobs/protocol/journals.ts";
import type { NaiveBudget } from "./naive-budget.ts";
import { headOf, type NaiveJournal } from "./naive-journals.ts";

type Queue = { readonly name: string; readonly settings: QueueSettings };
type Named = { readonly queue: string; readonly id: string };
type Shown = Named &
  Pick<JobStatus, "data" | "key" | "group" | "attempt" | "error"> &
  Partial<Pick<JobStatus, "report">> & {
    readonly topic?: string | undefined;
    readonly journal?: NaiveJournal | undefined;
    readonly parent?: JobStatus["parent"];
    readonly failed?:
      { readonly reasons: readonly string[]; readonly stack: string | undefined } | undefined;
  };
type Result = Pick<JobStatus, "result" | "resultProblem">;
type Kept = Omit<Shown, "journal"> &
  Result &
  Pick<JobStatus, "state" | "time"> & {
    readonly isCancelled: boolean | undefined;
    readonly history: NaiveJournal | undefined;
  } & Pick<JournalHead, "firstData"> &
  Pick<JobStatus, "round">;

export class NaiveFinished {
  jobs: readonly Kept[] = [];
  /** The cluster time at which each queue deletes its next job. */
  deadlines: ReadonlyMap<string, number> = new Map();

  add(
    { keepBytes }: QueueSettings,
    job: Shown,
    state: FinishedState,
    { time }: Moment,
    end: Result = {},
  ): void {
    const { queue, id, data, key, group, topic, attempt, report, failed } = job;
    const error = job.journal?.cause ?? job.error;
    const { result, resultProblem } = end;
    const { round, firstData, recorded, size } = headOf(job.journal);
    const origin = { parent: job.parent, round, ...(firstData !== undefined && { firstData }) };
    const texts = { data, key, group, topic, report, error, result, resultProblem, ...origin };
    const isCancelled = job.journal?.isCancelled;
    const kept = { queue, id, state, isCancelled, time, attempt, ...texts, failed };
    const { journal } = job;
    const fits = recorded > 0 && bytesOf(kept) + size <= keepBytes;
    this.jobs = [...this.jobs, { ...kept, history: fits ? journal : undefined }];
  }

  delete({ queue, id }: Named): boolean {
    const before = this.jobs.length;
    this.jobs = this.jobs.filter((job) => job.queue !== queue || job.id !== id);
    return this.jobs.length < before;
  }

  /** Jobs are deleted as if there were no histories. Then the newest histories get the bytes that are left. */
  trim({ name, settings }: Queue, time: number, limit: number): void {
    const isBehind = (this.deadlines.get(name) ?? Infinity) <= time;
    this.#trimJobs({ name, settings }, time, isBehind ? 0 : limit);
    if ((this.deadlines.get(name) ?? Infinity) <= time) return;
    const own = this.jobs.filter(({ queue }) => queue === name);
    let room = own.reduce((left, job) => left - bytesOf(job), settings.keepBytes);
    const dropped = own
      .toReversed()
      .filter(({ history }) => history && (room -= headOf(history).size) < 0);
    if (dropped.length > 0)
      this.jobs = this.jobs.map((job) =>
        dropped.includes(job) ? { ...job, history: undefined } : job,
      );
  }

  deleteDue(queues: readonly Queue[], budget: NaiveBudget, now: number): void {
    const due = queues
      .map((queue) => ({ queue, id: queue.name, time: this.deadlines.get(queue.name) ?? Infinity }))
      .filter(({ time }) => time <= now);
    budget.work("finished", due, ({ queue }, left) => this.#trimJobs(queue, now, left));
  }

  /** Returns the number of deleted jobs. The model never has so many that the ten seconds would not count. */
  #trimJobs({ name, settings }: Queue, time: number, limit: number): number {
    const { keepJobs, keepBytes, keepMs } = settings;
    const step = Math.ceil(keepMs / 10);
    const own = this.jobs.filter(({ queue }) => queue === name);
    for (let at = 0; ; at += 1) {
      const end = own[at]?.time ?? Infinity;
      const bytes = own.slice(at).reduce((sum, each) => sum + bytesOf(each), 0);
      const fits = own.length - at <= keepJobs && bytes <= keepBytes;
      const due = Math.max(
        Math.ceil(end / 10_000 + 1) * 10_000,
        fits ? Math.ceil((end + keepMs) / step) * step : 0,
      );
      if (due !== this.deadlines.get(name)) this.deadlines = new Map(this.deadlines).set(name, due);
      if (due > time || at === limit) return at;
      this.jobs = this.jobs.filter((other) => other !== own[at]);
    }
  }
}

function bytesOf({
  id,
  data,
  key,
  group,
  topic,
  report,
  result,
  resultProblem,
  error,
  failed,
  parent,
}: Omit<Kept, "history">): number {
  return (
    [...(failed?.reasons ?? []), failed?.stack, parent?.queue, parent?.id].join("").length +
    Buffer.byteLength([id, data, key, group, topic, report, result, resultProblem, error].join(""))
  );
}
