/**
 * Runs the jobs of a queue. A worker registers with the lease of its client, and the members assign jobs to it. If the lease is lost, the
 * worker aborts its handlers and registers again. The old registration still returns its results and its jobs, because the lease may still
 * exist on the members.
 *
 * A handler that ignores its signal can keep running after its attempt has ended or was lost. Until that handler ends, the worker asks for
 * fewer jobs, so the number of running handlers never exceeds the concurrency.
 */

import { isRaftError, RaftError, rejection, type RaftErrorCode } from "../../../raft/errors.ts";
import type { Clock } from "../../../raft/interfaces/clock.ts";
import { anything } from "../../../raft/util/check-options.ts";
import { format } from "../../../raft/util/format.ts";
import type { StoreCommand, ResultOf } from "../../protocol/commands.ts";
import { WAS_CANCELLED, parkingRefusal } from "../protocol/jobs.ts";
import type { ClaimedJob, EndResult, JobEnd, WorkerId } from "../protocol/jobs.ts";
import { loopOf } from "../../client/event-loop.ts";
import type { ClientLease, ClientLeases, LeaseUse } from "../../leases/client/leases.ts";
import { notYetIn } from "../../modules/protocol/module-calls.ts";
import type { ModuleCall } from "../../modules/client/modules.ts";
import { ABORTED_MS, JobAttempt, outcomeOf, reasonFrom, reportJob, stackFrom } from "./attempt.ts";
import type { AttemptHost, JobHandler, JobEvent } from "./attempt.ts";
import { CollectedJobWrites } from "./job-writes.ts";
import { ProgressReports } from "./progress.ts";
import { migrationMarkOf, releaseOf } from "../../releases/protocol.ts";
import { isWorkflow } from "./workflow.ts";
import type { JobIds } from "../protocol/job-arguments.ts";
import type { Parse } from "../../../raft/util/schemas.ts";
import { onAbort, pause, Scope } from "../../../raft/util/scope.ts";

/** Time in milliseconds after which a job is parked if the active release lacks its command. The call often activates the next release. */
const RELEASE_WAIT_MS = 30_000;

/** Maximum number of repeats of writes that wait for an index or an old row. They take about five seconds. */
const WRITE_REPEATS = 25;

export interface WorkerSettings {
  readonly queue: string;
  readonly handler: JobHandler;
  /** The schema of the queue. */
  readonly parse?: Parse | undefined;
  /** Maximum number of handlers that run at the same time. */
  readonly concurrency: number;
  /** Time in milliseconds for which handlers can continue when the worker stops, or after their attempts were aborted. */
  readonly graceMs: number;
  readonly wrapsWorkflow?: boolean;
  /** Chooses the ids of new jobs. */
  readonly ids: JobIds;
}

/** Time in milliseconds until a worker asks for jobs again after an error. */
const RETRY_MS = 1000;

/** Minimum time in milliseconds between two queries that return nothing new, as when a leader has not applied its first entry yet. */
const NO_NEWS_MS = 20;

/** Maximum time in milliseconds that a stopping worker waits for the members to answer. */
const ANSWER_MS = 2000;

/** Minimum time in milliseconds between two log lines about failed attempts that will be retried. */
const LOG_EVERY_MS = 10_000;

/** The rules for the options of a call that can have an infinite time limit. */
const UNLIMITED = { signal: anything, timeoutMs: anything };

const LOST = { status: "lost" } as const;

/** Errors that say that the content of a command is the problem. */
const UNACCEPTABLE: ReadonlySet<RaftErrorCode> = new Set([
  "RAFT_INVALID_COMMAND",
  "RAFT_TOO_LARGE",
  "RAFT_FORMAT_VERSION",
]);

/** The end of an attempt, which the members have not confirmed yet. */
interface PendingEnd {
  readonly end: JobEnd;
  readonly resolve: (result: EndResult) => void;
}

export class Worker {
  readonly leases: ClientLeases;
  readonly settings: WorkerSettings;
  /** The handlers that are still running although their attempts have ended or are lost. */
  readonly #abandoned = new Set<Promise<unknown>>();
  #registration: Registration | undefined;
  /** When a failed attempt was last logged, and the number of failures since then. */
  #failures = { loggedAt: -Infinity, count: 0 };
  #hasWarnedOfJournal = false;

