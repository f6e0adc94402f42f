/**
 * The key-value store as a replicated state machine (section 2). Results depend only on the log. An invalid command or a failed
 * condition is a result, not an exception.
 */

import type { LogIndex } from "../../raft/core/types.ts";
import { rejection } from "../../raft/errors.ts";
import type { RaftError } from "../../raft/errors.ts";
import { systemClock } from "../../raft/interfaces/clock.ts";
import type { Clock } from "../../raft/interfaces/clock.ts";
import type {
  AgreedTime,
  AppliedCommand,
  DurableState,
  FullDiskAdvice,
  LedCluster,
  Stamper,
  StateMachine,
} from "../../raft/interfaces/state-machine.ts";
import type { Tables } from "../../raft/interfaces/tables.ts";
import { Notifier } from "../../raft/interfaces/waiting.ts";
import type { Wait } from "../../raft/interfaces/waiting.ts";
import { roughSizeOf } from "../../raft/protocol/responses.ts";
import { memoryTables } from "../../raft/tables/memory.ts";
import { isPromise, runSteps } from "../../raft/util/promises.ts";
import type { Steps } from "../../raft/util/promises.ts";
import type { StoreBounds } from "../protocol/bounds.ts";
import { STORE_BOUNDS } from "../protocol/bounds.ts";
import {
  adviceFor,
  callsIn,
  decodeCommand,
  EXCESSIVE,
  FOREIGN,
  FORMAT_VERSION,
  keysAndWritesIn,
  leasesIn,
  screenCommand,
  senderOf,
  stamped,
  stampOf,
  STORE_NAME,
} from "../protocol/commands.ts";
import type {
  CommandType,
  KeyItem,
  KvCommand,
  KvResult,
  ResultOf,
  Sender,
} from "../protocol/commands.ts";
import { withoutNeeds } from "../protocol/dates.ts";
import type { KvOperation } from "../protocol/keys.ts";
import type { LockQuery, RequestId } from "../protocol/locks.ts";
import { AGAIN } from "../protocol/machine-calls.ts";
import { textOfVersions, VERSIONS_KEY } from "../protocol/machine-versions.ts";
import type {
  MachineAnswer,
  MachineQuery,
  OwnGet,
  OwnGetAnswer,
  PackedGet,
  PackedValue,
} from "../protocol/queries.ts";
import { INVALID, LOST, OK } from "../protocol/results.ts";
import type { KvOperationResult, Lifetime } from "../protocol/results.ts";
import { TOUCHES_TOO_MUCH } from "../protocol/transactions.ts";
import type { TransactionOperation } from "../protocol/transactions.ts";
import { Deadlines } from "../state/deadlines.ts";
import { Format } from "../state/format.ts";
import { JobAnswers, subjectOfDeadLetters } from "./jobs/answers.ts";
import { Attendance, MAX_WORKERS } from "./jobs/attendance.ts";
import { Jobs } from "../state/jobs/jobs.ts";
import { Schedules } from "../state/jobs/schedules.ts";
import { Keys } from "../state/keys.ts";
import type { Expiries } from "../state/keys.ts";
import { Leases } from "../state/leases.ts";
import { Locks } from "../state/locks.ts";
import { VersionsInForce } from "../state/machine-versions.ts";
import type { Handlers, Moment } from "../state/moment.ts";
import { OverdueReads } from "./overdue-reads.ts";
import { Scans } from "./scans.ts";
import { executeEffects, executeForJob, executeTransaction } from "../state/transactions.ts";
import type { TransactionState } from "../state/transactions.ts";
import { UndoableTables } from "../state/undoable-tables.ts";
import { flushingFormat } from "./flush-format.ts";
import { Watches } from "./watch/watches.ts";
import { Scheduler } from "./jobs/scheduler.ts";
import { JobDates } from "./jobs/dates.ts";
import { QueueWarnings } from "./jobs/warnings.ts";
import { Views } from "./views.ts";
import type { Execute } from "../state/jobs/jobs.ts";

/** Maximum time between two commands in milliseconds while something can expire. */
const MAX_IDLE_MS = 60_000;

/** Error text for the use of another client's lease. It is replicated as the reason of a failed job. */
const FOREIGN_LEASE = "an application may not give a key the lease of another client";

