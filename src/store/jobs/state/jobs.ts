/**
 * Queues and their jobs. Workers are a part of the replicated state: the command that makes a job ready, or ends another one, also assigns
 * the next job to a worker. So workers do not compete for jobs, and a job costs two commands.
 */

import type { LogIndex } from "../../../core/types.ts";
import type { StateTable } from "../../../raft/interfaces/tables.ts";
import { holderOf } from "../../util/holders.ts";
import { runSteps, type Steps } from "../../../raft/util/promises.ts";
import type { StoreCommand, ResultOf } from "../../protocol/commands.ts";
import { MAX_DELAY_MS, OWN_ID, retryDelay } from "../protocol/job-operations.ts";
import type { JobOperation } from "../protocol/job-operations.ts";
import {
  WAS_CANCELLED,
  type EndResult,
  type JobCommand,
  type JobEnd,
  type ParkingRefusal,
  type WorkerId,
} from "../protocol/jobs.ts";
import { hasStarted, JOURNAL_IS_FULL, markOf } from "../protocol/journals.ts";
import { ADDED, NOT_FOUND, OK, type OperationResult } from "../../protocol/results.ts";
import type { TransactionOperation } from "../../keys/protocol/transactions.ts";
import type { Agenda } from "../../state/agenda.ts";
import type { Budget } from "../../state/budget.ts";
import type { Format } from "../../state/format.ts";
import type { Leases, LostProcess } from "../../leases/state/leases.ts";
import { timeAfter, type Handlers, type Moment } from "../../state/moment.ts";
import { plainCodec } from "../../state/record-codecs.ts";
import type { Releases } from "../../releases/state/releases.ts";
import type { UndoableTables } from "../../state/undoable-tables.ts";
import type { WallTime } from "../../state/wall-time.ts";
import { Backlog } from "./backlog.ts";
import { Capacities, DEFAULT_CAPACITY, refusalBy } from "./capacity.ts";
import { Children } from "./children.ts";
import { DeadLetters, type Letter } from "./dead-letters.ts";
import { DelayedJobs } from "./delayed.ts";
import { FinishedJobs, type Ending } from "./finished.ts";
import { onFailure, onSuccess } from "./retries-and-rates.ts";
import {
  changeSettings,
  isReplaced,
  JobRecords,
  keyOfJob,
  keyOfWorker,
  limitsFor,
  newJob,
  newQueue,
  stepRetriesOf,
} from "./records.ts";
import type { Job, Queue, Withdrawal } from "./records.ts";
import { Intake } from "./enqueue.ts";
import { Journals } from "./journals.ts";
import { ParkedJobs } from "./parked.ts";
import { QueueRemoval } from "./removal.ts";
import { excuse, reasonOfSharedLoss, Suspects } from "./poison-jobs.ts";
import { UsedIds } from "./used-ids.ts";
import { WakeUps } from "./wake-ups.ts";
import { Workers, type OnChange, type ReleasedJob } from "./workers.ts";
import { recordFailure } from "./failures.ts";

const ENDED: EndResult = Object.freeze({ status: "ok" });
const LOST_CLAIM: EndResult = Object.freeze({ status: "lost" });

/** Executes the operations of a job. If one is refused, undoes all of them and returns the reason, or a `parkingRefusal`. */
export type Execute = (
  operations: readonly TransactionOperation[],
  moment: Moment,
) => Steps<string | ParkingRefusal | undefined>;

/** An attempt that has failed. */
interface Failure {
  readonly reason: string;
  /** Whether the job must not run again, not even to undo its progress. */
  readonly isFinal: boolean;
  /** The lease of the lost process. Only set if the process was lost. */
  readonly lease?: LogIndex;
  /** Whether the lost process also ran other jobs. Only set if the process was lost. */
  readonly isShared?: boolean;
}

const CANCELLED: Failure = { reason: WAS_CANCELLED, isFinal: false };

