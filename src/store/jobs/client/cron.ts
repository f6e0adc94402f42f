/**
 * Cron jobs. Each consists of a schedule, a queue and a worker. Every process runs its own worker, but all processes share the schedule and
 * the queue.
 */

import { isRaftError, messageOf } from "../../../raft/errors.ts";
import {
  anyFunction,
  checkOptions,
  spreadable,
  throwIfInvalid,
  type Rules,
} from "../../../raft/util/check-options.ts";
import { format } from "../../../raft/util/format.ts";
import { isObject } from "../../../raft/util/objects.ts";
import type { Scope } from "../../../raft/util/scope.ts";
import { cronRule } from "../protocol/cron.ts";
import { queueRule } from "../protocol/job-operations.ts";
import type { ClientLeases } from "../../leases/client/leases.ts";
import { listSchedules } from "../../client/lists.ts";
import type { JobWrites } from "./job-writes.ts";
import type { Job } from "./attempt.ts";
import type { JobIds } from "../protocol/job-arguments.ts";
import { Queue, queueRules, workRules, type QueueOptions, type WorkOptions } from "./queue.ts";
import { checkName, checkZoneOfInterval, scheduleRules, setSchedule } from "./schedules.ts";
import type { ScheduleOptions } from "./schedules.ts";
import { isWorkflow, NEEDS_QUEUE } from "./workflow.ts";

/** Options for `cron`. Each option has the same meaning as in `ScheduleOptions`, `QueueOptions` or `WorkOptions`. */
export interface CronOptions
  extends
    Pick<ScheduleOptions, "timeZone" | "overlap" | "catchUpMs">,
    Pick<QueueOptions, "maxAttempts" | "backoff" | "attemptTimeoutMs">,
    Pick<WorkOptions, "graceMs" | "signal"> {}

/** A cron expression, or the time between two occurrences in milliseconds. */
export type CronTimes = string | { readonly everyMs: number };

/** One occurrence of a cron job, as its handler sees it. */
export interface CronJob extends Omit<Job, "data"> {
  /** The moment of the occurrence. It is the same in all attempts, and does not change if the job starts late. */
  readonly scheduledAt: Date;
}

/** Runs one occurrence of a cron job. If the function throws, the occurrence runs again. Writes to `tx` take effect when it returns. */
export type CronHandler = (job: CronJob, tx: JobWrites) => unknown;

const cronRules: Rules<keyof CronOptions> = {
  timeZone: scheduleRules.timeZone,
  overlap: scheduleRules.overlap,
  catchUpMs: scheduleRules.catchUpMs,
  maxAttempts: queueRules.maxAttempts,
  backoff: queueRules.backoff,
  attemptTimeoutMs: queueRules.attemptTimeoutMs,
  graceMs: workRules.graceMs,
  signal: workRules.signal,
};

/** Time in milliseconds before a failed attempt to declare the queue and the schedule is retried. */
const RETRY_MS = 1000;

/** Time in milliseconds between two checks of whether the cluster was replaced. */
const CHECK_MS = 60_000;

/** Number of dead letters that a cron job keeps. Too many would stop the queue, but a cron job must go on after many failures. */
const KEPT_DEAD_LETTERS = 100;

/** The cron jobs of one client. */
export class CronJobs {
  readonly #leases: ClientLeases;
  readonly #ids: JobIds;
  readonly #running = new Map<string, Scope>();

  constructor(leases: ClientLeases, ids: JobIds) {
    this.#leases = leases;
    this.#ids = ids;
  }