type Obstacle = typeof FOREIGN | typeof EXCESSIVE;

const NOTHING: MachineAnswer = { type: "get", found: undefined };

/** Lets the runner of machines read the keys. Clients cannot send this query. */
export interface VisitQuery {
  readonly type: "visit";
  /** `start` and `end` limit the keys that `visit` can read. By default, it can read all keys. */
  readonly start?: string;
  readonly end?: string;
  readonly visit: (keys: Keys, views: Views) => Promise<MachineAnswer | Wait> | void;
}

export type StoreQuery =
  Exclude<MachineQuery, { readonly type: "call" }> | PackedGet | OwnGet | VisitQuery;

type StoreAnswer = MachineAnswer | OwnGetAnswer | (PackedValue & { readonly type?: undefined });

interface MachineOptions {
  /** The highest format version that this build supports. */
  readonly formatVersion?: number | undefined;
  readonly clock?: Clock | undefined;
  readonly bounds?: StoreBounds;
}

/**
 * The state machine of the key-value store. Commands are encoded by `encodeCommand`. The caller must not modify the values in
 * results and answers, because they belong to the store.
 */
export class KvMachine implements StateMachine<KvResult, StoreQuery, StoreAnswer> {
  readonly name: string = STORE_NAME;
  readonly durable: DurableState | undefined;
  readonly formatVersion: number;
  handshakeLabel: string | undefined;
  // The replicated state.
  readonly versions: VersionsInForce;
  readonly #tables: UndoableTables;
  readonly #format: Format;
  readonly #deadlines: Deadlines;
  readonly #leases: Leases;
  readonly #locks: Locks;
  readonly #keys: Keys;
  readonly #expiries: Expiries;
  readonly #jobs: Jobs;
  readonly #schedules: Schedules;
  readonly #handlers: Handlers;
  // Only this member knows the rest.
  readonly #views: Views;
  readonly #scans: Scans;
  readonly #overdueReads: OverdueReads;
  readonly #jobAnswers: JobAnswers;
  readonly #attendance: Attendance;
  readonly #warnings: QueueWarnings;
  readonly #scheduler: Scheduler;
  readonly #clock: Clock;
  readonly #notifier = new Notifier();
  readonly #watches: Watches;
  /** Cluster time of the last command since the start of this member. */
  #time = 0;
  /** The latest cluster time that this member knows (`time`), and the local clock reading at that moment (`at`), in milliseconds. */
  #known = { time: 0, at: 0 };
  /** The wall-time stamp that this member last wanted to add to commands as leader, and whether that stamp has been applied. */
  #wanted = { term: 0, origin: undefined as number | undefined, isApplied: false };
  /** Number of things that have expired because of the current command. */
  #expired = 0;
  /** The client that has sent the current command, if the command is about a lease. */
  #sender: Sender | undefined;

