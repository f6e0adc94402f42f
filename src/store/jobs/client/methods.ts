/** The methods of `Client` for queues, topics and schedules. */

import type { CallOptions } from "../../../raft/client/options.ts";
import type { SubscriptionInfo } from "../protocol/jobs.ts";
import type { Plain, PlainResult, Writable } from "../../protocol/values.ts";
import type { CronHandler, CronOptions, CronTimes } from "./cron.ts";
import type { AnySignals, Named, QueueDefinition } from "../protocol/define-queue.ts";
import { Queue, Topic } from "./queue.ts";
import { deleteSchedule, setSchedule, type ScheduleOptions } from "./schedules.ts";
import {
  listQueues,
  listSchedules,
  listSubscriptions,
  type QueueInfo,
  type ScheduleInfo,
  type ListOptions,
} from "../../client/lists.ts";
import { PARTS, type Parts } from "../../client/parts.ts";

export abstract class JobMethods {
  /** @internal */
  abstract readonly [PARTS]: Parts;

  /**
   * Returns a queue. Add jobs with `enqueue`, and run them in any process with `work`. Throws `RAFT_INVALID_OPTION`.
   *
   * ```ts
   * await db.queue("mail").enqueue({ order: 7 });
   * await db.queue("mail").work(async (job) => send(job.data), { signal: shutdown });
   * ```
   */
  queue(name: string): Queue;
  /** Returns a typed queue. The job type comes from the `defineQueue` definition or from the type argument. */
  queue<
    Data extends Plain<Data>,
    Result extends PlainResult<Result> = unknown,
    Output = Data,
    Signals = AnySignals,
  >(
    queue: QueueDefinition<Data, Result, Output, Signals> | string,
  ): Queue<Data, Result, Output, Signals>;
  queue(queue: Named): Queue {
    return new Queue(this[PARTS].leases, this[PARTS].ids, queue);
  }

  /** Returns a topic, which copies each message to all queues that are subscribed. Throws `RAFT_INVALID_OPTION`. */
  topic(name: string): Topic;
  /** Returns a topic whose messages have a type. */
  topic<Data extends Plain<Data>>(name: string): Topic<Data>;
  topic(name: string): Topic {
    return new Topic(this[PARTS].store, this[PARTS].ids, name);
  }

  /**
   * Runs `handler` at each occurrence of a cron expression or of `{ everyMs }`, in one of the processes that make this call. See docs/guides/cron.md.
   *
   * ```ts
   * void db.cron("report", "0 7 * * *", ({ scheduledAt }) => sendReport(scheduledAt), { timeZone: "Europe/Berlin" });
   * ```
   *
   * This declares the `schedule` with this name, and starts a worker for the queue `cron/NAME`. Both happen in the background, and wait as long
   * as the cluster is unavailable. If the handler throws an error or its process dies, the occurrence runs again with the same `id`. Errors go
   * to the `logger` of the client. By default, an occurrence is skipped while the previous one has not ended.
   *
   * Resolves after `signal` has aborted or the client was closed. The schedule remains until `unschedule`. Rejects if all members refuse the
   * client. Throws `RAFT_INVALID_OPTION` if an argument is invalid or the client already runs a cron job with this name, and `RAFT_STOPPED` if
   * the client is closed.
   */
  cron(
    name: string,
    expression: CronTimes,
    handler: CronHandler,
    options: CronOptions = {},
  ): Promise<void> {
    return this[PARTS].cronJobs.run(name, expression, handler, options);
  }

  /**
   * Adds a job to a queue at each occurrence of `cron` or `everyMs`. Every process can call this at its start: if the schedule already has these
   * settings, nothing changes. Rejects like a write, and with `RAFT_INVALID_OPTION`, which names the wrong field of the expression.
   *
   * ```ts
   * await db.schedule("report", { cron: "30 2 * * *", timeZone: "Europe/Berlin", queue: "reports" });
   * ```
   *
   * The id of each job is the name of the schedule and the time in UTC, such as `"report/2030-01-01T01:30Z"`. Occurrences are as exact as
   * the wall clocks of the members. If a clock change skips the scheduled local time, the job is added right after the gap. If a clock
   * change repeats that time, the job is added only the first time. A schedule with `*` as the hour occurs once in each hour that passes.
   */
  schedule<Data extends Writable<Data>>(
    name: string,
    options: ScheduleOptions<Data>,
  ): Promise<void> {
    return setSchedule(this[PARTS].store, name, options);
  }

  /** Deletes a schedule. The jobs that it has added remain. Rejects like a write. */
  unschedule(name: string, options?: CallOptions): Promise<void> {
    return deleteSchedule(this[PARTS].store, name, options);
  }

  /** Returns the queues with their settings and job counts, sorted by name. Rejects like a read. */
  listQueues(options: ListOptions = {}): Promise<readonly QueueInfo[]> {
    return listQueues(this[PARTS].store, options);
  }

  /** Returns which queues are subscribed to which topics, in order of the names of the topics. Rejects like a read. */
  listSubscriptions(options: ListOptions = {}): Promise<readonly SubscriptionInfo[]> {
    return listSubscriptions(this[PARTS].store, options);
  }

  /** Returns the schedules in order of their names. Rejects like a read. */
  listSchedules(options: ListOptions = {}): Promise<readonly ScheduleInfo[]> {
    return listSchedules(this[PARTS].store, options);
  }
}
