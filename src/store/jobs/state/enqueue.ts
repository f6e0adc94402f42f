/** Lets jobs, messages of topics and signals into queues. It checks their ids and the room, and decides when a job becomes due. */

import type { StateTable } from "../../../raft/interfaces/tables.ts";
import { atLimit } from "../../../raft/util/bounds.ts";
import type { ResultOf, StoreCommand } from "../../protocol/commands.ts";
import type { EnqueueOperation } from "../protocol/job-operations.ts";
import { hasStarted } from "../protocol/journals.ts";
import { isSameData } from "../../protocol/plain-data.ts";
import { ADDED, EXISTS, FULL, NOT_FOUND, OK } from "../../protocol/results.ts";
import type { Existing, JobState, Taken } from "../../protocol/results.ts";
import { timeAfter, type Moment } from "../../state/moment.ts";
import type { WallTime } from "../../state/wall-time.ts";
import type { Backlog } from "./backlog.ts";
import { refusalBy } from "./capacity.ts";
import type { DeadLetters, Letter } from "./dead-letters.ts";
import type { FinishedJob, FinishedJobs } from "./finished.ts";
import { digestOf, subjectOfJournal, type Journals } from "./journals.ts";
import { contentOf, keyOfJob, newJob, stateOf } from "./records.ts";
import type { DueTime, Job, JobRecords, JobSource, Queue } from "./records.ts";
import type { UsedId, UsedIds } from "./used-ids.ts";
import type { OnChange } from "./workers.ts";

/** The parts of `Jobs` that the intake uses. */
interface Context {
  readonly backlog: Backlog;
  readonly deadLetters: DeadLetters;
  readonly finished: FinishedJobs;
  readonly usedIds: UsedIds;
  readonly journals: Journals;
  readonly topics: StateTable<readonly string[]>;
  readonly wallTime: WallTime;
  readonly onChange: OnChange;
  readonly openQueue: (name: string, moment: Moment) => Queue;
}

export class Intake {
  readonly #records: JobRecords;
  readonly #context: Context;

  constructor(records: JobRecords, context: Context) {
    this.#records = records;
    this.#context = context;
  }

  /** `extra` is the number of jobs by which the queue may exceed `maxWaiting`. */
  enqueue(job: JobSource, moment: Moment, extra = 0): ResultOf<"enqueue"> {
    const queue = this.#context.openQueue(job.queue, moment);
    return (
      this.#checkId(queue, job) ??
      this.#replace(queue, job, moment) ??
      refusalBy(queue, extra) ??
      this.#addNew(queue, job, moment)
    );
  }

  publish(message: StoreCommand<"publish">, moment: Moment): ResultOf<"publish"> {
    const { type: _, ...job } = message;
    const queues = this.#context.topics.get(job.topic) ?? [];
    const lacking: string[] = [];
    for (const queue of queues) {
      const found = this.#records.queues.get(queue);
      const obstacle = (found && this.#checkId(found, job)) ?? refusalBy(found);
      if (obstacle === undefined) lacking.push(queue);
      else if (obstacle.status !== "exists") return { ...obstacle, queue };
    }
    for (const queue of lacking)
      this.#addNew(this.#context.openQueue(queue, moment), { ...job, queue }, moment);
    return lacking.length === 0 && queues.length > 0 ? EXISTS : OK;
  }

  /** Returns `undefined` if the id of a new job is free. Otherwise says whether the new job repeats the one that has the id. */
  #checkId(queue: Readonly<Queue>, job: Omit<JobSource, "queue">): Existing | Taken | undefined {
    const { id, data, topic, nonce } = job;
    // Most ids come from clients, and rise. So there is usually no need to search the database.
    if (id > queue.highestId) return undefined;
    const compare = (found: Readonly<Job> | Letter | FinishedJob | UsedId, state: JobState) => {
      if (found.topic !== topic) return taken("topic");
      const first = "firstData" in found ? found.firstData : found.journal?.firstData;
      const isSame =
        first === undefined && "data" in found
          ? isSameData(found.data, data)
          : first === digestOf(data);
      return isSame ? { ...EXISTS, state } : taken("data");
    };
    const live = this.#records.jobs.get(keyOfJob(queue.name, id));
    // Such a job will not do its work, so the caller must not rely on it.
    if (live?.withdrawal !== undefined || live?.journal?.isCancelled) return taken("ending");
    if (live !== undefined) return compare(live, stateOf(live));
    const [, dead] = (queue.dead > 0 && this.#context.deadLetters.find(queue.name, id)) || [];
    if (dead !== undefined)
      return dead.journal?.isCancelled ? taken("ending") : compare(dead, "dead");
    // An id without a nonce was generated, so no finished job has it.
    if (nonce === undefined) return undefined;
    const kept = this.#context.finished.latest(queue.name, id);
    if (kept?.state === "cancelled" || kept?.isCancelled) return undefined;
    const ended = kept ?? this.#context.usedIds.find(queue.name, id);
    return ended && compare(ended, ended.state);
  }

  /** Puts a job with `replace` in the place of the newest such job with its key. Returns `undefined` if there is no job that it may replace. */
  #replace(queue: Queue, job: JobSource, moment: Moment): ResultOf<"enqueue"> | undefined {
    if (job.replace !== true) return undefined;
    const id = this.#records.replaceable.get(keyOfJob(queue.name, job.key ?? ""));
    if (id === undefined) return undefined;
    const jobKey = keyOfJob(queue.name, id);
    const older = this.#records.jobs.get(jobKey);
    // The id can be that of a dead letter.
    if (older === undefined) return undefined;
    if (older.attempt > 0 || hasStarted(older)) return undefined;
    // The new data must not overtake a job that was due before it.
    if (this.#context.backlog.isFollowed(older)) return undefined;
    // The older job may have run in an attempt that did not count, so the new data needs another idempotency key.
    const change = { ...contentOf(job), nonce: job.id, ...dueTimeOf(job, moment) };
    this.#context.backlog.change(queue, jobKey, change, moment.time);
    return { status: "replaced", previous: undefined, id };
  }

  reschedule(command: StoreCommand<"reschedule">, moment: Moment): ResultOf<"reschedule"> {
    const jobKey = keyOfJob(command.queue, command.id);
    const job = this.#records.jobs.get(jobKey);
    if (job === undefined || job.state === "running") return NOT_FOUND;
    const change = { ...contentOf(job), ...dueTimeOf(command, moment) };
    this.#context.backlog.change(
      this.#context.openQueue(job.queue, moment),
      jobKey,
      change,
      moment.time,
    );
    return OK;
  }

