/**
 * A simple but slow model of queues: one array of all jobs, which is searched for each step. It shares with the store only the random
 * part of the back-off.
 */

import { isDeepStrictEqual } from "node:util";
import type { LogIndex } from "../../../../src/core/types.ts";
import type { StoreCommand } from "../../../../src/store/protocol/commands.ts";
import {
  DEFAULT_SETTINGS,
  type EndResult,
  type JobEnd,
  type QueueCapacity,
  type QueueSettings,
  type WorkerId,
} from "../../../../src/store/jobs/protocol/jobs.ts";
import {
  MAX_DELAY_MS,
  type EnqueueOperation,
  type JobLimits,
  type JobPriority,
  type SendOperation,
} from "../../../../src/store/jobs/protocol/job-operations.ts";
import type { JournalEntry, ParentLink } from "../../../../src/store/jobs/protocol/journals.ts";
import { dataIn } from "../../../../src/store/protocol/plain-data.ts";
import type { OperationResult } from "../../../../src/store/protocol/results.ts";
import type { TransactionOperation } from "../../../../src/store/keys/protocol/transactions.ts";
import { reasonOfSharedLoss } from "../../../../src/store/jobs/state/poison-jobs.ts";
import { digestOf } from "../../../../src/store/jobs/state/journals.ts";
import type { Release } from "../../../../src/store/releases/protocol.ts";
import type { Moment } from "../../../../src/store/state/moment.ts";
import { byTime, NaiveBudget } from "./naive-budget.ts";
import { refusalBy, stopGroups } from "./naive-capacity.ts";
import { showDeath, tellParent, type Origin } from "./naive-children.ts";
import { NaiveUsedIds } from "./naive-used-ids.ts";
import { NaiveFinished } from "./naive-finished.ts";
import { dueOf, laneOf, retryDelay } from "./naive-pace.ts";
import { hasStarted, headOf, type NaiveJournal } from "./naive-journals.ts";

export interface NaiveQueue {
  readonly name: string;
  settings: QueueSettings & Partial<QueueCapacity>;
  /** The groups that have too many dead letters. "" stands for the jobs without a group. */
  stopped: readonly string[];
  isPaused: boolean;
  /** Cluster times of all starts. */
  readonly starts: number[];
  /** The starts that count for the rate limit, each with the time from which on it counts. */
  counted: readonly number[];
  finishedAt: number;
  rampSince: number;
  highestId: string;
  /** Failures in a row. */
  failures: number;
  finished: number;
  undone: number;
  /** Number of jobs that have died. */
  deaths: number;
  /** The orders up to which parked jobs were checked and redriven, the number of all checks, and the end of their pause. */
  sweep?: Readonly<Record<"seen" | "redriven" | "moves" | "restsUntil", number>>;
  /** The worker whose process gets no other jobs, and the claim on the suspect after it has started. */
  hold?: (WorkerId & { readonly until: number; readonly claim?: number }) | undefined;
}

/** All that an `enqueue` or a `publish` has said about a job. */
interface NaiveOrder extends Pick<
  NaiveJob,
  "data" | "key" | "priority" | "group" | "dueAt" | "at" | "topic" | "parent" | "trace"
> {
  readonly nonce: string | undefined;
  readonly limits: JobLimits | undefined;
}

/** An `enqueue`, or the part of a `publish` for one queue. */
type Addition = EnqueueOperation & Origin & { readonly topic?: string };

export interface NaiveJob {
  readonly queue: string;
  readonly id: string;
  data: string;
  readonly key: string | undefined;
  readonly priority: JobPriority;
  readonly group: string | undefined;
  /** Ready jobs with the same priority and group have the same turn. The lowest one is next. */
  turn: number;
  /** The priority in whose lane a delayed job waits. */
  lane?: JobPriority;
  state: "delayed" | "blocked" | "ready" | "running" | "parked" | "dead";
  /** The workers that have parked the job one after another, and the start of the first such attempt. */
  parking?:
    | {
        readonly isMismatch: boolean;
        readonly isInvalidRow: boolean;
        readonly isSpent: boolean;
        readonly by: readonly WorkerId[];
        readonly startedAt: number;
      }
    | undefined;
  /** Cluster time since which the job has its state. */
  since: number;
  dueAt: number;
  /** The appointment of a delayed job, in milliseconds since 1970. Then `dueAt` has no meaning. */
  at: number | undefined;
  /** Numbers that rise with each change of this state, for all jobs together. */
  order: number;
  /** Whether it was the first due job with its key, and other jobs with this key must wait. */
  isFirst: boolean;
  attempt: number;
  /** Attempts that were lost together with other jobs. */
  sharedLosses: number;
  isCleared?: boolean;
  worker: NaiveWorker | undefined;
  claim: number;
  journal: NaiveJournal | undefined;
  isSuspended?: boolean;
  isUndoing: boolean;
  readonly topic: string | undefined;
  readonly parent?: ParentLink | undefined;
  trace?: string | undefined;
  /** Whether it was added with `replace`, and no such job with its key since. */
  isReplaceable?: boolean;
  /** Whether it was added with `replace`, and another such job with its key since. */
  isReplaced?: boolean;
  reason: string;
  /** The last report of a handler, and the reason of the last failure. */
  report?: string | undefined;
  error?: string | undefined;
  /** The reasons of the last failures, the stack of the last one, and that of the present attempt. */
  failed?: { readonly reasons: readonly string[]; readonly stack: string | undefined } | undefined;
  stack?: string | undefined;
  /** Number of a dead letter. */
  number: number;
  /** Set while the job runs, if it was cancelled or deleted. */
  withdrawal?: "cancelled" | "deleted" | undefined;
  readonly nonce: string | undefined;
  readonly limits: JobLimits | undefined;
}