/** Callbacks that are notified of changes to jobs, workers and queues. They must not change the state. */
export interface JobListener {
  /** Gets the key of each worker that changes, and of each job that ends, and the subject of each journal that gets a signal. */
  readonly onChange: OnChange;
  readonly onDeadLetter: (queue: string) => void;
  /** Gets each job whose attempt has failed because its process was lost. No worker reports such a failure. */
  readonly onLoss: (job: Readonly<Job>, dies: boolean, time: number, lease: LogIndex) => void;
  /** Gets each queue that has changed, or `undefined` if it was removed. */
  readonly onQueue: (name: string, queue: Readonly<Queue> | undefined) => void;
}

/** The other parts of the state that jobs use. */
interface Context {
  readonly format: Pick<Format, "version">;
  readonly budget: Budget;
  readonly leases: Leases;
  readonly releases: Pick<Releases, "record" | "fits">;
  readonly keys: { readonly expiries: { readonly wallTime: WallTime } };
}

export class Jobs {
  readonly records: JobRecords;
  readonly deadLetters: DeadLetters;
  readonly finished: FinishedJobs;
  readonly usedIds: UsedIds;
  readonly journals: Journals;
  readonly parked: ParkedJobs;
  readonly delayed: DelayedJobs;
  readonly wakeUps: WakeUps;
  /** The names of the queues that are subscribed to each topic. */
  readonly topics: StateTable<readonly string[]>;
  readonly #backlog: Backlog;
  readonly #capacities: Capacities;
  readonly #children: Children;
  readonly #intake: Intake;
  readonly #removal: QueueRemoval;
  readonly #workers: Workers;
  readonly #suspects: Suspects;
  readonly #budget: Budget;
  readonly #leases: Leases;
  readonly #wallTime: WallTime;
  readonly #listener: JobListener;
  /** Names of the queues in which a job may be able to start. Always empty between two commands. */
  readonly #touched: Agenda;
  readonly #tables: UndoableTables;