  constructor(
    tables: Tables = memoryTables(),
    {
      formatVersion = FORMAT_VERSION,
      clock = systemClock,
      bounds = STORE_BOUNDS,
    }: MachineOptions = {},
  ) {
    this.#clock = clock;
    const notifier = this.#notifier;
    this.#watches = new Watches(clock, bounds);
    this.#tables = new UndoableTables(tables, () => this.#pause(), bounds);
    this.#format = new Format(this.#tables, formatVersion);
    this.versions = new VersionsInForce(this.#tables);
    this.#deadlines = new Deadlines(this.#tables);
    this.#leases = new Leases(this.#tables, this.#deadlines, this.#format);
    this.#locks = new Locks(this.#tables, this.#leases, (id) => notifier.notify(subjectOf(id)));
    this.#keys = new Keys(this.#tables, this.#deadlines, this.#leases, this.#format, (key) =>
      this.#views.keep(key),
    );
    this.#views = new Views(this.#keys.table, bounds.viewsLength);
    this.#expiries = this.#keys.expiries;
    this.#scans = new Scans(clock, bounds.scans);
    this.#overdueReads = new OverdueReads(this.#expiries, this.#scans, clock);
    this.#jobs = new Jobs(
      this.#tables,
      { deadlines: this.#deadlines, leases: this.#leases, format: this.#format },
      {
        onChange: (key, worker) => {
          notifier.notify(key);
          this.#attendance.onWorker(key, worker);
        },
        onDeadLetter: (queue) => notifier.notify(subjectOfDeadLetters(queue)),
        onLoss: (job, dies, time) => this.#warnings.onLoss(job, dies, time),
        onQueue: (name, queue) => this.#warnings.onChange(name, queue),
      },
    );
    this.#warnings = new QueueWarnings(this.#jobs.records.queues);
    this.#attendance = new Attendance(this.#jobs.records, notifier);
    const dates = new JobDates(this.#format, this.#expiries.wallTime, clock, () => this.#timeNow());
    this.#jobAnswers = new JobAnswers(this.#jobs, this.#leases, notifier, dates);
    this.#schedules = new Schedules(this.#tables, this.#jobs, (name, at) =>
      this.#scheduler.onChange(name, at),
    );
    this.#scheduler = new Scheduler(this.#schedules);
    this.#handlers = this.#createHandlers();
    this.durable =
      tables.durable && flushingFormat(tables.durable, this.#format, () => this.#load());
    this.formatVersion = formatVersion;
  }

  get format(): Pick<Format, "version"> {
    return this.#format;
  }

  apply(commands: readonly AppliedCommand[]): readonly KvResult[] | Promise<readonly KvResult[]> {
    let at = 0;
    return this.applyEach(() => commands[at++]);
  }

  /**
   * Applies commands from `next` until none is left, or until their results and records reach `maxBytes`. Returns a promise only if a
   * command must search the tables or touches a lot of data.
   */
  applyEach(
    next: () => AppliedCommand | undefined,
    maxBytes: number = Infinity,
  ): readonly KvResult[] | Promise<readonly KvResult[]> {
    return runSteps(this.#applyAll(next, maxBytes));
  }

  /** Throws if a command must not enter the log. */
  checkCommand(payload: Uint8Array): void {
    const command = screenCommand(payload);
    let refusal: RaftError | undefined;
    try {
      refusal = command && this.#refusalOf(command, payload);
    } catch {
      // The state is closed or damaged. That says nothing about the command, and the node finds it out by itself.
    }
    if (refusal !== undefined) throw refusal;
  }

  /**
   * Returns the error if the leader should refuse a command in the current state. In format version 1, `apply` accepts commands that harm
   * members of version 0.2.0, so the leader must refuse them.
   */
  #refusalOf(command: KvCommand, payload: Uint8Array): RaftError | undefined {
    if (command.type === "work" && !this.#attendance.hasRoomFor(command))
      return rejection("RAFT_OVERLOADED", `the cluster has ${MAX_WORKERS} workers already`);
    if (this.#format.version > 1) return undefined;
    const obstacle = this.#obstacleTo(keysAndWritesIn(command), senderOf(payload));
    if (obstacle === EXCESSIVE) return rejection("RAFT_TOO_LARGE", TOUCHES_TOO_MUCH);
    // A worker reports this code as the failure of a job.
    const code = command.type === "finish" ? "RAFT_INVALID_COMMAND" : "RAFT_FORBIDDEN";
    return obstacle && rejection(code, FOREIGN_LEASE);
  }

  /**
   * Returns a command that the leader should propose now, although no client has sent it. If something can expire, there is a command
   * at least once a minute. So if all members restart at once, they continue with almost the same cluster time.
   */
  commandDue(cluster: Omit<LedCluster, "term">): KvCommand | undefined {
    this.#known = { time: cluster.time, at: this.#clock.now() };
    for (const warning of this.#warnings.due(cluster.time)) cluster.logger?.warn(warning);
    const { next } = this.#deadlines;
    const { time, wallTime, formatVersion = 0 } = cluster;
    const { version } = this.#format;
    if (formatVersion > version) return { type: "format", version: version + 1 };
    const isTickDue =
      (next < Infinity && time >= Math.min(next, this.#time + MAX_IDLE_MS)) ||
      time >= this.#jobs.finished.deadlines.next ||
      (wallTime !== undefined && wallTime >= this.#expiries.ends.next);
    return (
      this.#attendance.commandDue(cluster) ??
      // Before every command, everything expires that is due. A tick is the last choice, because one can be due each time.
      (wallTime === undefined
        ? undefined
        : this.#scheduler.commandDue(wallTime, this.#jobs.appointments.next)) ??
      (isTickDue ? { type: "tick" } : undefined)
    );
  }

  /** Returns a function that stamps commands with `origin`, or `undefined` once a stamp is applied. Sessions can drop duplicates. */
  stamper(term: number, origin: number | undefined): Stamper | undefined {
    if (term !== this.#wanted.term || origin !== this.#wanted.origin)
      this.#wanted = { term, origin, isApplied: false };
    return this.#wanted.isApplied ? undefined : (payload) => stamped(payload, origin);
  }

  /** Must be called before `commandDue`. Only then does this member send jobs to workers. */
  onLeading(term: number): void {
    this.#attendance.onLeading(term);
  }

  /** Refuses commands that the caller has encoded: `quorate/kv` does not export their format. */
  encodeCommand(): never {
    throw new TypeError("the key-value store accepts only commands of a KvClient");
  }

  writesIn(payload: Uint8Array): number {
    return callsIn(payload);
  }

  whenDiskIsFull(payload: Uint8Array): FullDiskAdvice {
    const command = decodeCommand(payload, this.formatVersion);
    return command === undefined ? "refuse" : adviceFor(command);
  }

  query(
    query: StoreQuery,
    index?: LogIndex,
    agreedTime?: AgreedTime,
  ): StoreAnswer | Wait | Promise<StoreAnswer | Wait> {
    if (index !== undefined) this.#watches.onApplied(index);
    const readsKeys = query.type === "get" || query.type === "range" || query.type === "visit";
    if (agreedTime === undefined || !readsKeys || this.#expiries.ends.next === Infinity)
      return this.#answer(query, agreedTime);
    const keys = query.type === "get" ? { key: query.key } : { start: query.start, end: query.end };
    return this.#overdueReads.answer(keys, agreedTime, () => this.#answer(query, agreedTime));
  }

  #answer(
    query: StoreQuery,
    agreedTime: AgreedTime | undefined,
  ): StoreAnswer | Wait | Promise<StoreAnswer | Wait> {
    switch (query.type) {
      case "get": {
        if (query.key === VERSIONS_KEY)
          return {
            type: "get",
            found: { value: textOfVersions(this.versions.all), index: 0 },
            safeUntil: Infinity,
          };
        const found = this.#keys.get(query.key);
        const expires = found !== undefined && this.#expiries.has(query.key);
        const rest = expires ? this.#lifetimeOf(query.key, agreedTime) : undefined;
        if ("isOwn" in query) {
          const safeUntil = expires
            ? this.#expiries.safeUntil(query.key, agreedTime?.())
            : Infinity;
          return { type: "get", found, safeUntil, ...rest };
        }
        if (!("isPacked" in query)) return { type: "get", found, ...rest };
        if (found === undefined) return [];
        return rest ? [found.value, found.index, rest.expiresInMs] : [found.value, found.index];
      }
      case "range":
        return this.#scans.run(() =>
          this.#keys.range(query, (key) => this.#lifetimeOf(key, agreedTime)),
        );
      case "visit":
        return query.visit(this.#keys, this.#views) ?? NOTHING;
      case "version": {
        const version = this.#format.version < 2 ? undefined : this.versions.of(query.machine);
        const isEarly = version !== undefined && version < query.atLeast;
        return isEarly ? this.#notifier.wait(VERSIONS_KEY) : { type: "version", version };
      }
      case "leases":
        return this.#scans.run(() => this.#leases.list(query));
      case "locks":
        return this.#scans.run(() => this.#listLocks(query));
      case "request":
        return this.#stateOf(query);
      case "changes":
        return this.#watches.query(query);
      case "worker":
        return this.#attendance.screen(query, this.#jobAnswers.newsFor(query));
      case "schedules":
        return this.#scans.run(() => this.#schedules.list(query));
      case "job":
        return this.#jobAnswers.answer(query, () => this.#timeNow());
      default:
        return this.#scans.run(() => this.#jobAnswers.answer(query, () => this.#timeNow()));
    }
  }

  snapshot(): AsyncIterable<Uint8Array> {
    return this.#tables.snapshot();
  }

  records(): ReturnType<Tables["records"]> {
    return this.#tables.records();
  }

  /**
   * Replaces the state by that of a snapshot. If the snapshot is invalid, rejects with `RAFT_FORMAT_VERSION` or
   * `RAFT_CORRUPT` and leaves the state unchanged.
   */
  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    this.#views.outdate();
    this.#attendance.reset();
    await this.#tables.restore(chunks);
    await this.#load();
    this.#watches.onRestored();
  }

  async #load(): Promise<void> {
    this.#format.load();
    this.versions.load();
    this.#keys.load();
    await this.#deadlines.load();
    await this.#jobs.finished.deadlines.load();
    await this.#expiries.ends.load();
    this.#scheduler.reset();
    await this.#schedules.load();
    await this.#warnings.load();
  }

  *#applyAll(next: () => AppliedCommand | undefined, maxBytes: number): Steps<KvResult[]> {
    const tables = this.#tables;
    const results: KvResult[] = [];
    const add = (result: KvResult): void => {
      results.push(result);
      if (result !== OK) limit -= roughSizeOf(result);
      this.#reportChanges();
    };
    let limit = tables.usedBytes + maxBytes;
    let last: AppliedCommand | undefined;
    tables.begin();
    for (let command = next(); command !== undefined; command = next()) {
      last = command;
      const result = this.#applyCommand(command);
      if (isPromise(result)) yield result.then(add);
      else add(result);
      const pause = tables.makeRoom();
      if (pause !== undefined) yield pause;
      if (tables.usedBytes >= limit) break;
    }
    if (last !== undefined) this.#onApplied(last);
    return results;
  }

  /** Ends a batch of commands, and notifies the clients that wait for a change. */
  #onApplied(last: AppliedCommand): void {
    this.#tables.save();
    this.#known = { time: this.#time, at: this.#clock.now() };
    this.#watches.onApplied(last.index);
  }

  /** Reports the changed keys to the watches. Must be called after each command, or the old values of a large key would fill the memory. */
  #reportChanges(): void {
    this.#watches.onChanges(this.#keys.takeChanges());
  }

  #applyCommand(command: AppliedCommand): KvResult | Promise<KvResult> {
    this.#time = command.time;
    this.#attendance.onTerm(command.term);
    const next = Math.min(this.#deadlines.next, this.#jobs.finished.deadlines.next);
    const stamp = stampOf(command.payload);
    if (stamp !== undefined) {
      const wanted = this.#wanted;
      wanted.isApplied = command.term === wanted.term && stamp.origin === wanted.origin;
      this.#expiries.wallTime.onStamp(stamp.origin, command.time, this.#format.version);
    }
    const wallTime = this.#expiries.wallTime.at(command.time) ?? -1;
    if (command.time < next && wallTime < this.#expiries.ends.next) return this.#execute(command);
    return this.#expire(command, wallTime).then(() => this.#execute(command));
  }

  #execute(entry: AppliedCommand): KvResult | Promise<KvResult> {
    const command = decodeCommand(entry.payload, this.#format.version);
    if (command === undefined) return INVALID;
    this.#sender = senderOf(entry.payload);
    // Each job of a `finish` is refused on its own.
    const isChecked = this.#format.version > 1 && command.type !== "finish";
    // The job of a command fails if it uses a foreign lease.
    const sender = command.type === "effects" && command.job ? undefined : this.#sender;
    const obstacle = isChecked ? this.#obstacleTo(keysAndWritesIn(command), sender) : undefined;
    if (obstacle !== undefined) return obstacle;
    const lease = this.#sender && this.#foreignLeaseIn(command, this.#sender);
    if (lease === undefined) return this.#handle(command, entry);
    if (this.#sender?.isOperator !== true) return FOREIGN;
    return Promise.resolve(this.#handle(command, entry)).then((result) =>
      result.status === "ok" ? { status: "ok", forcedLease: lease } : result,
    );
  }

  #handle(command: KvCommand, entry: AppliedCommand): KvResult | Promise<KvResult> {
    const result = handle(this.#handlers, command.type, withoutNeeds(command), entry);
    if (isPromise(result)) return this.#assignAfter(result, entry);
    const assigning = this.#jobs.assign(entry);
    return assigning === undefined ? result : assigning.then(() => result);
  }

  /** Returns `FOREIGN` if the items name another application's lease, `EXCESSIVE` if they touch too much data, otherwise `undefined`. */
  #obstacleTo(items: readonly KeyItem[], sender: Sender | undefined): Obstacle | undefined {
    if (items.length === 0) return undefined;
    const isForeign = (lease: LogIndex): boolean =>
      sender?.isOperator === false && this.#leases.isForeign(lease, sender);
    if (leasesIn(items).some(isForeign)) return FOREIGN;
    return this.#keys.areTooLarge(items) ? EXCESSIVE : undefined;
  }

  /** Executes the operations of a job. If they are refused, returns the reason. */
  *#executeForJob(
    operations: readonly TransactionOperation[],
    moment: Moment,
    state: TransactionState,
  ): Steps<string | undefined> {
    const obstacle = this.#format.version > 1 && this.#obstacleTo(operations, this.#sender);
    if (obstacle) return obstacle === FOREIGN ? FOREIGN_LEASE : TOUCHES_TOO_MUCH;
    // If these operations are undone, all changes that were not reported are forgotten, also those of earlier jobs in the command.
    this.#reportChanges();
    return yield* executeForJob(operations, moment, state);
  }

  #foreignLeaseIn(command: KvCommand, sender: Sender): LogIndex | undefined {
    const holder = command.type === "effects" ? (command.job ?? {}) : command;
    const lease = "lease" in holder ? holder.lease : undefined;
    return typeof lease === "number" && this.#leases.isForeign(lease, sender) ? lease : undefined;
  }

  async #assignAfter(result: PromiseLike<KvResult>, moment: Moment): Promise<KvResult> {
    await result;
    await this.#jobs.assign(moment);
    return result;
  }

  #createHandlers(): Handlers {
    const state = { keys: this.#keys, jobs: this.#jobs, tables: this.#tables };
    const operate = (operation: KvOperation, moment: Moment): KvOperationResult =>
      this.#keys.operate(operation, moment);
    const execute: Execute = (operations, moment) => this.#executeForJob(operations, moment, state);
    return {
      format: ({ version }) => {
        if (!this.#format.raise(version)) return INVALID;
        return version === 2 ? this.#jobs.upgrade().then(() => OK) : OK;
      },
      get: operate,
      put: operate,
      pack: ({ puts }, moment) => {
        for (const put of puts) {
          operate(put, moment);
          this.#reportChanges();
        }
        return OK;
      },
      delete: operate,
      append: operate,
      increment: operate,
      expire: operate,
      "compare-and-set": operate,
      transaction: (command, moment) => runSteps(executeTransaction(command, moment, state)),
      call: () => AGAIN,
      "finish-call": () => AGAIN,
      effects: (command, moment) =>
        this.versions.allow(command)
          ? runSteps(executeEffects(command, moment, state, execute))
          : AGAIN,
      "raise-versions": ({ versions }) => {
        this.versions.raise(versions);
        this.#notifier.notify(VERSIONS_KEY);
        return OK;
      },
      "grant-lease": (command, moment) => {
        this.#leases.grant(command, moment, this.#sender);
        return OK;
      },
      "renew-lease": ({ lease, lowestRequest }, moment) =>
        this.#leases.renew(lease, lowestRequest, moment) ? OK : LOST,
      "end-lease": ({ lease }, moment) => this.#endLeaseNow(lease, moment),
      "revoke-lease": ({ lease }, moment) => this.#endLeaseNow(lease, moment),
      tick: async (_, { time }) => {
        await this.#deadlines.load(time + 1);
        await this.#expiries.ends.load((this.#expiries.wallTime.at(time) ?? -1) + 1);
        return OK;
      },
      acquire: (command, moment) => ({
        status: "requested",
        state: this.#locks.acquire(command, moment),
      }),
      release: (command, moment) => {
        this.#locks.release(command, moment);
        return OK;
      },
      ...this.#jobs.handlers(execute),
      "set-schedule": (command, moment) => this.#schedules.set(command, moment),
      "delete-schedule": ({ name }) => this.#schedules.delete(name),
      clock: (command, moment) => {
        this.#scheduler.onTime(command.time);
        return this.#schedules.execute(command, moment, () => this.#onExpired());
      },
    };
  }

  /** Estimates the cluster time for answers that people read. In an idle cluster, the last command can be old. */
  #timeNow(): number {
    const { time, at } = this.#known;
    return time === 0 ? 0 : time + Math.floor(this.#clock.now() - at);
  }

  #lifetimeOf(key: string, agreedTime: AgreedTime | undefined): Required<Lifetime> | undefined {
    return this.#expiries.lifetimeOf(key, this.#timeNow(), agreedTime?.());
  }

  async #listLocks(query: LockQuery): Promise<MachineAnswer> {
    const entries = await this.#locks.list(query);
    return { type: "locks", time: this.#timeNow(), entries };
  }

  #stateOf(id: RequestId): MachineAnswer | Wait {
    const state = this.#locks.state(id);
    return state.status === "waiting"
      ? this.#notifier.wait(subjectOf(id))
      : { type: "request", state };
  }

  /** Removes everything that has expired at this moment. */
  async #expire(moment: Moment, wallTime: number): Promise<void> {
    this.#expired = 0;
    for await (const { kind, id } of this.#deadlines.takeDue(moment.time)) {
      if (kind === "key") this.#keys.expire(id, moment);
      else if (kind === "lease") await this.#endLease(Number(id), moment);
      else this.#jobs.onDeadline({ kind, id }, moment);
      await this.#onExpired();
    }
    for await (const due of this.#jobs.finished.deadlines.takeDue(moment.time)) {
      this.#jobs.onDeadline(due, moment);
      await this.#onExpired();
    }
    for await (const { id } of this.#expiries.ends.takeDue(wallTime)) {
      this.#keys.expire(id, moment);
      await this.#onExpired();
    }
    this.#overdueReads.wake();
    await this.#assignReleased(moment);
    this.#reportChanges();
  }