export interface NaiveWorker extends WorkerId {
  readonly queue: string;
  readonly release: string | undefined;
  migrations: string | undefined;
  /** The process to which it belongs. */
  readonly process: string;
  concurrency: number;
  claims: number;
  /** Rises when the worker gets a job, and when it has a free place again. The worker with the lowest turn gets the next job. */
  turn: number;
  isAway?: boolean;
  /** The order of the last parked job that it has looked at. */
  seen?: number;
}

export class NaiveJobs {
  /** The last `pause-jobs`. */
  pause: { readonly isPaused: boolean } | undefined;
  queues: NaiveQueue[] = [];
  /** All jobs that have not finished, dead letters included. */
  jobs: NaiveJob[] = [];
  workers: NaiveWorker[] = [];
  subscriptions: { readonly topic: string; readonly queue: string }[] = [];
  finished: NaiveFinished = new NaiveFinished();
  readonly usedIds: NaiveUsedIds = new NaiveUsedIds();
  readonly budget: NaiveBudget = new NaiveBudget();
  promptEntries: number = Infinity;
  jobsPerCommand: number = Infinity;
  startsPerStep: number = Infinity;
  /** The first cluster time after the last new release or index. */
  wokenAt = 0;
  /** Like `wokenAt`, but a new leader counts, too. */
  invalidRowsWokenAt = 0;
  active: Release | undefined;
  #order = 0;
  #journals = 0;
  /** The highest number of a dead letter in a queue that was removed. */
  #removedDeaths = 0;

  clone(): NaiveJobs {
    const copy = new NaiveJobs();
    const workers = new Map(this.workers.map((worker) => [worker, { ...worker }]));
    copy.queues = this.queues.map((queue) => ({ ...queue, starts: [...queue.starts] }));
    copy.jobs = this.jobs.map(({ worker, ...job }) => ({
      ...job,
      worker: worker && workers.get(worker),
    }));
    copy.workers = [...workers.values()];
    copy.subscriptions = [...this.subscriptions];
    Object.assign(copy.finished, this.finished);
    Object.assign(copy.usedIds, this.usedIds);
    Object.assign(copy.budget, this.budget);
    copy.#journals = this.#journals;
    copy.pause = this.pause;
    copy.invalidRowsWokenAt = this.invalidRowsWokenAt;
    copy.active = this.active;
    copy.wokenAt = this.wokenAt;
    copy.jobsPerCommand = this.jobsPerCommand;
    copy.#order = this.#order;
    copy.#removedDeaths = this.#removedDeaths;
    return copy;
  }

  queue(name: string, { time }: Pick<Moment, "time">): NaiveQueue {
    const found = this.queues.find((queue) => queue.name === name);
    if (found !== undefined) return found;
    const queue: NaiveQueue = {
      name,
      settings: DEFAULT_SETTINGS,
      stopped: [],
      isPaused: false,
      starts: [],
      counted: [],
      finishedAt: time,
      rampSince: time,
      highestId: "",
      failures: 0,
      finished: 0,
      undone: 0,
      deaths: this.#removedDeaths,
    };
    this.queues.push(queue);
    return queue;
  }

  configure(command: StoreCommand<"configure-queue">, moment: Moment): void {
    const { type: _, queue: name, ...changes } = command;
    const queue = this.queue(name, moment);
    const given = Object.entries(changes)
      .filter(([, value]) => value !== undefined)
      .map(([each, value]) => [each, value ?? Reflect.get(DEFAULT_SETTINGS, each)] as const);
    const maxMs = Math.max(queue.settings.maxMs, changes.baseMs ?? 0);
    queue.settings = { ...queue.settings, maxMs, ...Object.fromEntries(given) };
    stopGroups(this, name);
  }

  /** Without a `moment`, the dead letter becomes a job again, so its parent goes on waiting. */
  deleteLetter(letter: NaiveJob, moment?: Moment): void {
    this.jobs = this.jobs.filter((job) => job !== letter);
    stopGroups(this, letter.queue);
    showDeath(this, letter);
    if (moment !== undefined) tellParent(this, letter, { state: "deleted" }, moment);
  }