  /** Adds a job whose id is free. */
  #addNew(queue: Queue, job: JobSource, moment: Moment): typeof ADDED {
    const { id, key = "", replace } = job;
    if (id > queue.highestId) queue.highestId = id;
    this.add(queue, keyOfJob(queue.name, id), newJob(job), dueTimeOf(job, moment).dueAt, moment);
    if (replace) this.#records.replaceable.set(keyOfJob(queue.name, key), id);
    return ADDED;
  }

  /** Adds a job that becomes due at a cluster time. */
  add(queue: Queue, jobKey: string, job: Job, dueAt: number, { index, time }: Moment): void {
    job.index = index;
    job.addedAt = time;
    this.#records.jobs.add(jobKey, job);
    if (dueAt > time || job.at !== undefined) this.#context.backlog.delay(queue, job, dueAt);
    else this.#context.backlog.add(queue, jobKey, job, time);
  }

  send(signal: StoreCommand<"send">, moment: Moment): ResultOf<"send"> {
    const { deadLetters, journals, wallTime } = this.#context;
    const jobKey = keyOfJob(signal.queue, signal.job);
    const job = this.#records.jobs.open(jobKey);
    // A workflow that a bug has stopped would otherwise miss its signal, and reach its time limit after `redrive`.
    const dead = job === undefined ? deadLetters.open(signal.queue, signal.job) : undefined;
    const receiver = job ?? dead?.letter;
    if (receiver !== undefined && journals.isRepeated(receiver, signal.id)) return OK;
    if (receiver === undefined || receiver.isUndoing || job?.withdrawal !== undefined)
      return signal.ifExists === true ? OK : NOT_FOUND;
    if (
      atLimit(
        "unreadSignals",
        (receiver.journal?.unread ?? 0) >= this.#records.bounds.unreadSignals,
      )
    )
      return FULL;
    const { time } = moment;
    const { id } = journals.addSignal(receiver, signal, time, wallTime.at(time));
    dead?.save();
    this.wake(jobKey, id, moment);
    return OK;
  }

  /** Lets a job, which can also be a dead letter, know that the members have appended to its journal. */
  wake(jobKey: string, journal: number, moment: Moment, delayMs = 0): void {
    const { backlog, onChange, openQueue } = this.#context;
    onChange(subjectOfJournal(journal));
    const job = this.#records.jobs.open(jobKey);
    if (job?.isSuspended !== true || job.state !== "delayed") return;
    const dueAt = moment.time + (job.at === undefined ? delayMs : 0);
    const queue = openQueue(job.queue, moment);
    if (dueAt > moment.time && dueAt >= job.time) return;
    backlog.remove(queue, jobKey, job);
    if (dueAt > moment.time) backlog.delay(queue, job, dueAt);
    else backlog.add(queue, jobKey, job, moment.time);
  }

  subscribe({ topic, queue, isSubscribed }: StoreCommand<"subscribe">): ResultOf<"subscribe"> {
    const others = (this.#context.topics.get(topic) ?? []).filter((name) => name !== queue);
    if (
      isSubscribed &&
      atLimit("subscriptions", others.length >= this.#records.bounds.subscriptions)
    )
      return FULL;
    const queues = isSubscribed ? [...others, queue] : others;
    if (queues.length > 0) this.#context.topics.set(topic, queues);
    else this.#context.topics.delete(topic);
    return OK;
  }
}

function taken(conflict: Taken["conflict"]): Taken {
  return { status: "taken", previous: undefined, conflict };
}

function dueTimeOf(
  { delayMs = 0, at }: Pick<EnqueueOperation, "delayMs" | "at">,
  moment: Moment,
): DueTime {
  return { dueAt: delayMs === 0 ? moment.time : timeAfter(moment, delayMs), at };
}