  /** Gives the locks and jobs of leases that have ended to other clients. */
  async #assignReleased(moment: Moment): Promise<void> {
    await this.#locks.grantReleased(moment);
    await this.#jobs.assign(moment);
  }

  async #endLeaseNow(lease: LogIndex, moment: Moment): Promise<ResultOf<"end-lease">> {
    this.#expired = 0;
    await this.#endLease(lease, moment);
    await this.#assignReleased(moment);
    return OK;
  }

  /** Ends a lease and removes everything that belongs to it. The caller must then call `#assignReleased`. */
  async #endLease(lease: LogIndex, moment: Moment): Promise<void> {
    const holder = this.#leases.get(lease);
    if (holder === undefined) return;
    let isShared: boolean | undefined;
    for await (const { kind, reference } of this.#leases.end(lease)) {
      if (kind === "key") this.#keys.expire(reference, moment);
      else if (kind === "lock") this.#locks.removeReference(lease, reference);
      else {
        isShared ??= await this.#jobs.isShared(lease);
        await this.#jobs.loseWorker(
          { lease, request: Number(reference) },
          holder,
          isShared,
          moment,
        );
      }
      await this.#onExpired();
    }
  }

  /** Lets the event loop handle other events from time to time, because very many things can expire at the same moment. */
  #onExpired(): Promise<void> | undefined {
    this.#expired += 1;
    if (this.#expired % this.#tables.bounds.expiredPerTurn !== 0) return this.#tables.makeRoom();
    this.#reportChanges();
    return this.#pause();
  }

  #pause(): Promise<void> {
    return new Promise((resolve) => this.#clock.defer(resolve));
  }
}

/** Calls the handler of a command. The type parameter lets the compiler see that the two belong together. */
function handle<Type extends CommandType>(
  handlers: Handlers,
  type: Type,
  command: KvCommand<Type>,
  moment: Moment,
): ResultOf<Type> | Promise<ResultOf<Type>> {
  return handlers[type](command, moment);
}

/** Returns the `Notifier` subject that signals changes of a lock request. */
function subjectOf({ name, lease, request }: RequestId): string {
  return `${lease}/${request}/${name}`;
}