  constructor(leases: ClientLeases, settings: WorkerSettings) {
    this.leases = leases;
    this.settings = settings;
  }

  /** Number of jobs that the worker can have. */
  get places(): number {
    return Math.max(0, this.settings.concurrency - this.#abandoned.size);
  }

  /** Runs the worker until `signal` aborts or the client is closed. Rejects if the members refuse the client. */
  run(signal: AbortSignal | undefined): Promise<void> {
    let hasWarned = false;
    return this.leases.repeat(signal, async (scope) => {
      try {
        await this.leases.attempt(this.#runOnce(scope), scope);
      } catch (error) {
        // No member has ever answered. Services start workers in the background, and often before the members.
        if (!isRaftError(error, "RAFT_TIMEOUT")) throw error;
        const text = `the worker of the queue ${format(this.settings.queue)} waits for a member`;
        if (!hasWarned) this.leases.settings.logger?.warn(`${text}: ${error.message}`);
        hasWarned = true;
      }
      return false;
    });
  }

  async #runOnce(scope: Scope): Promise<void> {
    this.#registration = new Registration(this, await this.leases.own(scope));
    await this.#registration.run(scope.signal);
  }

  /** Logs each dead letter and each workflow that has failed and was undone, and one other failure per `LOG_EVERY_MS`. */
  logFailure({ id, attempt, type, reason }: Omit<JobEvent, "queue">): void {
    const { clock, logger } = this.leases.settings;
    const name = `the job ${format(id)} of the queue ${format(this.settings.queue)}`;
    if (type === "dead")
      return logger?.warn(`${name} is a dead letter after attempt ${attempt}: ${reason}`);
    // A cancellation is no failure, and a parent can cancel thousands of children.
    if (type === "undone" && reason === WAS_CANCELLED) return;
    if (type === "undone") return logger?.warn(`${name} was undone: ${reason}`);
    const { loggedAt, count } = this.#failures;
    this.#failures.count += 1;
    if (clock.now() < loggedAt + LOG_EVERY_MS) return;
    this.#failures = { loggedAt: clock.now(), count: 0 };
    const others = count === 0 ? "" : ` (${count} earlier failures were not logged)`;
    const fate = type === "parked" ? "is parked" : `has failed in attempt ${attempt}`;
    logger?.warn(`${name} ${fate}: ${reason}${others}`);
  }

  warnOfJournal(text: string): void {
    const queue = format(this.settings.queue);
    if (!this.#hasWarnedOfJournal)
      this.leases.settings.logger?.warn(`in the queue ${queue}, ${text}`);
    this.#hasWarnedOfJournal = true;
  }

  /** Records that a handler is still running after its attempt ended. Resolves when the members know the worker's lower capacity. */
  async abandon(handler: Promise<unknown>): Promise<void> {
    this.#abandoned.add(handler);
    void handler.then(() => {
      this.#abandoned.delete(handler);
      void this.#registration?.announce();
    });
    await this.#registration?.announce();
  }
}

/** A worker with one lease, from its registration until it stops or is lost. */
class Registration {
  readonly #worker: Worker;
  readonly #clock: Clock;
  readonly #lease: ClientLease;
  readonly #use: LeaseUse;
  readonly #id: WorkerId;
  /** Ends when the client has lost the jobs of this worker. */
  readonly #lost: Scope;
  /** Ends when the worker has left, or the client is closed. */
  readonly #over: Scope;
  /** The attempts that have started and not ended, each with its handler. */
  readonly #attempts = new Map<JobAttempt, Promise<unknown> | undefined>();
  /** The claims whose jobs were cancelled or deleted. */
  #aborted: ReadonlySet<number> = new Set();
  /** Whether the worker has stopped starting new attempts. */
  #isStopping = false;
  /** Aborts when the worker is stopping and all attempts have ended. */
  readonly #idle = new AbortController();
  /** The concurrency that was last reported to the members. */
  #known = 0;
  /** Number of modules whose migrations were last reported. */
  #modules = 0;
  #announced: Promise<void> = Promise.resolve();
  /** The ends of attempts that will be sent together at the end of this event loop turn. */
  readonly #ends: PendingEnd[] = [];
  readonly #reports: ProgressReports;
  readonly #stacks: ProgressReports;
  readonly #host: AttemptHost;

  constructor(worker: Worker, lease: ClientLease) {
    this.#worker = worker;
    this.#clock = worker.leases.settings.clock;
    this.#lease = lease;
    this.#use = lease.use();
    this.#id = { lease: lease.id, request: lease.requests.open() };
    this.#lost = new Scope(this.#clock);
    this.#over = new Scope(this.#clock);
    this.#reports = new ProgressReports(this.#clock, (reports) =>
      this.#call({ type: "report", ...this.#id, reports }, this.#over.signal),
    );
    this.#stacks = new ProgressReports(this.#clock, (reports) =>
      this.#call({ type: "report-stacks", ...this.#id, reports }, this.#over.signal),
    );
    this.#host = {
      bounds: worker.leases.calls.bounds,
      clock: this.#clock,
      logger: worker.leases.settings.logger,
      ids: worker.settings.ids,
      graceMs: worker.settings.graceMs,
      isWrapped: !isWorkflow(worker.settings.handler),
      runsWorkflows: worker.settings.wrapsWorkflow || isWorkflow(worker.settings.handler),
      queue: { name: worker.settings.queue, parse: worker.settings.parse },
      warnOfJournal: (text) => worker.warnOfJournal(text),
      isStopping: () => this.#isStopping,
      report: (claim, report) => this.#reports.add(claim, report),
      record: (end, call) => this.#write(end, call),
      read: (id, after, signal) => this.#read(id, after, signal),
    };
    onAbort(this.#over.signal, () => this.#onOver());
    onAbort(this.#lost.signal, () => this.#onLost());
    this.#over.endWith(worker.leases.closing);
    this.#lost.endWith(this.#use.scope.signal).endWith(this.#over.signal);
  }

  /** Registers the worker and runs it until it stops or is lost. Rejects if the registration fails. */
  async run(stopping: AbortSignal): Promise<void> {
    const limit = new Scope(this.#clock, stopping, this.#lost.signal);
    /** Whether the worker may be registered on the members, now or later. */
    let mayExist = true;
    try {
      const registered = this.#register(limit.signal);
      this.#announced = registered.catch((error: unknown) => {
        mayExist = !isRaftError(error) || error.outcome !== "rejected";
      });
      await registered;
      void this.#receive();
      await limit.ended();
      await this.#stop();
    } catch (error) {
      // The registration was aborted, but the reason is that the worker was lost.
      throw this.#lost.hasEnded ? this.#lost.signal.reason : error;
    } finally {
      limit.dispose();
      void this.#leave(mayExist);
      await pause(this.#clock, ANSWER_MS, this.#lost.signal);
    }
  }

  /** Tells the members how many jobs the worker can have. Resolves when they know it or the worker is lost. */
  announce(): Promise<void> {
    this.#announced = this.#announced.then(async () => {
      const places = this.#isStopping ? 0 : this.#worker.places;
      if ((places === this.#known && !this.#hasNewModules) || this.#over.hasEnded) return;
      await this.#lease.deliver(() => this.#work(places));
      this.#known = places;
    });
    return this.#announced;
  }

  /**
   * Sends a command without a time limit. Retries of one call all get the same result, whereas a new call after a timeout could not tell
   * whether the first call had succeeded.
   */
  async #call<Command extends StoreCommand>(
    command: Command,
    signal?: AbortSignal,
  ): Promise<ResultOf<Command["type"]>> {
    return (await this.#lease.call(command, { signal, timeoutMs: Infinity }, UNLIMITED)).result;
  }

  get #hasNewModules(): boolean {
    return this.#lease.calls.opened.size > this.#modules;
  }