  constructor(tables: UndoableTables, state: Context, listener: JobListener) {
    const { budget, leases, releases } = state;
    this.#wallTime = state.keys.expiries.wallTime;
    this.#tables = tables;
    this.#touched = tables.agenda("touched-queues");
    this.records = new JobRecords(tables);
    const wakeUps = (this.wakeUps = new WakeUps(tables, this.records, budget, this.#touched));
    const { deadlines } = wakeUps;
    this.#capacities = new Capacities(tables, this.records, deadlines);
    this.deadLetters = new DeadLetters(tables, this.#capacities);
    this.journals = new Journals(tables);
    this.finished = new FinishedJobs(tables, this.journals);
    this.usedIds = new UsedIds(tables, this.records, state.format);
    this.topics = tables.table("topics", plainCodec());
    this.delayed = new DelayedJobs(tables);
    this.#backlog = new Backlog(tables, this, budget);
    const context = { records: this.records, backlog: this.#backlog, deadlines, leases, releases };
    this.#workers = new Workers({ ...context, tables, touched: this.#touched }, listener.onChange);
    this.#suspects = new Suspects({ ...context, touched: this.#touched }, this.#workers);
    this.parked = new ParkedJobs(
      { ...context, tables, wakeUps, touched: this.#touched },
      this.#workers,
    );
    this.#removal = new QueueRemoval(tables, this.records);
    this.#intake = new Intake(this.records, {
      backlog: this.#backlog,
      deadLetters: this.deadLetters,
      finished: this.finished,
      usedIds: this.usedIds,
      journals: this.journals,
      topics: this.topics,
      wallTime: this.#wallTime,
      onChange: listener.onChange,
      openQueue: (name, moment) => this.#openQueue(name, moment),
    });
    this.#children = new Children({
      tables,
      records: this.records,
      deadLetters: this.deadLetters,
      journals: this.journals,
      wallTime: this.#wallTime,
      intake: this.#intake,
      cancel: (job, moment) => this.#cancel(job, moment),
    });
    this.#budget = budget;
    this.#leases = leases;
    this.#listener = listener;
  }

  /** Adds jobs or a signal. If the operation fails, nothing has changed. */
  operate(operation: JobOperation, moment: Moment): OperationResult {
    if (operation.type === "enqueue") return this.#intake.enqueue(operation, moment);
    if (operation.type === "send") return this.#intake.send(operation, moment);
    return this.#intake.publish(operation, moment);
  }

  /** Returns the handlers of all commands for jobs. `execute` is for the operations of jobs that are done. */
  handlers(execute: Execute): Handlers<JobOperation["type"] | JobCommand["type"] | "job-batch"> {
    return {
      enqueue: (command, moment) => this.#intake.enqueue(command, moment),
      "job-batch": (command, moment) => runSteps(this.#enqueueAll(command, moment)),
      publish: (command, moment) => this.#intake.publish(command, moment),
      finish: (command, moment) => runSteps(this.finish(command, moment, execute)),
      "configure-queue": (command, moment) => {
        const {
          type: _,
          queue,
          maxWaiting,
          maxDeadLetters,
          maxTotalDeadLetters,
          ...settings
        } = command;
        const opened = this.#openQueue(queue, moment);
        changeSettings(opened, settings);
        this.usedIds.plan(queue);
        opened.stepRetries = stepRetriesOf(opened, settings);
        const limits = { maxWaiting, maxDeadLetters, maxTotalDeadLetters };
        this.#capacities.change(queue, limits);
        return OK;
      },
      "pause-queue": ({ queue, isPaused }, moment) => {
        // A misspelled name must not create a queue.
        if (this.records.queues.get(queue) === undefined) return NOT_FOUND;
        this.#openQueue(queue, moment).isPaused = isPaused;
        return OK;
      },
      "pause-jobs": async ({ isPaused }, { time }) => {
        this.records.pauseAll(isPaused);
        await this.wakeUps.onEvent(time);
        return OK;
      },
      work: (command, moment) => {
        this.#openQueue(command.queue, moment);
        return this.#workers.register(command);
      },
      send: (command, moment) => this.#intake.send(command, moment),
      report: (command) => runSteps(this.#report(command, "report")),
      "report-stacks": (command) => runSteps(this.#report(command, "stack")),
      leave: (command, moment) => {
        this.#leases.useNumber(command.lease, command.request);
        const jobs = this.#workers.remove(command);
        return runSteps(this.#each(jobs, (released) => this.#return(released, moment)));
      },
      attendance: (command, moment) => runSteps(this.#attend(command, moment)),
      redrive: (command, moment) => this.#redrive(command, moment),
      "cancel-job": (command, moment) => (this.#cancel(command, moment) ? OK : NOT_FOUND),
      reschedule: (command, moment) => this.#intake.reschedule(command, moment),
      "delete-job": (command, moment) => this.#delete(command, moment),
      "delete-dead-letters": (command, moment) => this.#deleteDeadLetters(command, moment),
      "empty-queue": (command, moment) =>
        this.#removal.empty(command, (jobKey) => this.withdraw(jobKey, "deleted", moment)),
      "remove-queue": ({ queue }) => {
        this.#touched.add(queue);
        this.#capacities.change(queue, DEFAULT_CAPACITY);
        this.finished.clear(queue);
        this.usedIds.clear(queue);
        return this.#removal.remove(queue);
      },
      subscribe: (command) => this.#intake.subscribe(command),
    };
  }

  /** Returns whether there is a job with this id that has not ended. */
  has(queue: string, id: string): boolean {
    return this.records.jobs.get(keyOfJob(queue, id)) !== undefined;
  }

  /**
   * Cancels or deletes a job. Returns false if the job does not exist. A running job keeps its claim, its key and its id
   * until its worker ends the claim or is lost, because its handler may still run.
   */
  withdraw(jobKey: string, how: Withdrawal, moment: Moment): boolean {
    const job = this.records.jobs.open(jobKey);
    if (job === undefined) return false;
    const queue = this.#openQueue(job.queue, moment);
    if (how === "cancelled") job.journal &&= { ...job.journal, isCancelled: true };
    if (how === "cancelled" && job.isUndoing) return true;
    if (job.worker !== undefined && job.withdrawal === undefined)
      this.#workers.abort(job.worker, jobKey);
    if (job.withdrawal !== "deleted") job.withdrawal = how;
    if (job.worker !== undefined) return true;
    this.#backlog.remove(queue, jobKey, job);
    return this.#endWithdrawn({ queue, jobKey }, moment);
  }

  /** Cancels a job, or a dead letter that has steps to undo or a parent to tell. Returns false if there is neither. */
  #cancel({ queue, id }: Pick<Job, "queue" | "id">, moment: Moment): boolean {
    const dead = this.deadLetters.find(queue, id);
    if (dead !== undefined && (hasStarted(dead[1]) || dead[1].parent !== undefined))
      this.#revive(queue, ...dead, moment);
    return this.withdraw(keyOfJob(queue, id), "cancelled", moment);
  }

  /** Must be called for each job and dead letter that ends for good. `ending` is `undefined` if it was deleted. */
  #onEnd(
    job: Readonly<Job> | (Letter & Pick<Job, "queue">),
    ending: Ending | undefined,
    moment: Moment,
  ): void {
    const { replaceable } = this.records;
    if (job.replace && !isReplaced(replaceable, job.queue, job))
      replaceable.delete(keyOfJob(job.queue, job.key ?? ""));
    this.journals.discardIds(job);
    this.#children.onEnd(job, ending, moment);
  }

  /** Ends a released job if it was cancelled or deleted. Returns false if it was neither. */
  #endWithdrawn(released: ReleasedJob, moment: Moment): boolean {
    const job = this.records.jobs.linked(released.jobKey);
    const { withdrawal } = job;
    if (withdrawal === undefined) return false;
    job.withdrawal = undefined;
    this.#touched.add(job.queue);
    if (withdrawal === "cancelled" && hasStarted(job)) this.#bury(released, CANCELLED, moment);
    else {
      if (withdrawal === "cancelled")
        this.finished.add(released.queue, job, { state: withdrawal }, moment);
      else this.journals.discard(job.journal);
      this.#onEnd(job, withdrawal === "cancelled" ? { state: withdrawal } : undefined, moment);
      this.#remove(released);
    }
    return true;
  }

  /** Handles a delay or an appointment that has passed. */
  onDue(jobKey: string, { time }: Moment): void {
    this.#touched.add(this.#backlog.addDue(jobKey, time).name);
  }

  /** Deletes up to `limit` finished jobs of a queue that are due, and returns their number. */
  deleteFinished(name: string, time: number, limit: number): number {
    this.#touched.add(name);
    return this.finished.deleteDue(this.records.queues.read(name), time, limit);
  }

  /** Returns the number of jobs that the workers of a lease run. */
  countRunning(lease: LogIndex): number {
    return this.#workers.countJobs(lease);
  }

  /** Removes a worker whose lease has ended. Its jobs have failed. Returns their number. */
  async loseWorker(
    id: WorkerId,
    { isShared, ...holder }: LostProcess,
    moment: Moment,
  ): Promise<number> {
    // This text is replicated, so a change of it needs a new format version.
    const process = `the process ${holderOf(holder.host, holder.process)} that ran the job`;
    const reason = `${process} has died, was blocked, or did not reach the cluster for too long`;
    const fail = (released: ReleasedJob): void =>
      this.#fail(released, { reason, isShared, lease: id.lease }, moment);
    const jobs = this.#workers.remove(id);
    await runSteps(this.#each(jobs, fail));
    return jobs.length;
  }

  *#attend({ workers }: StoreCommand<"attendance">, moment: Moment): Steps<ResultOf<"attendance">> {
    for (const { awayAfter, ...id } of workers) {
      const jobs = this.#workers.attend(id, awayAfter);
      yield* this.#each(jobs, (released) => this.#return(released, moment));
      yield this.#tables.makeRoom();
    }
    return OK;
  }

  /** Handles the jobs that a worker has lost. */
  *#each(jobs: readonly ReleasedJob[], handle: (released: ReleasedJob) => void): Steps<typeof OK> {
    for (const { queue, jobKey } of jobs) {
      handle({ queue: this.records.queues.linked(queue.name), jobKey });
      yield this.#tables.makeRoom();
    }
    return OK;
  }

  /**
   * Starts jobs in all queues that have changed. Must be called after each command. After expiries, call it only when everything that
   * expires at this moment is removed. Otherwise, a worker whose lease ends now could get a job.
   */
  assign({ time }: Moment): Promise<void> | void {
    if (!this.#touched.isEmpty)
      return runSteps(this.#suspects.assignAll(time, (name) => this.#assign(name, time)));
  }

  *#assign(name: string, time: number): Steps {
    const { queues } = this.records;
    const check = queues.get(name)?.groupCheck;
    if (check !== undefined && time >= check.dueAt)
      yield this.#capacities.checkGroups(name, check.start, time);
    // A queue does not exist if the transaction that has created it was undone.
    const queue = queues.open(name);
    this.#listener.onQueue(name, queue);
    if (queue !== undefined) {
      if (this.#budget.behindAt !== undefined)
        queue.free = queue.free.filter((key) => !this.#workers.isOverdue(key, time));
      while (
        this.parked.step(queues.linked(name), time) ||
        this.#workers.startNext(queues.linked(name), time)
      )
        yield this.#tables.makeRoom();
      this.finished.trim(queues.read(name), time);
    }
    this.wakeUps.onIdle(name, queues.get(name));
    yield* this.journals.deleteDiscarded();
    yield this.#tables.makeRoom();
  }

  /** Returns a queue that can be changed, and makes sure that it starts jobs after this command. */
  #openQueue(name: string, { time }: Moment): Queue {
    this.#touched.add(name);
    const found = this.records.queues.open(name);
    if (found !== undefined) return found;
    const queue = newQueue(name, time);
    queue.deaths = this.#removal.deaths;
    this.records.queues.add(name, queue);
    return queue;
  }

  *#enqueueAll({ jobs }: StoreCommand<"job-batch">, moment: Moment): Steps<ResultOf<"job-batch">> {
    const others: [number, ResultOf<"enqueue">][] = [];
    for (const [at, job] of jobs.entries()) {
      // The queue may be full of jobs of this batch, for which workers are free.
      const assigning = job && refusalBy(this.records.queues.get(job.queue)) && this.assign(moment);
      if (assigning !== undefined) yield assigning;
      const result = job === undefined ? ADDED : this.#intake.enqueue(job, moment);
      if (result !== ADDED) others.push([at, result]);
      yield this.#tables.makeRoom();
    }
    return { status: "batched", others };
  }

  /** Removes a job that has ended. The job that waits for its key can run now. */
  #remove({ queue, jobKey }: ReleasedJob): void {
    const { jobs } = this.records;
    this.#backlog.releaseKey(queue, jobs.read(jobKey));
    jobs.delete(jobKey);
    this.#listener.onChange(jobKey);
  }

  /** Executes the writes of a job or its step. If they are refused, returns the reason. */
  *#write(
    jobKey: string,
    operations: readonly TransactionOperation[],
    moment: Moment,
    execute: Execute,
  ): ReturnType<Execute> {
    const { queue, id } = this.records.jobs.read(jobKey);
    // A new job with this job's own id would count as a duplicate, and would silently never run.
    const addsOwnId = (each: TransactionOperation): boolean | undefined =>
      each.type === "enqueue"
        ? each.id === id && each.queue === queue
        : each.type === "publish" && each.id === id && this.topics.get(each.topic)?.includes(queue);
    return operations.some(addsOwnId) ? OWN_ID : yield* execute(operations, moment);
  }

  *#record(
    jobKey: string,
    end: JobEnd<"record">,
    moment: Moment,
    execute: Execute,
  ): Steps<EndResult> {
    const { jobs } = this.records;
    const job = jobs.read(jobKey);
    if (job.withdrawal !== undefined || end.after !== (job.journal?.recorded ?? 0))
      return LOST_CLAIM;
    if (!this.journals.hasRoom(job, end.entries))
      return { status: "refused", reason: JOURNAL_IS_FULL };
    const reason =
      end.operations.length > 0
        ? yield* this.#write(jobKey, end.operations, moment, execute)
        : undefined;
    if (typeof reason === "object") return reason;
    if (reason !== undefined) return { status: "refused", reason };
    const hasChildren = end.entries.some(({ kind }) => kind === "child");
    if (hasChildren) yield* this.#children.record(jobKey, end.entries, moment);
    const draft = jobs.linked(jobKey);
    if (end.trace !== undefined) draft.trace = end.trace;
    if (end.isProgress) {
      draft.attempt = 1;
      draft.sharedLosses &&= 0;
    }
    const head = this.journals.record(draft, hasChildren ? [] : end.entries, moment.time);
    return { status: "ok", mark: markOf(head, moment.time, this.#wallTime.at(moment.time)) };
  }

  *#report(
    { reports, ...worker }: StoreCommand<"report" | "report-stacks">,
    field: "report" | "stack",
  ): Steps<ResultOf<"report">> {
    for (const { claim, report } of reports) {
      const jobKey = this.#workers.jobOf(keyOfWorker(worker), claim);
      if (jobKey !== undefined) this.records.jobs.linked(jobKey)[field] = report;
      yield this.#tables.makeRoom();
    }
    return OK;
  }

  #isWithdrawn(jobKey: string): boolean {
    return this.records.jobs.get(jobKey)?.withdrawal !== undefined;
  }

  *finish(
    command: Omit<StoreCommand<"finish">, "type">,
    moment: Moment,
    execute: Execute,
  ): Steps<ResultOf<"finish">> {
    const workerKey = keyOfWorker(command);
    const ends: EndResult[] = [];
    for (const end of command.ends) {
      const jobKey = this.#workers.jobOf(workerKey, end.claim);
      if (jobKey === undefined) ends.push(LOST_CLAIM);
      else if (end.type === "record") ends.push(yield* this.#record(jobKey, end, moment, execute));
      else if (this.#isWithdrawn(jobKey)) {
        this.#endWithdrawn(this.#workers.release(workerKey, jobKey), moment);
        ends.push(LOST_CLAIM);
      } else {
        if (end.type === "restarted") {
          const journal = yield* this.journals.restart(this.records.jobs.read(jobKey), end);
          // `attempt` starts at 1, because `#return` subtracts one.
          const fresh = { journal, data: end.data, attempt: 1, sharedLosses: undefined };
          // Clears the error. It can name a dead child, and the next round is not told when that child ends.
          Object.assign(this.records.jobs.linked(jobKey), fresh, { error: undefined });
        }
        // The operations save and discard records, so no record may be open.
        const hasWrites = end.type === "done" && end.operations.length > 0;
        const reason = hasWrites
          ? yield* this.#write(jobKey, end.operations, moment, execute)
          : undefined;
        ends.push(
          typeof reason === "object" ? reason : this.#end(workerKey, jobKey, end, reason, moment),
        );
      }
      yield this.#tables.makeRoom();
    }
    return { status: "finished", ends };
  }

  /** Ends a claim. `reason` says why the operations of the job were refused. */
  #end(
    workerKey: string,
    jobKey: string,
    end: Exclude<JobEnd, JobEnd<"record">>,
    reason: string | undefined,
    moment: Moment,
  ): EndResult {
    const released = this.#workers.release(workerKey, jobKey);
    const { queue } = released;
    this.#touched.add(queue.name);
    const holder = this.#leases.get(Number.parseInt(workerKey, 10));
    if (reason !== undefined) {
      this.#fail(released, { reason }, moment);
      return { status: "refused", reason };
    }
    if (end.type === "done" && end.entry !== undefined)
      this.journals.record(this.records.jobs.linked(jobKey), [end.entry], moment.time);
    if ("trace" in end && end.trace) this.records.jobs.linked(jobKey).trace = end.trace;
    switch (end.type) {
      case "done":
      case "undone":
        onSuccess(queue, moment.time);
        queue[end.type === "done" ? "finished" : "undone"] += 1;
        this.finished.add(queue, this.records.jobs.read(jobKey), endingOf(end), moment, holder);
        this.usedIds.add(this.records.jobs.read(jobKey), end.type, moment.time);
        this.#onEnd(this.records.jobs.read(jobKey), endingOf(end), moment);
        this.#remove(released);
        break;
      case "failed":
        this.#fail(released, { reason: end.reason }, moment);
        break;
      case "dead":
        recordFailure(this.records.jobs.linked(jobKey), end.reason, moment.time);
        this.#bury(released, { reason: end.reason, isFinal: end.isFinal }, moment);
        break;
      case "postponed":
        this.#postpone(released, timeAfter(moment, end.delayMs));
        break;
      case "suspended":
        this.#suspend(released, end, moment);
        break;
      case "parked":
        this.parked.add(released, workerKey, end, moment.time);
        break;
      case "restarted":
        onSuccess(queue, moment.time);
        this.#return(released, moment);
        break;
      case "returned":
        this.#return(released, moment);
    }
    return ENDED;
  }

  /** Puts a job back into its queue without counting the attempt. */
  #return(released: ReleasedJob, moment: Moment): void {
    if (this.#endWithdrawn(released, moment)) return;
    const { queue, jobKey } = released;
    const job = this.records.jobs.linked(jobKey);
    job.attempt -= 1;
    this.#touched.add(queue.name);
    this.#backlog.add(queue, jobKey, job, moment.time);
  }

  /** Delays a job until a cluster time. Its attempt does not count. */
  #postpone({ queue, jobKey }: ReleasedJob, until: number): void {
    const job = this.records.jobs.linked(jobKey);
    job.attempt -= 1;
    if (job.sharedLosses !== undefined) job.isCleared = true;
    this.#backlog.delay(queue, job, until);
  }