  wake(job: NaiveJob, moment: Moment, delayMs = 0): void {
    if (job.state !== "delayed" || !job.isSuspended) return;
    const dueAt = moment.time + delayMs;
    if (delayMs === 0 || job.at !== undefined) this.#addDue(job, moment);
    else if (dueAt < job.dueAt) this.#delay(job, dueAt);
  }

  /** Gives a job the data and the journal of its next round. */
  restart(job: NaiveJob, { data, seen, unread }: JobEnd<"restarted">, keptIds: number): void {
    const { entries = [], rounds = [], signalIds: ids, surplus } = job.journal ?? {};
    const kept = [...new Set([...unread, ...[...entries.keys()].slice(seen)])]
      .flatMap((position) => entries[position] ?? [])
      .filter(({ kind }) => kind === "signal");
    const signalIds = ids && { ...ids, first: Math.max(ids.first, ids.all.length - keptIds) };
    const id = (this.#journals += 1);
    job.journal = { id, entries: kept, rounds: [...rounds, job.data], signalIds, surplus };
    Object.assign(job, { data, attempt: 1, sharedLosses: 0, error: undefined });
  }

  append(job: NaiveJob, added: readonly JournalEntry[]): NaiveJournal {
    const journal = job.journal ?? { id: (this.#journals += 1), entries: [] };
    return (job.journal = { ...journal, entries: [...journal.entries, ...added] });
  }

  send(
    signal: SendOperation,
    maxUnread: number,
    moment: Moment,
    wallTime: number | undefined,
  ): "ok" | "not-found" | "full" {
    const { name, data: value, id, trace } = signal;
    const job = this.jobs.find((each) => each.queue === signal.queue && each.id === signal.job);
    const ids = job?.journal?.signalIds;
    if (id !== undefined && ids?.all.includes(id, ids.first)) return "ok";
    if (job === undefined || job.isUndoing || job.withdrawal)
      return signal.ifExists ? "ok" : "not-found";
    if (headOf(job.journal).unread >= maxUnread) return "full";
    const journal = this.append(job, [
      { kind: "signal", name, value, id, time: moment.time, wallTime, ...(trace && { trace }) },
    ]);
    const { owner = journal.id, first = 0, all = [] } = ids ?? {};
    if (id !== undefined)
      job.journal = { ...journal, signalIds: { owner, first, all: [...all, id] } };
    this.wake(job, moment);
    return "ok";
  }

  operate(operation: StoreCommand<"enqueue" | "publish">, moment: Moment): OperationResult {
    if (operation.type === "enqueue") return this.enqueue(operation, moment);
    const queues = this.subscriptions.filter(({ topic }) => topic === operation.topic);
    const jobs = queues.map(({ queue }) => ({ ...operation, type: "enqueue", queue }) as const);
    for (const job of jobs) {
      const obstacle = this.#holderOfId(job) ?? refusalBy(this, job.queue);
      if (obstacle && obstacle.status !== "exists")
        return Object.assign({ queue: job.queue }, obstacle);
    }
    const all = new Set(jobs.map((job) => this.enqueue(job, moment).status));
    return {
      status: all.has("exists") && !all.has("added") ? "exists" : "ok",
      previous: undefined,
    };
  }

  /** Returns whether an operation would add a job with the queue and the id of this one. */
  addsId(operation: TransactionOperation, { queue, id }: NaiveJob): boolean {
    if (operation.type === "enqueue") return operation.queue === queue && operation.id === id;
    if (operation.type !== "publish" || operation.id !== id) return false;
    return this.subscriptions.some(
      (each) => each.topic === operation.topic && each.queue === queue,
    );
  }

  /** If a job has the id of a new one, returns the result for the new one. */
  #holderOfId({ queue, id, data, topic, nonce }: Addition): OperationResult | undefined {
    const hasId = (job: Pick<NaiveJob, "queue" | "id">) => job.queue === queue && job.id === id;
    const taken = { status: "taken", previous: undefined } as const;
    const live = this.jobs.find(hasId);
    if (live?.withdrawal || live?.journal?.isCancelled) return { ...taken, conflict: "ending" };
    const kept = nonce === undefined ? undefined : this.finished.jobs.findLast(hasId);
    const ended = kept ?? (nonce === undefined ? undefined : this.usedIds.find({ queue, id }));
    const found = live ?? (kept?.isCancelled ? undefined : ended);
    if (found === undefined || found.state === "cancelled") return undefined;
    if (found.topic !== topic) return { ...taken, conflict: "topic" };
    const first = live === undefined ? ended?.firstData : headOf(live.journal).firstData;
    const isSame = first
      ? first === digestOf(data)
      : isDeepStrictEqual(dataIn(found.data), dataIn(data));
    if (!isSame) return { ...taken, conflict: "data" };
    const state = found.state === "ready" || found.state === "blocked" ? "waiting" : found.state;
    return { status: "exists", previous: undefined, state };
  }

  enqueue(operation: Addition, moment: Moment): OperationResult {
    const { queue: name, id, data, key, priority = "normal", group, nonce, limits } = operation;
    const { topic, trace, replace = false } = operation;
    const order = { data, key, priority, group, nonce, limits, topic, ...dueOf(operation, moment) };
    if (trace !== undefined) Object.assign(order, { trace });
    const queue = this.queue(name, moment);
    const holder = this.#holderOfId(operation);
    if (holder !== undefined) return holder;
    const newest = this.jobs.find(
      (job) => job.queue === name && job.key === key && job.isReplaceable,
    );
    const older = newest?.state === "dead" ? undefined : newest;
    if (replace && older?.attempt === 0 && !hasStarted(older) && !this.#isFollowed(older)) {
      this.#change(older, { ...order, nonce: id }, moment);
      return { status: "replaced", previous: undefined, id: older.id };
    }
    const refusal = refusalBy(this, name, operation.extra);
    if (refusal !== undefined) return refusal;
    if (id > queue.highestId) queue.highestId = id;
    if (replace && newest !== undefined)
      Object.assign(newest, { isReplaceable: false, isReplaced: true });
    this.#add({ queue: name, id, ...order, parent: operation.parent }, moment).isReplaceable =
      replace;
    return { status: "added", previous: undefined };
  }

  #isFollowed(job: NaiveJob): boolean {
    if ((job.isFirst || job.state === "blocked") && this.#mayOvertake(job)) return true;
    return this.jobs
      .filter(({ queue, key }) => queue === job.queue && key === job.key)
      .filter(({ state, isFirst }) => state === "blocked" && !isFirst)
      .some(({ order }) => job.isFirst || (job.state === "blocked" && order > job.order));
  }

  reschedule(command: StoreCommand<"reschedule">, moment: Moment): "ok" | "not-found" {
    const job = this.jobs.find(({ queue, id }) => queue === command.queue && id === command.id);
    if (job === undefined || job.state === "running" || job.state === "dead") return "not-found";
    this.#change(job, { ...job, ...dueOf(command, moment) }, moment);
    return "ok";
  }

  /** Changes a job that does not run. */
  #change(job: NaiveJob, order: NaiveOrder, moment: Moment): void {
    const { state, priority, group } = job;
    Object.assign(job, order);
    if (state === "parked") job.error = undefined;
    const isDue = job.at === undefined && job.dueAt <= moment.time;
    const hasSameLane = priority === job.priority && group === job.group;
    if (isDue && (state === "blocked" || (state === "ready" && hasSameLane))) return;
    if (!isDue && !hasStarted(job)) job.isFirst = false;
    job.state = "delayed";
    this.#unblock(job.queue);
    if (isDue) this.#addDue(job, moment);
    else this.#delay(job, job.dueAt);
  }

  subscribe({ topic, queue, isSubscribed }: StoreCommand<"subscribe">, max: number): boolean {
    const rest = this.subscriptions.filter((each) => each.topic !== topic || each.queue !== queue);
    if (isSubscribed && rest.filter((each) => each.topic === topic).length >= max) return false;
    this.subscriptions = isSubscribed ? [...rest, { topic, queue }] : rest;
    return true;
  }

  /** Adds a worker, or changes its concurrency. */
  register(
    { lease, request, queue, concurrency, release, migrations }: StoreCommand<"work">,
    process: string,
  ): void {
    let worker = this.worker({ lease, request });
    if (worker === undefined) {
      worker = {
        lease,
        request,
        queue,
        release,
        migrations,
        process,
        concurrency: 0,
        claims: 0,
        turn: 0,
      };
      this.workers.push(worker);
    }
    this.#changePlaces(worker, () => Object.assign(worker, { concurrency, migrations }));
  }

  worker(id: WorkerId): NaiveWorker | undefined {
    return this.workers.find(({ lease, request }) => lease === id.lease && request === id.request);
  }

  /** The workers that can run further jobs. The first one gets the next job. */
  freeWorkers(queue: string): readonly NaiveWorker[] {
    return this.workers
      .filter((worker) => worker.queue === queue && this.#hasPlace(worker))
      .toSorted((left, right) => left.turn - right.turn);
  }

  jobsOf(worker: NaiveWorker | undefined): readonly NaiveJob[] {
    return this.jobs
      .filter((job) => worker !== undefined && job.worker === worker)
      .toSorted((left, right) => left.claim - right.claim);
  }

  /** Ends a claim. `refusal` is the reason why the operations of the job were refused, if they were. */
  end(id: WorkerId, end: JobEnd, refusal: string | undefined, moment: Moment): EndResult {
    const job = this.claimed(id, end.claim);
    if (job === undefined) return { status: "lost" };
    this.#release(job);
    if (this.#endWithdrawn(job, moment)) return { status: "lost" };
    const queue = this.queue(job.queue, moment);
    if (refusal !== undefined) {
      this.#fail(job, refusal, moment);
      return { status: "refused", reason: refusal };
    }
    if (end.type === "done" && end.entry) this.append(job, [{ ...end.entry, time: moment.time }]);
    if ("trace" in end) job.trace = end.trace ?? job.trace;
    if (end.type === "done" || end.type === "undone") {
      queue[end.type === "done" ? "finished" : "undone"] += 1;
      queue.finishedAt = moment.time;
      queue.failures = 0;
      if (end.type === "undone" && end.cause !== undefined)
        job.journal = { id: 0, entries: [], ...job.journal, cause: end.cause };
      tellParent(this, job, { ...end, state: end.type }, moment);
      this.finished.add(queue.settings, job, end.type, moment, end.type === "done" ? end : {});
      this.#keepId(job, end.type, moment);
      this.#remove(job);
    } else if (end.type === "restarted") {
      Object.assign(queue, { finishedAt: moment.time, failures: 0 });
      this.#return(job, moment);
    } else if (end.type === "failed") this.#fail(job, end.reason, moment);
    else if (end.type === "dead")
      this.#bury(this.#recordFailure(job, end.reason), end.reason, end.isFinal, moment);
    else if (end.type === "postponed") this.#postpone(job, moment.time + end.delayMs + 1);
    else if (end.type === "suspended") this.#suspend(job, end, moment);
    else if (end.type === "parked") this.#park(job, id, end, moment);
    else this.#return(job, moment);
    return { status: "ok" };
  }

  #park(job: NaiveJob, { lease, request }: WorkerId, end: JobEnd<"parked">, moment: Moment): void {
    if (this.parked(job.queue).length === 0)
      this.queue(job.queue, moment).sweep = { seen: 0, redriven: 0, moves: 0, restsUntil: 0 };
    const { isMismatch, isInvalidRow = false, isSpent = false } = end;
    const first = (isMismatch && job.parking) || {
      isMismatch,
      isInvalidRow,
      isSpent,
      by: [],
      startedAt: job.since,
    };
    job.parking = { ...first, by: [...first.by, { lease, request }] };
    this.#postpone(job, moment.time);
    Object.assign(job, { state: "parked", error: end.reason });
  }

  parked(queue: string): readonly NaiveJob[] {
    return this.jobs
      .filter((job) => job.queue === queue && job.state === "parked")
      .toSorted((left, right) => left.order - right.order);
  }

  resume(job: NaiveJob, time: number): void {
    job.error = undefined;
    this.#addDue(job, { index: 0, time });
  }

  wakeParked({ time }: Moment, wakesAll = true): void {
    this.invalidRowsWokenAt = time + 1;
    if (wakesAll) this.wokenAt = time + 1;
    for (const { name } of this.queues) this.#sweepAgain(name);
  }

  redriveParked(queue: string, id: string | undefined, { time }: Moment): number {
    const found = this.parked(queue).filter((job) => job.id === (id ?? job.id));
    if (id === undefined) this.#sweepAgain(queue, { redriven: this.#order });
    else for (const job of found) this.resume(job, time);
    return found.length;
  }

  #sweepAgain(name: string | undefined, change?: { readonly redriven: number }): void {
    const queue = this.queues.find((each) => each.name === name);
    if (queue?.sweep) queue.sweep = { ...queue.sweep, ...change, seen: 0 };
  }

  claimed(id: WorkerId, claim: number): NaiveJob | undefined {
    return this.jobsOf(this.worker(id)).find((job) => job.claim === claim);
  }

  leave(id: WorkerId, moment: Moment): void {
    for (const job of this.#dismiss(id)) this.#return(job, moment);
  }

  attend({ workers }: StoreCommand<"attendance">, moment: Moment): void {
    for (const { awayAfter, ...id } of workers) {
      const worker = this.worker(id);
      if (worker === undefined) continue;
      this.#changePlaces(worker, () => (worker.isAway = awayAfter !== undefined));
      const unsent = this.jobsOf(worker).filter(({ claim }) => claim > (awayAfter ?? Infinity));
      for (const job of unsent) this.#release(job);
      for (const job of unsent) this.#return(job, moment);
    }
  }

  /** Makes the jobs of a worker fail that has lost its lease. Returns their number. */
  lose(worker: NaiveWorker, isShared: boolean, moment: Moment): number {
    const process = `the process ${worker.process} that ran the job`;
    const reason = `${process} has died, was blocked, or did not reach the cluster for too long`;
    const jobs = this.#dismiss(worker);
    for (const job of jobs) this.#fail(job, reason, moment, isShared);
    return jobs.length;
  }

  /** Returns the workers of a lease, the oldest first. */
  workersOf(lease: LogIndex): readonly NaiveWorker[] {
    return this.workers.filter((worker) => worker.lease === lease);
  }

  countJobs(lease: LogIndex): number {
    return this.jobs.filter(({ worker }) => worker?.lease === lease).length;
  }

  /** Adds the jobs whose delay is over, or whose appointment has come by `wallTime`, in the order in which they became due. */
  wakeDue(moment: Moment, wallTime?: number): void {
    const until =
      wallTime === undefined ? this.budget.jobsUntil : ([moment.time, wallTime] as const);
    if (until !== undefined) this.#wakeUntil(...until, moment);
    this.budget.jobsUntil = this.budget.isBehind("jobs") ? until : undefined;
    this.#wakeUntil(moment.time, -1, moment);
  }

  #wakeUntil(now: number, wallTime: number, moment: Moment): void {
    const due = this.jobs.flatMap((job) => {
      const { state, at, dueAt, order } = job;
      const time = at === undefined ? dueAt - now : at - wallTime;
      if (state !== "delayed" || time > 0) return [];
      const id = `${at === undefined ? "delay" : "appointment"}${job.queue}\0${String(order).padStart(16, "0")}`;
      return { job, time, id, lane: `${job.queue}\0${job.lane}` };
    });
    // The lanes take turns, beginning with the one that has the oldest job.
    const turns = due.toSorted(byTime).map((each, _, all) => {
      const lane = all.filter((other) => other.lane === each.lane);
      return { each, round: lane.indexOf(each), time: lane[0]?.time ?? 0, id: each.lane };
    });
    const chosen = turns
      .toSorted((left, right) => left.round - right.round || byTime(left, right))
      .slice(0, Math.max(0, this.budget.leftFor("jobs")))
      .map(({ each }) => each);
    this.budget.work("jobs", chosen, ({ job }) => this.#admit(job, moment));
  }

  redrive(
    name: string,
    id: string | undefined,
    moment: Moment,
    { after, until }: Record<"after" | "until", number>,
  ): { count: number; replaced: string[] } {
    const letters = this.letters(name)
      .filter(({ number }) => number > after && number <= until)
      .filter((letter) => id === undefined || letter.id === id);
    const skipped = letters.filter((letter) => letter.isReplaced && !letter.isUndoing);
    for (const letter of letters) if (!skipped.includes(letter)) this.#revive(letter, moment);
    const replaced = skipped.map((letter) => letter.id);
    return { count: letters.length - replaced.length, replaced };
  }

  #revive(letter: NaiveJob, moment: Moment): void {
    this.deleteLetter(letter);
    const { journal, isUndoing, isReplaceable, isReplaced } = letter;
    const job = this.#add({ ...letter, dueAt: moment.time }, moment);
    Object.assign(job, { journal, isUndoing, isReplaceable, isReplaced });
  }

  delete(queue: string, id: string, moment: Moment): "ok" | "not-found" {
    const found = this.jobs.filter((job) => job.queue === queue && job.id === id);
    for (const letter of this.letters(queue))
      if (letter.id === id) this.deleteLetter(letter, moment);
    for (const job of found) if (job.state !== "dead") this.#withdraw(job, "deleted", moment);
    const wasKept = this.finished.delete({ queue, id });
    const wasUsed = this.usedIds.delete({ queue, id });
    return found.length === 0 && !wasKept && !wasUsed ? "not-found" : "ok";
  }

  cancel(queue: string, id: string, moment: Moment): "ok" | "not-found" {
    const dead = this.letters(queue).find((letter) => letter.id === id);
    if (dead && (hasStarted(dead) || dead.parent !== undefined)) this.#revive(dead, moment);
    const found = this.jobs.find(
      (job) => job.queue === queue && job.id === id && job.state !== "dead",
    );
    if (found !== undefined) this.#withdraw(found, "cancelled", moment);
    return found === undefined ? "not-found" : "ok";
  }

  /** Deletes all jobs at once, because the model never has 1,000. */
  empty(
    { queue, withBegun, after = "", until }: StoreCommand<"empty-queue">,
    moment: Moment,
  ): Record<"count" | "kept", number> {
    const found = this.jobs
      .filter((job) => job.queue === queue && job.state !== "dead")
      .filter(({ id }) => id > after && id <= (until ?? id))
      .toSorted((left, right) => (left.id < right.id ? -1 : 1));
    let [count, kept] = [0, 0];
    for (const job of found) {
      const remains = !withBegun && (job.state === "running" || hasStarted(job));
      if (job.state !== "running" && remains) kept += 1;
      if (job.state !== "running" && !remains) count += 1;
      if (!remains) this.#withdraw(job, "deleted", moment);
    }
    return { count, kept };
  }

  removeQueue(name: string): "ok" | "not-found" {
    const found = this.queues.find((queue) => queue.name === name);
    if (found === undefined) return "not-found";
    this.finished.jobs = this.finished.jobs.filter(({ queue }) => queue !== name);
    this.usedIds.clear(name);
    Object.assign(found, { settings: DEFAULT_SETTINGS, isPaused: false, finished: 0, undone: 0 });
    stopGroups(this, name);
    if ([...this.jobs, ...this.workers].some(({ queue }) => queue === name)) return "ok";
    this.#removedDeaths = Math.max(this.#removedDeaths, found.deaths);
    this.queues = this.queues.filter((queue) => queue !== found);
    return "ok";
  }

  #keepId(job: NaiveJob, state: "done" | "undone", { time }: Moment): void {
    const { queue, id, topic, data, journal } = job;
    if (job.nonce && !job.isReplaceable && !job.isReplaced && !journal?.isCancelled)
      this.usedIds.add({
        queue,
        id,
        state,
        time,
        topic,
        data,
        firstData: headOf(journal).firstData,
      });
  }