  #work(concurrency: number, signal?: AbortSignal): Promise<ResultOf<"work">> {
    const { queue } = this.#worker.settings;
    const { calls } = this.#lease;
    const {
      id: release,
      migrations = migrationMarkOf(releaseOf([...calls.opened.values()])) || undefined,
    } = calls.release?.() ?? {};
    this.#modules = release === undefined ? calls.opened.size : Infinity;
    return this.#call(
      { type: "work", ...this.#id, queue, concurrency, release, migrations },
      signal,
    );
  }

  async #register(signal: AbortSignal): Promise<void> {
    const { places } = this.#worker;
    const { status } = await this.#work(places, signal);
    this.#known = places;
    if (status === "lost") this.#lease.lose();
    if (status === "ok") return;
    const code = status === "overloaded" ? "RAFT_LIMIT_REACHED" : "RAFT_OWNERSHIP_LOST";
    throw rejection(code, `the members have refused the worker: ${status}`);
  }

  /** Starts the jobs that the members assign. */
  async #receive(): Promise<void> {
    const { signal } = this.#over;
    const { calls } = this.#lease;
    // A local read is enough, because the member has applied the registration. Even a linearizable answer could be stale when it arrives.
    const options = { signal, consistency: "local" } as const;
    let [last, aborts] = [0, 0];
    while (!signal.aborted && this.#lease.mayHold()) {
      try {
        const query = { type: "worker", ...this.#id, after: last, aborts } as const;
        const askedAt = this.#clock.now();
        const { answer } = await calls.wait(query, options, calls.timeline);
        if (answer.jobs === undefined)
          return this.#lost.end(
            new RaftError("RAFT_OWNERSHIP_LOST", "the cluster does not know this worker any more"),
          );
        if ((answer.aborts ?? 0) > aborts) this.#abortWithdrawn(answer.aborted);
        aborts = Math.max(aborts, answer.aborts ?? 0);
        for (const job of answer.jobs) {
          if (job.claim <= last) continue;
          last = job.claim;
          void this.#start(job);
        }
        const restMs = askedAt + NO_NEWS_MS - this.#clock.now();
        if (last === query.after && aborts === query.aborts && restMs > 0)
          await pause(this.#clock, restMs, signal);
      } catch {
        await pause(this.#clock, RETRY_MS, signal);
      }
    }
  }

  #abortWithdrawn(claims: readonly number[] = []): void {
    this.#aborted = new Set(claims);
    const reason = new RaftError("RAFT_ABORTED", "the job was cancelled or deleted");
    for (const attempt of this.#attempts.keys())
      if (this.#aborted.has(attempt.job.claim))
        attempt.abort(reason, this.#worker.settings.graceMs);
  }

  /** Runs a job when the event loop has time for it. Gives the job back to the queue instead if it may no longer start. */
  async #start(job: ClaimedJob): Promise<void> {
    const { claim } = job;
    await loopOf(this.#clock).admit(undefined);
    // If the event loop was blocked, the lease can be lost although no signal has aborted yet.
    if (!this.#lease.isLost() && !this.#isStopping && !this.#aborted.has(claim))
      return this.#run(job);
    // Otherwise a worker that stops would get the job again.
    await this.announce();
    await this.#finish({ claim, type: "returned" });
  }

  /** Runs a job once. */
  async #run(job: ClaimedJob): Promise<void> {
    const { queue, handler, parse, ids } = this.#worker.settings;
    const attempt = new JobAttempt(job, this.#host);
    const { tracer } = this.#lease.calls.tracing;
    const span = (attempt.span = tracer?.attempt(queue, job, !this.#host.isWrapped));
    this.#attempts.set(attempt, undefined);
    reportJob({ type: "started", queue, id: job.id, attempt: job.attempt });
    const tx = new CollectedJobWrites(ids);
    const outcome = await attempt.run(() => {
      const handling = outcomeOf(() => {
        if (!attempt.prepare(parse)) return undefined;
        return span ? span.run(() => handler(attempt, tx)) : handler(attempt, tx);
      });
      this.#attempts.set(attempt, handling);
      return handling;
    });
    tx.end();
    if (outcome === undefined) await this.#abandon(attempt);
    else if (attempt.abandoned !== undefined) await this.#worker.abandon(attempt.abandoned);
    let end = attempt.endAfter(outcome, tx.operations);
    span?.stamp(end, tx);
    const stack = "reason" in end ? stackFrom(outcome) : undefined;
    if (stack !== undefined) this.#stacks.add(job.claim, stack);
    // Ending this job lets the members assign the next one. They must first know the migrations of the modules that the handler has opened.
    if (this.#hasNewModules) await this.announce();
    let result = await (end.type === "done" ? this.#write(end, tx.call) : this.#finish(end));
    if ("mustPark" in result) {
      end = attempt.failure(new RaftError("RAFT_VERSION_MISMATCH", result.reason));
      result = await this.#finish(end);
    }
    const news = attempt.newsAfter(end, result);
    span?.end(news.type, outcome && "error" in outcome ? outcome.error : undefined);
    if (
      news.type === "failed"
        ? !attempt.isExpected
        : ["dead", "undone", "parked"].includes(news.type)
    )
      this.#worker.logFailure({ id: job.id, attempt: attempt.attempt, ...news });
    reportJob({ queue, id: job.id, attempt: job.attempt, ...news, ...outcome });
    this.#attempts.delete(attempt);
    this.#recordIdle();
  }

  async #abandon(attempt: JobAttempt): Promise<void> {
    const handling = this.#attempts.get(attempt);
    this.#attempts.set(attempt, undefined);
    if (handling !== undefined) await this.#worker.abandon(handling);
  }

  async #read(id: number, after: number, signal: AbortSignal): ReturnType<AttemptHost["read"]> {
    const { calls } = this.#lease;
    try {
      const query = { type: "journal", id, after, wait: true } as const;
      return (await calls.wait(query, { signal }, calls.timeline)).answer.entries;
    } catch {
      await pause(this.#clock, RETRY_MS, signal);
      return [];
    }
  }

  /** Ends a job or steps with their writes. Repeats only the writes during a short wait, because parking would repeat the handler. */
  async #write(end: JobEnd<"done" | "record">, call: ModuleCall | undefined): Promise<EndResult> {
    for (let repeats = 0; ; repeats += 1) {
      const result = await (call === undefined ? this.#finish(end) : this.#finishWith(end, call));
      if (!("isBrief" in result && result.isBrief) || repeats === WRITE_REPEATS) return result;
      await pause(this.#clock, RETRY_MS / 5, this.#lost.signal);
    }
  }

  /** Ends a job or steps. Resolves with "lost" if that has no effect or the lease has ended. */
  #finish(end: JobEnd): Promise<EndResult> {
    return new Promise((resolve) => {
      if (this.#ends.length === 0) this.#clock.defer(() => void this.#send(this.#ends.splice(0)));
      this.#ends.push({ end, resolve });
    });
  }

  /** Like `#finish`, but also runs a module's command. The attempt keeps its job until a member can run the command, or the job must be parked. */
  async #finishWith(end: JobEnd<"done" | "record">, call: ModuleCall): Promise<EndResult> {
    const id = this.#worker.settings.ids.next();
    this.#reports.flush();
    const parkAt = this.#clock.now() + RELEASE_WAIT_MS;
    let isBrief: boolean;
    do {
      const answer = await this.#deliver({ ...call, type: "finish-call", ...this.#id, end, id });
      if (answer instanceof Error) return await this.#refuse(end, answer);
      if (answer === undefined || answer.status === "again") return LOST;
      if (answer.status !== "ended") return answer;
      const wait = notYetIn(answer);
      if (wait?.reason === "release" && this.#clock.now() >= parkAt)
        return parkingRefusal(wait.message);
      // Even a stopping worker retries after these brief waits, because giving the job back would run its handler again.
      isBrief = ["conflict", "expiry"].includes(wait?.reason ?? "");
      // Each retry is a new command. A single one that waited would fill the session's window, and block all writes of the client.
      await pause(this.#clock, isBrief ? RETRY_MS / 10 : RETRY_MS, this.#lost.signal);
    } while ((isBrief || !this.#isStopping) && !this.#aborted.has(end.claim));
    if (end.type === "done") await this.#finish({ claim: end.claim, type: "returned" });
    return LOST;
  }

  /** Sends a command, with retries. Resolves with the error if retrying cannot help, and with `undefined` if the lease has ended. */
  #deliver<Command extends StoreCommand>(
    command: Command,
  ): Promise<ResultOf<Command["type"]> | RaftError | undefined> {
    return this.#lease.deliver(() =>
      this.#call(command).catch((error: unknown) => {
        if (isRaftError(error) && UNACCEPTABLE.has(error.code)) return error;
        throw error;
      }),
    );
  }

  /** Marks an attempt as failed because the members did not accept its end. */
  async #refuse({ type, claim }: JobEnd, problem: RaftError): Promise<EndResult> {
    const reason = reasonFrom(problem);
    if (type === "record") return { status: "refused", reason };
    const { status } = await this.#finish({ claim, type: "failed", reason });
    return status === "ok" ? { status: "refused", reason } : LOST;
  }

  async #send(ends: readonly PendingEnd[]): Promise<void> {
    if (ends.length === 0) return;
    this.#reports.flush();
    this.#stacks.flush();
    const all = ends.map(({ end }) => end);
    const answer = await this.#deliver({ type: "finish", ...this.#id, ends: all });
    if (answer instanceof Error) return this.#sendApart(ends, answer);
    for (const [at, { resolve }] of ends.entries()) resolve(answer?.ends[at] ?? LOST);
  }

  /** Sends the ends of attempts in smaller batches, because they were too many or too large for one command. */
  async #sendApart(ends: readonly PendingEnd[], problem: RaftError): Promise<void> {
    const half = Math.floor(ends.length / 2);
    if (half > 0) {
      await Promise.all([this.#send(ends.slice(0, half)), this.#send(ends.slice(half))]);
      return;
    }
    for (const { end, resolve } of ends) {
      if (end.type === "done" && end.result !== undefined) {
        const resultProblem = "the result and the writes to tx are too large together";
        return this.#send([{ end: { ...end, result: undefined, resultProblem }, resolve }]);
      }
      resolve(await this.#refuse(end, problem));
    }
  }

  /** Gives the handlers their grace period, then aborts them. Resolves when all attempts have ended, or after a time limit. */
  async #stop(): Promise<void> {
    if (this.#lost.hasEnded) return pause(this.#clock, ABORTED_MS, this.#idle.signal);
    this.#startNoMore();
    await pause(this.#clock, this.#worker.settings.graceMs, this.#idle.signal);
    const reason = new RaftError("RAFT_STOPPED", "the worker has stopped");
    for (const attempt of this.#attempts.keys()) attempt.abort(reason);
    await pause(this.#clock, ABORTED_MS + ANSWER_MS, this.#idle.signal);
  }

  #startNoMore(): void {
    this.#isStopping = true;
    this.#recordIdle();
    if (!this.#idle.signal.aborted) void this.announce();
  }

  #recordIdle(): void {
    if (this.#isStopping && this.#attempts.size === 0) this.#idle.abort();
  }

  /** Returns the remaining jobs to the queue. First waits for all attempts to end, because later results would be ignored. */
  async #leave(mayExist: boolean): Promise<void> {
    this.#startNoMore();
    const { signal } = this.#idle;
    if (!signal.aborted) await new Promise<void>((resolve) => onAbort(signal, resolve));
    if (mayExist && !this.#over.hasEnded) await this.#sendLeave();
    this.#lease.requests.close(this.#id.request);
    this.#over.end(rejection("RAFT_STOPPED", "the worker has stopped"));
    this.#over.dispose();
    this.#lost.dispose();
    this.#use.end();
  }

  #sendLeave(): Promise<unknown> {
    return this.#lease.deliver(() => this.#lease.call({ type: "leave", ...this.#id }));
  }

  #onLost(): void {
    this.#startNoMore();
    for (const attempt of this.#attempts.keys()) {
      attempt.abort(this.#lost.signal.reason as RaftError, this.#worker.settings.graceMs);
      // The next registration must not use the place of this handler.
      void this.#abandon(attempt);
    }
  }

  #onOver(): void {
    const { closing } = this.#worker.leases;
    if (!closing.aborted) return;
    // The client ends its lease next. Without these calls, results would be lost, and the attempts would count as failed.
    void this.#send(this.#ends.splice(0));
    void this.#sendLeave();
    for (const attempt of this.#attempts.keys()) attempt.abort(closing.reason as RaftError);
  }
}