  /** Starts a cron job. Throws instead of rejecting if an argument is invalid, because callers rarely await the result. */
  run(name: string, cron: CronTimes, handler: CronHandler, options: CronOptions): Promise<void> {
    throwIfInvalid(queueRule("the name of a cron job", name));
    checkName(name);
    if (isObject(cron)) checkOptions(cron, { everyMs: scheduleRules.everyMs }, ["everyMs"]);
    else throwIfInvalid(cronRule("the cron expression", cron));
    throwIfInvalid(anyFunction("the handler", handler));
    if (isWorkflow(handler)) throwIfInvalid([NEEDS_QUEUE]);
    checkOptions(options, cronRules);
    if (isObject(cron)) checkZoneOfInterval(options.timeZone);
    // Each occurrence would run only one of the two handlers.
    if (this.#running.get(name)?.hasEnded === false)
      throwIfInvalid([`this client already runs a cron job ${format(name)}: choose another name`]);
    this.#leases.closing.throwIfAborted();
    const scope = this.#leases.scopeOf({ signal: options.signal });
    this.#running.set(name, scope);
    const queue = new Queue(this.#leases, this.#ids, `cron/${name}`);
    const job = new RunningCron(this.#leases, scope, queue, {
      ...spreadable(options, cronRules),
      name,
      cron,
      handler,
    });
    return job.run().finally(() => {
      scope.end();
      scope.dispose();
      if (this.#running.get(name) === scope) this.#running.delete(name);
    });
  }
}

interface Definition extends CronOptions {
  readonly name: string;
  readonly cron: CronTimes;
  readonly handler: CronHandler;
}

class RunningCron {
  readonly #leases: ClientLeases;
  readonly #scope: Scope;
  readonly #queue: Queue;
  readonly #definition: Definition;

  constructor(leases: ClientLeases, scope: Scope, queue: Queue, definition: Definition) {
    this.#leases = leases;
    this.#scope = scope;
    this.#queue = queue;
    this.#definition = definition;
  }

  run(): Promise<void> {
    const { graceMs, signal } = this.#definition;
    void this.#leases.calls.tracing.detach(() => this.#keepDeclared());
    return this.#queue.work((job, tx) => this.#handle(job, tx), { graceMs, signal });
  }

  /**
   * Declares the job once, and again only if the cluster is replaced or rolled back. Otherwise, the old processes of a rolling deployment
   * would bring back the old expression.
   */
  async #keepDeclared(): Promise<void> {
    let declaredAfter: number | undefined;
    let reported: string | undefined;
    while (!this.#scope.hasEnded) {
      try {
        const { timelineChanges } = this.#leases.calls;
        if (declaredAfter === timelineChanges) await this.#scope.sleep(CHECK_MS);
        else await this.#declare();
        declaredAfter = timelineChanges;
      } catch (error) {
        // Waiting for a leader is normal, and the worker reports if no member answers.
        const code = isRaftError(error) ? error.code : "";
        if (!this.#scope.hasEnded && code !== "RAFT_TIMEOUT" && code !== reported) {
          this.#warn(`is not scheduled yet, and the client keeps trying: ${messageOf(error)}`);
          reported = code;
        }
        await this.#scope.sleep(RETRY_MS);
      }
    }
  }

  async #declare(): Promise<void> {
    const { name, cron, timeZone, overlap, catchUpMs } = this.#definition;
    const { maxAttempts, backoff, attemptTimeoutMs } = this.#definition;
    const { signal } = this.#scope;
    // The schedule skips occurrences. This limit also holds for jobs that are added by hand.
    const maxRunning = overlap === "allow" ? await this.#limitWithOverlap() : 1;
    await this.#queue.configure({ maxAttempts, backoff, attemptTimeoutMs, maxRunning }, { signal });
    const times = typeof cron === "string" ? { cron } : cron;
    const schedule = { ...times, timeZone, overlap, catchUpMs, queue: this.#queue.name, signal };
    await setSchedule(this.#leases.calls, name, schedule);
  }

  /**
   * Returns `maxRunning` for `overlap: "allow"`: `null` removes the limit of an earlier `"skip"` declaration, and `undefined` keeps a limit
   * that `configure` has set.
   */
  async #limitWithOverlap(): Promise<null | undefined> {
    const all = await listSchedules(this.#leases.calls, { signal: this.#scope.signal });
    const found = all.find(({ name }) => name === this.#definition.name);
    return found?.overlap === "skip" ? null : undefined;
  }

  async #handle(job: Job, tx: JobWrites): Promise<unknown> {
    const { name, handler } = this.#definition;
    const { id, idempotencyKey, attempt } = job;
    // If this fails, the next occurrence tries again.
    if (attempt === 1) this.#deleteOldDeadLetters().catch(() => undefined);
    // A job that was added by hand has no time in its id.
    const time = id.startsWith(`${name}/`) ? Date.parse(id.slice(name.length + 1)) : NaN;
    const scheduledAt = new Date(time || this.#leases.settings.clock.wallTime());
    const deadLetter = (reason: string) => job.deadLetter(reason);
    const progress = (value: unknown): void => job.progress(value);
    const retryAfter = (delayMs: number) => job.retryAfter(delayMs);
    const cronJob = {
      id,
      idempotencyKey,
      attempt,
      scheduledAt,
      deadLetter,
      retryAfter,
      progress,
      // A getter, because reading `job.signal` has an effect: the handler's result then no longer counts if the lease is lost.
      get signal() {
        return job.signal;
      },
    };
    return await handler(cronJob, tx);
  }

  async #deleteOldDeadLetters(): Promise<void> {
    const { signal } = this.#scope;
    const { jobs: letters } = await this.#queue.list({ state: "dead", limit: 1_000, signal });
    for (const { id } of letters.slice(0, -KEPT_DEAD_LETTERS))
      await this.#queue.delete(id, { signal });
  }

  #warn(text: string): void {
    this.#leases.settings.logger?.warn(`the cron job ${format(this.#definition.name)} ${text}`);
  }
}