  #suspend(
    released: ReleasedJob,
    { seen, until, at, reason, waits }: JobEnd<"suspended">,
    moment: Moment,
  ): void {
    const job = this.records.jobs.linked(released.jobKey);
    if (reason === undefined) onSuccess(released.queue, moment.time);
    else {
      job.error = reason;
      recordFailure(job, reason, moment.time);
      onFailure(released.queue, moment.time);
    }
    const dueAt = Math.min(until ?? Infinity, timeAfter(moment, MAX_DELAY_MS));
    // A signal that has arrived during the attempt could not wake the job.
    if (seen < (job.journal?.length ?? 0) || dueAt <= moment.time)
      return this.#return(released, moment);
    job.isSuspended = true;
    job.waits = waits;
    job.at = at;
    this.#postpone(released, dueAt);
  }

  #fail(released: ReleasedJob, failure: Omit<Failure, "isFinal">, moment: Moment): void {
    if (this.#endWithdrawn(released, moment)) return;
    const { queue, jobKey } = released;
    const job = this.records.jobs.linked(jobKey);
    const { attempt } = job;
    const limits = limitsFor(queue, job);
    const { isShared } = failure;
    const reason = isShared
      ? reasonOfSharedLoss(failure.reason, limits.maxAttempts)
      : failure.reason;
    job.error = reason;
    recordFailure(job, reason, moment.time);
    this.#touched.add(queue.name);
    onFailure(queue, moment.time);
    const isExcused = isShared === true && excuse(job, limits.maxAttempts);
    const isLast = !isExcused && attempt >= limits.maxAttempts + (job.sharedLosses ?? 0);
    // Workers handle the errors of steps themselves. So the only failure here that may start an undo is a process lost during a step.
    const isFinal = isShared === undefined || job.journal?.step === undefined || job.isUndoing;
    const dies = isLast && isFinal;
    if (failure.lease !== undefined) this.#listener.onLoss(job, dies, moment.time, failure.lease);
    if (isLast) return this.#bury(released, { reason, isFinal }, moment);
    const delayMs = retryDelay(limits, attempt, `${moment.index}/${attempt}/${jobKey}`);
    this.#backlog.delay(queue, job, timeAfter(moment, delayMs));
  }

  /** Makes a job a dead letter. If it has progress that was not undone yet, the job first runs again to undo it, unless `isFinal` is set. */
  #bury(released: ReleasedJob, { reason, isFinal }: Failure, moment: Moment): void {
    const { queue, jobKey } = released;
    const job = this.records.jobs.linked(jobKey);
    if (hasStarted(job) && !job.isUndoing && !isFinal) {
      job.journal &&= { ...job.journal, cause: reason };
      job.error = reason;
      job.isUndoing = true;
      job.attempt = 0;
      job.sharedLosses &&= 0;
      return this.#backlog.add(queue, jobKey, job, moment.time);
    }
    const cause = job.journal?.cause;
    const fullReason = cause === undefined ? reason : `${cause}; then ${reason}`;
    this.deadLetters.add(queue, jobKey, job, fullReason, moment.time);
    this.finished.delete(queue.name, job.id);
    this.#listener.onDeadLetter(queue.name);
    this.#children.showDeath(job, fullReason);
    this.#remove(released);
  }

  async #redrive(
    { queue: name, id, after = 0, until }: StoreCommand<"redrive">,
    moment: Moment,
  ): Promise<ResultOf<"redrive">> {
    const parked = until === undefined ? this.parked.redrive(name, id, moment.time) : 0;
    const replaced: string[] = [];
    const end = until ?? this.records.queues.get(name)?.deaths ?? 0;
    const { found, last } = await this.deadLetters.between(name, after, end, id);
    for (const [letterKey, letter] of found) {
      // A replaced job stays dead, or its old data would run after the new data. A workflow that only has undos left may still run.
      if (!letter.isUndoing && isReplaced(this.records.replaceable, name, letter))
        replaced.push(letter.id);
      else this.#revive(name, letterKey, letter, moment);
      await this.#tables.makeRoom();
    }
    const count = parked + found.length - replaced.length;
    return { status: "redriven", count, replaced, after: last, until: end };
  }

  /** Makes a dead letter a job again. */
  #revive(name: string, letterKey: string, letter: Letter, moment: Moment): void {
    const queue = this.#openQueue(name, moment);
    this.deadLetters.delete(queue, letterKey, letter);
    this.#children.showDeath(letter, undefined);
    const job = newJob({ ...letter, queue: name }, letter.journal, letter.isUndoing);
    this.#intake.add(queue, keyOfJob(name, letter.id), job, moment.time, moment);
  }

  #delete({ queue, id }: StoreCommand<"delete-job">, moment: Moment): ResultOf<"delete-job"> {
    const dead = this.deadLetters.find(queue, id);
    const hasEnded = this.finished.delete(queue, id) || dead !== undefined;
    if (hasEnded) this.#touched.add(queue);
    if (dead !== undefined) this.#deleteLetter(queue, id, moment);
    const wasUsed = this.usedIds.delete(queue, id);
    const wasLive = this.withdraw(keyOfJob(queue, id), "deleted", moment);
    return wasLive || hasEnded || wasUsed ? OK : NOT_FOUND;
  }

  async #deleteDeadLetters(
    { queue: name, withProgress, after, until }: StoreCommand<"delete-dead-letters">,
    moment: Moment,
  ): Promise<ResultOf<"delete-dead-letters">> {
    const end = until ?? this.records.queues.get(name)?.deaths ?? 0;
    const { found, last } = await this.deadLetters.between(name, after, end);
    const letters = found.filter(([, letter]) => withProgress || !hasStarted(letter));
    for (const [, { id }] of letters) {
      this.#deleteLetter(name, id, moment);
      await this.#tables.makeRoom();
    }
    const [count, kept] = [letters.length, found.length - letters.length];
    return { status: "deleted", count, kept, after: last, until: end };
  }

  /** Reads the dead letter anew, because the deletion of its child can have changed it. */
  #deleteLetter(queue: string, id: string, moment: Moment): void {
    const dead = this.deadLetters.find(queue, id);
    if (dead === undefined) return;
    this.journals.discard(dead[1].journal);
    this.deadLetters.delete(this.#openQueue(queue, moment), ...dead);
    this.#children.showDeath(dead[1], undefined);
    this.#onEnd({ ...dead[1], queue }, undefined, moment);
  }
}

function endingOf(end: JobEnd<"done" | "undone">): Ending {
  if (end.type === "undone") return { state: "undone", error: end.cause };
  return { state: "done", result: end.result, resultProblem: end.resultProblem };
}