  #withdraw(job: NaiveJob, how: "cancelled" | "deleted", moment: Moment): void {
    if (how === "cancelled") job.journal &&= { ...job.journal, isCancelled: true };
    if (how === "cancelled" && job.isUndoing) return;
    if (job.state === "parked") job.error = undefined;
    job.withdrawal = job.withdrawal === "deleted" ? "deleted" : how;
    if (job.state !== "running") this.#endWithdrawn(job, moment);
  }

  #endWithdrawn(job: NaiveJob, moment: Moment): boolean {
    const { withdrawal } = job;
    job.withdrawal = undefined;
    if (withdrawal === "cancelled" && hasStarted(job))
      this.#bury(job, "the job was cancelled", false, moment);
    else if (withdrawal !== undefined) {
      if (withdrawal === "cancelled")
        this.finished.add(this.queue(job.queue, moment).settings, job, withdrawal, moment);
      tellParent(this, job, { state: withdrawal }, moment);
      this.#remove(job);
    }
    return withdrawal !== undefined;
  }

  /** Dead letters, in the order of their deaths. */
  letters(queue: string): readonly NaiveJob[] {
    return this.jobs
      .filter((job) => job.queue === queue && job.state === "dead")
      .toSorted((left, right) => left.number - right.number);
  }

  /** Returns a number that is higher than all orders and turns so far. */
  nextOrder(): number {
    return (this.#order += 1);
  }

  /** Returns another delayed job that must still join the line for the key of this one. */
  #expectedWith(job: NaiveJob): NaiveJob | undefined {
    const isExpected = ({ queue, key, state, isFirst }: NaiveJob): boolean =>
      queue === job.queue && key === job.key && state === "delayed" && !isFirst;
    return this.jobs.find((other) => other !== job && isExpected(other));
  }

  /** Whether another job with the same key may be overdue. */
  #mayOvertake(job: NaiveJob): boolean {
    return this.budget.isBehind("jobs") && this.#expectedWith(job) !== undefined;
  }

  /** Adds a job that is due. */
  #addDue(job: NaiveJob, moment: Moment): void {
    if (needsPlace(job) && this.#mayOvertake(job)) this.#delay(job, moment.time);
    else this.#admit(job, moment);
  }

  #delay(job: NaiveJob, dueAt: number): void {
    const lane = (needsPlace(job) ? this.#expectedWith(job)?.lane : undefined) ?? job.priority;
    Object.assign(job, { state: "delayed", since: dueAt, dueAt, lane, order: this.nextOrder() });
  }

  #admit(job: NaiveJob, moment: Moment): void {
    const order = (this.#order += 1);
    Object.assign(job, { state: "blocked", since: moment.time, at: undefined, order });
    this.#unblock(job.queue);
  }

  #add(job: Pick<NaiveJob, "queue" | "id"> & NaiveOrder, moment: Moment): NaiveJob {
    const { queue, id, data, key, priority, group, dueAt, at } = job;
    const added: NaiveJob = {
      queue,
      id,
      data,
      key,
      priority,
      group,
      turn: 0,
      state: "delayed",
      since: dueAt,
      dueAt,
      at,
      order: (this.#order += 1),
      isFirst: false,
      attempt: 0,
      sharedLosses: 0,
      worker: undefined,
      claim: 0,
      journal: undefined,
      isUndoing: false,
      topic: job.topic,
      parent: job.parent,
      trace: job.trace,
      reason: "",
      number: 0,
      nonce: job.nonce,
      limits: job.limits,
    };
    this.jobs.push(added);
    if (at === undefined && dueAt <= moment.time) this.#addDue(added, moment);
    else this.#delay(added, dueAt);
    return added;
  }

  /** Makes jobs ready that are due, if no other job with the same key has to end before. */
  #unblock(queue: string): void {
    const jobs = this.jobs.filter((job) => job.queue === queue);
    const blocked = jobs.filter(({ state }) => state === "blocked");
    for (const job of blocked.toSorted((left, right) => left.order - right.order)) {
      const isHeld = jobs.some(({ isFirst, key }) => isFirst && key === job.key);
      if (isHeld && job.key !== undefined && !job.isFirst) continue;
      job.turn = laneOf(this.jobs, job)[0]?.turn ?? (this.#order += 1);
      Object.assign(job, { state: "ready", isFirst: true, order: (this.#order += 1) });
    }
  }

  #remove(job: NaiveJob): void {
    Object.assign(job, { state: "delayed", isFirst: false });
    this.#unblock(job.queue);
    this.jobs = this.jobs.filter((other) => other !== job);
  }

  #release(job: NaiveJob): void {
    const { worker } = job;
    if (worker !== undefined) this.#changePlaces(worker, () => (job.worker = undefined));
  }

  #return(job: NaiveJob, moment: Moment): void {
    if (this.#endWithdrawn(job, moment)) return;
    job.attempt -= 1;
    this.#addDue(job, moment);
  }

  #postpone(job: NaiveJob, dueAt: number): void {
    job.attempt -= 1;
    job.isCleared = true;
    this.#delay(job, dueAt);
  }

  #suspend(
    job: NaiveJob,
    { seen, until = Infinity, at, reason }: JobEnd<"suspended">,
    moment: Moment,
  ): void {
    const queue = this.queue(job.queue, moment);
    if (reason === undefined) Object.assign(queue, { finishedAt: moment.time, failures: 0 });
    else {
      this.#recordFailure(job, (job.error = reason));
      if ((queue.failures += 1) % 10 === 0) queue.rampSince = moment.time;
    }
    job.isSuspended = seen >= headOf(job.journal).length && until > moment.time;
    if (job.isSuspended) job.at = at;
    if (job.isSuspended) this.#postpone(job, Math.min(until, moment.time + MAX_DELAY_MS + 1));
    else this.#return(job, moment);
  }

  #recordFailure(job: NaiveJob, reason: string): NaiveJob {
    const reasons = [...(job.failed?.reasons ?? []), reason].slice(-5);
    job.failed = { reasons, stack: job.stack };
    return job;
  }

  /** `isShared` is only given if the process was lost. */
  #fail(job: NaiveJob, cause: string, moment: Moment, isShared?: boolean): void {
    if (this.#endWithdrawn(job, moment)) return;
    const [queue, own] = [this.queue(job.queue, moment), job.limits ?? {}];
    queue.failures += 1;
    if (queue.failures % 10 === 0) queue.rampSince = moment.time;
    const { maxAttempts = queue.settings.maxAttempts, baseMs = queue.settings.baseMs } = own;
    const maxMs = own.maxMs ?? Math.max(queue.settings.maxMs, own.baseMs ?? 0);
    job.error = isShared ? reasonOfSharedLoss(cause, maxAttempts) : cause;
    this.#recordFailure(job, job.error);
    if (isShared) job.isCleared = false;
    if (isShared && maxAttempts > 1 && job.sharedLosses < 8) job.sharedLosses += 1;
    else if (job.attempt - job.sharedLosses >= maxAttempts)
      return this.#bury(
        job,
        job.error,
        isShared === undefined || headOf(job.journal).step === undefined,
        moment,
      );
    const seed = `${moment.index}/${job.attempt}/${job.queue}\0${job.id}`;
    const dueAt = moment.time + retryDelay({ baseMs, maxMs }, job.attempt, seed) + 1;
    this.#delay(job, dueAt);
  }

  #bury(job: NaiveJob, reason: string, isFinal: boolean, moment: Moment): void {
    if (hasStarted(job) && !job.isUndoing && !isFinal) {
      job.journal &&= { ...job.journal, cause: reason };
      Object.assign(job, { isUndoing: true, attempt: 0, sharedLosses: 0, error: reason });
      return this.#addDue(job, moment);
    }
    const queue = this.queue(job.queue, moment);
    queue.deaths += 1;
    this.finished.delete(job);
    this.#remove(job);
    const text = job.journal?.cause === undefined ? reason : `${job.journal.cause}; then ${reason}`;
    const letter = {
      state: "dead",
      since: moment.time,
      reason: text,
      number: queue.deaths,
    } as const;
    this.jobs.push({ ...job, ...letter, isFirst: false });
    stopGroups(this, job.queue);
    showDeath(this, job, text);
  }

  #dismiss(id: WorkerId): readonly NaiveJob[] {
    const worker = this.worker(id);
    const jobs = this.jobsOf(worker);
    for (const job of jobs) job.worker = undefined;
    this.#sweepAgain(worker?.queue);
    this.workers = this.workers.filter((other) => other !== worker);
    return jobs;
  }

  #hasPlace(worker: NaiveWorker): boolean {
    const isReserved = this.queues.some(({ hold }) => hold?.lease === worker.lease);
    return !isReserved && this.isAvailable(worker);
  }

  isAvailable(worker: NaiveWorker): boolean {
    return worker.isAway !== true && this.jobsOf(worker).length < worker.concurrency;
  }

  /** Makes a change, after which the worker can have a free place again. */
  #changePlaces(worker: NaiveWorker, change: () => unknown): void {
    const hadPlace = this.#hasPlace(worker);
    change();
    if (!hadPlace && this.#hasPlace(worker)) worker.turn = this.#order += 1;
  }
}

/** Whether a job must join the line for its key before it can start. */
function needsPlace({ key, isFirst }: NaiveJob): boolean {
  return key !== undefined && !isFirst;
}
