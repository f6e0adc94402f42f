/**
 * A simple model of the state machine without sessions: the whole history of every key, and lists that are searched from the
 * beginning. It shares no code with the store.
 */

import type { LogIndex } from "../../../../src/core/types.ts";
import { STORE_BOUNDS, type StoreBounds } from "../../../../src/store/protocol/bounds.ts";
import type { StoreCommand, StoreResult, Sender } from "../../../../src/store/protocol/commands.ts";
import type { EndResult, JobEnd, WorkerId } from "../../../../src/store/jobs/protocol/jobs.ts";
import { OWN_ID } from "../../../../src/store/jobs/protocol/job-operations.ts";
import { isViolation, violationText } from "../../../../src/store/modules/protocol/indexes.ts";
import type { Violation } from "../../../../src/store/modules/protocol/indexes.ts";
import { JOURNAL_IS_FULL, markOf } from "../../../../src/store/jobs/protocol/journals.ts";
import type { Expectation, KeyOperation } from "../../../../src/store/keys/protocol/keys.ts";
import { readOf } from "../../../../src/store/modules/protocol/module-calls.ts";
import type { CallResult, Effects } from "../../../../src/store/modules/protocol/module-calls.ts";
import type { Release } from "../../../../src/store/releases/protocol.ts";
import type {
  KeyOperationResult,
  Lifetime,
  OperationResult,
  TransactionOutcome,
  VersionedValue,
} from "../../../../src/store/protocol/results.ts";
import type {
  TransactionCommand,
  TransactionOperation,
} from "../../../../src/store/keys/protocol/transactions.ts";
import { refusalOf } from "../../../../src/store/keys/state/transactions.ts";
import { fromStored, lengthOf, MAX_VALUE_LENGTH } from "../../../../src/store/protocol/values.ts";
import type { PlainValue, StoredValue } from "../../../../src/store/protocol/values.ts";
import type { Moment } from "../../../../src/store/state/moment.ts";
import { isObject } from "../../../../src/raft/util/objects.ts";
import { deepEqual } from "../../util/deep-equal.ts";
import type { Reading } from "./decoded-commands.ts";
import { endDue, endLease, releaseRemains, type End, type Remains } from "./naive-expiry.ts";
import { NaiveIndexes, type Writes } from "./naive-indexes.ts";
import { NaiveJobs, type NaiveJob } from "./naive-jobs.ts";
import { NaiveLocks } from "./naive-locks.ts";
import { NaiveSchedules } from "./naive-schedules.ts";
import { refusalBy } from "./naive-capacity.ts";
import { assignJobs } from "./naive-starts.ts";
import { record } from "./naive-children.ts";
import { hasStarted, headOf } from "./naive-journals.ts";

/** The value of a key from `index` on. `undefined` if the key was deleted. */
interface Version {
  readonly index: LogIndex;
  readonly value: StoredValue | undefined;
  /** Whether the key was deleted because its lifetime or its lease has ended. */
  readonly hasEnded?: boolean;
}

const OK: KeyOperationResult = { status: "ok", previous: undefined };
const INVALID: KeyOperationResult = { status: "invalid-command", previous: undefined };
const TOO_LARGE: KeyOperationResult = { status: "too-large", previous: undefined };
const OVERLOADED = { status: "overloaded", previous: undefined } as const;
const FULL = { status: "full", previous: undefined } as const;
const LOST: KeyOperationResult = { status: "lost", previous: undefined };

const REPORTED = { report: "report", "report-stacks": "stack" };

const FOREIGN_LEASE = "an application may not give a key the lease of another client";

/** Maximum total length of the values in the results of a transaction. */
const MAX_ANSWER_LENGTH = 4 * 2 ** 20;

/** The statuses of operations that do not end a transaction. */
const SUCCESSES: ReadonlySet<string> = new Set(["ok", "added", "exists", "replaced"]);

export class StoreModel {
  readonly #versions: Map<string, Version[]>;
  /** The keys that are not permanent. */
  readonly ends: Map<string, End>;
  readonly locks: NaiveLocks;
  readonly jobs: NaiveJobs;
  readonly schedules: NaiveSchedules;
  readonly indexes: NaiveIndexes = new NaiveIndexes((prefix) => this.#rowsOf(prefix));
  /** The keys that their own client has taken away from a lease, or whose lease it has ended. */
  readonly givenUp = new Set<string>();
  /** The keys that were written, have expired or have got another lifetime. */
  readonly changed: string[] = [];
  /** The keys whose value or sum was not a safe integer at an increment. */
  readonly refusedIncrements: string[] = [];
  /** The wall time minus the cluster time. `NaN` if the clocks do not agree. */
  origin: number = NaN;
  /** Each release that has become active, in the order of the log. */
  releases: readonly { readonly release: Release; readonly index: LogIndex }[] = [];
  /** The term of the last leader that has taken over the active release. */
  leaderTerm: number | undefined;
  /** The pass of each migration, by its prefix and name: its next key, and the first row that has failed. */
  passes: Readonly<Record<string, Record<"next" | "failed", string | undefined>>> = {};
  /** The large leases that have ended, and may still have keys or locks. */
  remains: readonly Remains[] = [];
  formatVersion = 1;
  bounds: StoreBounds = STORE_BOUNDS;
  /** The sender of the current command. */
  #sender: Sender | undefined;

  constructor(
    versions: Map<string, Version[]> = new Map(),
    ends: Map<string, End> = new Map(),
    locks: NaiveLocks = new NaiveLocks(),
    jobs: NaiveJobs = new NaiveJobs(),
    schedules: NaiveSchedules = new NaiveSchedules(),
  ) {
    this.#versions = versions;
    this.ends = ends;
    this.locks = locks;
    this.jobs = jobs;
    this.schedules = schedules;
  }

  get keys(): readonly string[] {
    return [...this.#versions.keys()];
  }

  /** Returns whether a key has ever had a value. */
  hasExisted(key: string): boolean {
    return this.#versions.get(key)?.some(({ value }) => value !== undefined) === true;
  }

  /** Returns the version of a key after all entries up to `index`, or `undefined` if the key was absent. */
  at(key: string, index: LogIndex): VersionedValue | undefined {
    const found = this.#versions.get(key)?.findLast((version) => version.index <= index);
    return found?.value === undefined
      ? undefined
      : { value: found.value, modifiedIndex: found.index };
  }

  /** Returns the version of a key that the command at `index` has met. Keys expire before the command, but in the same entry. */
  beforeCommand(key: string, index: LogIndex): VersionedValue | undefined {
    const first = this.#versions.get(key)?.find((version) => version.index === index);
    return first?.hasEnded === true ? undefined : this.at(key, index - 1);
  }

  /** Like `at`, but returns only the value, as a client gets it. */
  dataAt(key: string, index: LogIndex): PlainValue | undefined {
    const found = this.at(key, index);
    return found && fromStored(found.value);
  }

  /** Returns the version of a module that is active after all entries up to `index`, or 0. */
  versionAt(module: string, index: LogIndex): number {
    const { modules } = this.releases.findLast((each) => each.index <= index)?.release ?? {};
    return Number(modules?.find(({ name }) => name === module)?.version ?? 0);
  }

  /** Returns the migrations that a key has passed if it was written at `index`. */
  migrationsAt(key: string, index: LogIndex): readonly string[] {
    const tables = this.releases.flatMap((each) => (each.index < index ? each.release.tables : []));
    return tables.findLast(({ prefix }) => key.startsWith(prefix))?.migrations ?? [];
  }

  /** Returns an independent copy with the latest version of each key. */
  clone(): StoreModel {
    const versions = new Map([...this.#versions].map(([key, all]) => [key, all.slice(-1)]));
    const parts = [this.locks.clone(), this.jobs.clone(), this.schedules.clone()] as const;
    const copy = new StoreModel(versions, new Map(this.ends), ...parts);
    copy.origin = this.origin;
    copy.bounds = this.bounds;
    copy.remains = this.remains;
    copy.releases = this.releases;
    copy.leaderTerm = this.leaderTerm;
    copy.passes = this.passes;
    copy.indexes.all = this.indexes.all;
    copy.indexes.created = this.indexes.created;
    copy.formatVersion = this.formatVersion;
    return copy;
  }

  /** Returns the expected result of a command, or of an invalid one. */
  apply(
    command: StoreCommand | undefined,
    moment: Moment,
    { stamp, sender }: Pick<Reading, "stamp" | "sender"> = {},
  ): StoreResult {
    this.#sender = sender;
    this.locks.bounds = this.bounds;
    this.jobs.jobsPerCommand = this.bounds.jobsPerCommand;
    this.jobs.startsPerStep = this.bounds.startsPerStep;
    this.jobs.promptEntries = this.bounds.promptEntries;
    if (stamp !== undefined) this.origin = stamp.origin ?? NaN;
    this.jobs.budget.usualLimit = this.bounds.duePerTick;
    endDue(this, command, moment);
    assignJobs(this.jobs, moment);
    const isOwnEnd = command?.type === "end-lease" && !this.#isForeign(command.lease);
    const leased =
      isOwnEnd || command?.type === "compare-and-set"
        ? [...this.ends.keys()].filter((key) => !this.isOverdue(key, moment.time))
        : [];
    const answer = command === undefined ? INVALID : this.#executeIfAllowed(command, moment);
    for (const key of leased)
      if (!this.ends.has(key) || this.isOverdue(key, moment.time)) this.givenUp.add(key);
    assignJobs(this.jobs, moment);
    return answer;
  }

  #executeIfAllowed(command: StoreCommand, moment: Moment): StoreResult {
    if (command.type === "effects" && command.parts.length !== 1) {
      const execute = (part: Effects): StoreResult => {
        const result = this.#executeIfAllowed({ ...command, parts: [part] }, moment);
        assignJobs(this.jobs, moment);
        return result;
      };
      return { status: "shared", results: command.parts.map(execute) } as StoreResult;
    }
    const job = command.type === "effects" ? command.job : undefined;
    const endsJobs = command.type === "finish" || job !== undefined;
    if (!endsJobs && this.#givesForeignLease(command)) return { status: "foreign" };
    const lease = "lease" in command ? command.lease : job?.lease;
    if (typeof lease !== "number" || !this.#isForeign(lease)) return this.#execute(command, moment);
    if (this.#sender?.isOperator === false) return { status: "foreign" };
    const result = this.#execute(command, moment);
    return result.status === "ok" ? { status: "ok", forcedLease: lease } : result;
  }

  /** Returns whether an application gives a key the lease of another client, at any depth of a command. */
  #givesForeignLease(part: unknown): boolean {
    if (this.#sender?.isOperator !== false) return false;
    if (!isObject(part) || part instanceof Uint8Array) return false;
    if (isObject(part["lease"])) return this.#isForeign(part["lease"]["id"]);
    return Object.values(part).some((each) => this.#givesForeignLease(each));
  }

  #isForeign(lease: unknown): boolean {
    const found = this.locks.leases.find(({ id }) => id === lease);
    return (
      found !== undefined && this.#sender !== undefined && !deepEqual(found.owner, this.#sender)
    );
  }

  #beginRelease(
    { release, indexes, after }: StoreCommand<"begin-release">,
    moment: Moment,
  ): StoreResult {
    const former = this.releases.flatMap((each) => each.release.tables);
    const lacksMigration = release.tables.some(({ prefix, migrations }) =>
      former.some(
        (each) =>
          each.prefix === prefix && each.migrations.some((name, at) => name !== migrations[at]),
      ),
    );
    if (lacksMigration || after !== this.releases.at(-1)?.release.id) return OK;
    this.releases = [...this.releases, { release, index: moment.index }];
    this.leaderTerm = undefined;
    this.jobs.active = release;
    this.jobs.wakeParked(moment);
    this.indexes.declare(indexes);
    return OK;
  }

  #migrate(
    { prefix, name, start, rows, next }: StoreCommand<"migrate-rows">,
    { index }: Moment,
  ): StoreResult {
    const pass = this.passes[prefix + name];
    const isNext = start === (pass?.next ?? pass?.failed ?? prefix);
    if (!isNext || name !== this.migrationsAt(prefix, index).at(-1)) return OK;
    const unchanged = rows.filter((row) => this.at(row.key, index)?.modifiedIndex === row.index);
    let failed = pass?.next && pass.failed;
    for (const { key, value } of unchanged) {
      const isTaken =
        this.indexes.violationBy(new Map([[key, value]]))?.problem === "duplicate" &&
        this.indexes
          .rivalsOf(key, value)
          .some((rival) => this.#rowAt(rival, index)?.migration === name);
      if (value !== undefined && !isTaken) this.#write(key, { index, value });
      else if (next === undefined || key < next) failed ??= key;
    }
    this.passes = { ...this.passes, [prefix + name]: { next, failed } };
    return OK;
  }

  #execute(command: StoreCommand, moment: Moment): StoreResult {
    switch (command.type) {
      case "format":
        if (command.version !== this.formatVersion + 1) return INVALID;
        this.formatVersion = command.version;
        this.jobs.usedIds.isActive = true;
        return OK;
      case "tick":
      case "steer-release":
        return OK;
      case "batch":
        return this.#putAll(command, moment);
      case "job-batch":
        return this.#addJobs(command, moment);
      case "transaction":
        return this.#transaction(command, moment);
      case "broadcast":
        return INVALID;
      case "call":
      case "finish-call":
        return { status: "again" };
      case "effects":
        return this.#effects(command, moment);
      case "begin-release":
        return this.#beginRelease(command, moment);
      case "grant-lease":
        this.locks.grant(command, moment, this.#sender);
        return OK;
      case "renew-lease":
        this.locks.renew(command.lease, command.lowestRequest, moment);
        return this.#hasLease(command.lease) ? OK : LOST;
      case "end-lease":
      case "revoke-lease":
        endLease(this, command.lease, moment);
        releaseRemains(this, moment);
        return OK;
      case "raise-tokens":
        this.locks.tokenFloor = Math.max(this.locks.tokenFloor, command.above);
        return OK;
      case "acquire": {
        const state = this.locks.acquire(command, moment, this.#isFull(command.lease));
        return { status: "requested", state };
      }
      case "release":
        this.locks.release(command, moment);
        return OK;
      case "get":
      case "put":
      case "delete":
      case "append":
      case "increment":
      case "compare-and-set":
      case "expire":
      case "enqueue":
      case "publish":
      case "send":
        return this.#operate(command, moment);
      case "set-schedule":
        return this.schedules.set(command, moment, this.bounds.schedules) ? OK : FULL;
      case "delete-schedule":
        this.schedules.delete(command.name);
        return OK;
      case "clock":
        this.jobs.wakeDue(moment, command.time);
        for (const step of command.steps ?? [])
          this.schedules.carryOut(step, command.time, this.jobs, moment);
        return OK;
      default:
        return this.#executeForIndexes(command, moment);
    }
  }

  #executeForIndexes(command: StoreCommand, moment: Moment): StoreResult {
    if (command.type === "take-over") {
      if (command.term !== this.leaderTerm) this.jobs.wakeParked(moment, false);
      this.leaderTerm = command.term;
      return OK;
    }
    if (command.type === "migrate-rows") return this.#migrate(command, moment);
    const complete = () =>
      this.indexes.all
        .filter((each) => each.state === "ready" && !each.awaitsMigration)
        .map(({ id }) => id);
    const enforced = () => this.indexes.all.filter((each) => each.isEnforced).map(({ id }) => id);
    const [wasComplete, wasEnforced] = [complete(), enforced()];
    if (command.type === "declare-indexes")
      this.indexes.declare(
        command.release === this.releases.at(-1)?.release.id ? command.indexes : [],
      );
    else if (command.type === "build-index")
      this.indexes.build(command.id, this.bounds, (key) => this.relist(key));
    else if (command.type === "drop-index") this.indexes.drop(command.id, this.bounds);
    else return this.#executeForJobs(command, moment);
    const open = [...complete(), ...wasEnforced.filter((id) => !enforced().includes(id))];
    if (command.type !== "drop-index" && open.some((id) => !wasComplete.includes(id)))
      this.jobs.wakeParked(moment);
    return OK;
  }

  #putAll({ puts }: StoreCommand<"batch">, moment: Moment): StoreResult {
    const violations = puts.map((put) => this.#operate(put, moment)).filter(isViolation);
    return violations.length === 0 ? OK : { status: "refused-puts", violations };
  }

  #addJobs({ jobs }: StoreCommand<"job-batch">, moment: Moment): StoreResult {
    const all = jobs.map((job, at) => {
      if (job && refusalBy(this.jobs, job.queue)) assignJobs(this.jobs, moment);
      return [at, job && this.#operate(job, moment)] as const;
    });
    const others = all.filter(([, result]) => result !== undefined && result.status !== "added");
    return { status: "batched", others } as StoreResult;
  }

  #executeForJobs(command: StoreCommand, moment: Moment): StoreResult {
    const { jobs, locks } = this;
    switch (command.type) {
      case "configure-queue":
        jobs.configure(command, moment);
        return OK;
      case "pause-jobs":
        jobs.pause = { isPaused: command.isPaused };
        return OK;
      case "pause-queue": {
        const found = jobs.queues.find(({ name }) => name === command.queue);
        if (found === undefined) return { status: "not-found", previous: undefined };
        found.isPaused = command.isPaused;
        return OK;
      }
      case "work": {
        const { lease, request, queue } = command;
        jobs.queue(queue, moment);
        const known = jobs.worker(command);
        const isOther = known !== undefined && known.queue !== queue;
        const status = known === undefined ? locks.useNumber(lease, request) : "ok";
        if (status === "ok" && known === undefined && this.#isFull(lease)) return OVERLOADED;
        const holder = locks.leases.find(({ id }) => id === lease)?.process ?? "";
        if (status === "ok" && !isOther) jobs.register(command, holder);
        return { status: isOther ? "refused" : status, previous: undefined };
      }
      case "attendance":
        jobs.attend(command, moment);
        return OK;
      case "leave":
        locks.useNumber(command.lease, command.request);
        jobs.leave(command, moment);
        return OK;
      case "report":
      case "report-stacks":
        for (const { claim, report } of command.reports)
          Object.assign(jobs.claimed(command, claim) ?? {}, { [REPORTED[command.type]]: report });
        return OK;
      case "finish": {
        const ends = command.ends.map((end) => this.#end(command, end, moment));
        return { status: "finished", ends };
      }
      case "redrive":
        return this.#redrive(command, moment);
      case "cancel-job":
        return { status: jobs.cancel(command.queue, command.id, moment), previous: undefined };
      case "reschedule":
        return { status: jobs.reschedule(command, moment), previous: undefined };
      case "delete-job":
        return { status: jobs.delete(command.queue, command.id, moment), previous: undefined };
      case "delete-dead-letters":
        return this.#deleteDeadLetters(command, moment);
      case "empty-queue":
        return this.#empty(command, moment);
      case "remove-queue":
        return { status: jobs.removeQueue(command.queue), previous: undefined };
      case "subscribe":
        return jobs.subscribe(command, this.bounds.subscriptions) ? OK : FULL;
      default:
        throw notModelled(command, "#execute");
    }
  }

  #empty(command: StoreCommand<"empty-queue">, moment: Moment): StoreResult {
    const { queue: name, after = "" } = command;
    const { queues, jobs } = this.jobs;
    const { until = queues.find((queue) => queue.name === name)?.highestId ?? "" } = command;
    const last = jobs
      .filter(
        ({ queue, state, id }) => queue === name && state !== "dead" && id > after && id <= until,
      )
      .map(({ id }) => id)
      .toSorted()[this.bounds.jobsPerCommand - 1];
    const counts = this.jobs.empty({ ...command, until: last ?? until }, moment);
    return {
      status: "emptied",
      ...counts,
      next: last === undefined ? undefined : { after: last, until },
    };
  }

  /** Returns the position up to which one command handles dead letters. */
  #endOfPart(queue: string, after: number, until: number, id?: string): number {
    const numbers = this.jobs
      .letters(queue)
      .filter(
        (letter) =>
          letter.number > after && letter.number <= until && letter.id === (id ?? letter.id),
      )
      .map(({ number }) => number);
    const { jobsPerCommand } = this.bounds;
    return numbers.length > jobsPerCommand ? (numbers[jobsPerCommand - 1] ?? until) : until;
  }

  #redrive({ queue, id, after = 0, until }: StoreCommand<"redrive">, moment: Moment): StoreResult {
    const end = until ?? this.jobs.queues.find(({ name }) => name === queue)?.deaths ?? 0;
    const last = this.#endOfPart(queue, after, end, id);
    const parked = until === undefined ? this.jobs.redriveParked(queue, id, moment) : 0;
    const result = this.jobs.redrive(queue, id, moment, { after, until: last });
    return { status: "redriven", ...result, count: parked + result.count, after: last, until: end };
  }

  #deleteDeadLetters(
    { queue, withProgress, after, until }: StoreCommand<"delete-dead-letters">,
    moment: Moment,
  ): StoreResult {
    const { jobs } = this;
    const end = until ?? jobs.queues.find(({ name }) => name === queue)?.deaths ?? 0;
    const last = this.#endOfPart(queue, after, end);
    const found = jobs.letters(queue).filter(({ number }) => number > after && number <= last);
    const deleted = found.filter((letter) => withProgress || !hasStarted(letter));
    for (const letter of deleted) jobs.deleteLetter(letter, moment);
    const kept = found.length - deleted.length;
    return { status: "deleted", count: deleted.length, kept, after: last, until: end };
  }

  #end(worker: WorkerId, end: JobEnd, moment: Moment): EndResult {
    const job = this.jobs.claimed(worker, end.claim);
    const isClaimed = job !== undefined && job.withdrawal === undefined;
    if (end.type === "record")
      return isClaimed ? this.#record(job, end, moment) : { status: "lost" };
    if (end.type === "restarted" && isClaimed)
      this.jobs.restart(job, end, this.bounds.keptSignalIds);
    const hasWrites = end.type === "done" && isClaimed;
    const refusal = hasWrites ? this.#operateForJob(job, end.operations, moment) : undefined;
    if (typeof refusal === "object") return refusal;
    return this.jobs.end(worker, end, refusal, moment);
  }

  #record(job: NaiveJob, end: JobEnd<"record">, moment: Moment): EndResult {
    if (end.after !== headOf(job.journal).recorded) return { status: "lost" };
    const added = end.entries.map((entry) => ({ ...entry, time: moment.time }));
    const {
      recorded,
      retries,
      bytes,
      outcomeBytes = 0,
    } = headOf({
      id: 0,
      entries: [...(job.journal?.entries ?? []), ...added],
    });
    const factor = job.isUndoing ? 2 : 1;
    const isFull =
      recorded - retries > factor * this.bounds.journalEntries ||
      bytes > factor * this.bounds.journalBytes ||
      (!job.isUndoing && outcomeBytes > 3 * this.bounds.journalBytes);
    const reason = isFull ? JOURNAL_IS_FULL : this.#operateForJob(job, end.operations, moment);
    if (typeof reason === "object") return reason;
    if (reason !== undefined) return { status: "refused", reason };
    if (end.isProgress) Object.assign(job, { attempt: 1, sharedLosses: 0 });
    job.trace = end.trace ?? job.trace;
    record(this.jobs, job, end.entries, this.bounds, moment);
    const { id, entries } = this.jobs.append(job, []);
    return {
      status: "ok",
      mark: markOf({ id, length: entries.length }, moment.time, this.#wallTime(moment)),
    };
  }

  #wallTime({ time }: Moment): number | undefined {
    return Number.isNaN(this.origin) ? undefined : Math.max(0, this.origin + time);
  }

  /** Executes the operations of a job or a step, or returns why they are refused. */
  #operateForJob(
    job: NaiveJob,
    operations: readonly TransactionOperation[],
    moment: Moment,
  ): string | EndResult | undefined {
    if (operations.some((each) => this.jobs.addsId(each, job))) return OWN_ID;
    if (this.#givesForeignLease(operations)) return FOREIGN_LEASE;
    const { failedAt, cause } = this.#operateAll(operations, moment);
    if (isViolation(cause) && ["incomplete", "migration", "old-row"].includes(cause.problem))
      return {
        status: "refused",
        reason: violationText(cause),
        mustPark: true,
        isBrief: cause.problem !== "migration",
      };
    if (isViolation(cause)) return violationText(cause);
    const refused = operations[failedAt];
    return refused && cause && refusalOf(refused, cause);
  }

  #transaction(command: TransactionCommand, moment: Moment): TransactionOutcome | Violation {
    const before = command.when.map(({ key }) => this.at(key, moment.index));
    const failedAt = command.when.findIndex(({ expected }, at) => !meets(expected, before[at]));
    const branch = failedAt === -1 ? "then" : "else";
    for (const { key } of branch === "then" ? command.when : []) {
      const name = this.#awaitedBy(key);
      const puts = command.then.filter((each) => each.type === "put");
      if (name && puts.some((each) => each.key === key && each.migration === undefined))
        return { status: "violation", problem: "old-row", key, name, fields: [] };
    }
    const { results, failedAt: refusedAt, cause } = this.#operateAll(command[branch], moment);
    if (isViolation(cause)) return cause;
    if (cause !== undefined) return { status: "aborted", branch, failedAt: refusedAt, cause };
    if (branch === "then") return { status: "committed", results };
    return { status: "conflict", failedAt, current: before[failedAt], results };
  }

  #effects(command: StoreCommand<"effects">, moment: Moment): CallResult | EndResult | Violation {
    const { reads, entries = [], operations, outcome } = command.parts[0] as Effects;
    const { job, release } = command;
    if (release !== this.releases.at(-1)?.release.id) return { status: "again" };
    for (const read of entries) {
      const index = this.indexes.all.find(({ id }) => read.key.startsWith(id));
      if (index?.state !== "ready" || index.awaitsMigration) return { status: "again" };
      if (index.kind === "count" && this.#isBehind(`${index.module}/${index.table}/`))
        return { status: "again" };
      const found = this.indexes.scan(index).get(read.key);
      if (!deepEqual(read, readOf(read.key, found))) return { status: "again" };
    }
    for (const read of reads) {
      const found = this.at(read.key, moment.index);
      const isCurrent =
        read.index === undefined
          ? deepEqual(read, readOf(read.key, found?.value)) &&
            deepEqual(
              this.migrationsAt(read.key, found?.modifiedIndex ?? Infinity),
              this.migrationsAt(read.key, Infinity),
            )
          : read.index === found?.modifiedIndex;
      if (!isCurrent) return { status: "again" };
    }
    if (job?.end.type === "must-park")
      return { status: "refused", reason: job.end.reason, mustPark: true, isBrief: false };
    if (job?.end.type === "refused") return { status: "refused", reason: job.end.reason };
    if (job?.end.type === "done" || job?.end.type === "record")
      return this.#end(job, { ...job.end, operations }, moment);
    if (job?.end.type === "failed") {
      const { status } = this.#end(job, job.end, moment);
      return status === "ok" ? { status: "refused", reason: job.end.reason } : { status: "lost" };
    }
    const { failedAt, cause } = this.#operateAll(operations, moment);
    if (isViolation(cause)) return cause;
    const refused = operations[failedAt];
    if (refused === undefined || cause === undefined) return { status: "ended", outcome };
    const reason = refusalOf(refused, cause).replace("tx.", "");
    return { status: "aborted", cause: cause.status, reason };
  }

  /** Executes operations, unless one of them fails. Tries them on a copy first, because this model cannot undo them. */
  #operateAll(
    operations: readonly TransactionOperation[],
    moment: Moment,
  ): {
    readonly results: readonly OperationResult[];
    readonly failedAt: number;
    /** The result of the operation that has failed, or the refusal of an index, if any. */
    readonly cause: OperationResult | Violation | undefined;
  } {
    if (operations.length === 0) return { results: [], failedAt: -1, cause: undefined };
    const copy = this.clone();
    // The indexes only see the end of a list.
    if (operations.length > 1) copy.indexes.all = [];
    const writes = new Map<string, StoredValue | undefined>();
    let length = 0;
    for (const [failedAt, operation] of operations.entries()) {
      const tried = copy.#operate(operation, moment);
      if (isViolation(tried)) return { results: [], failedAt, cause: tried };
      if (isWrite(operation)) writes.set(operation.key, copy.at(operation.key, Infinity)?.value);
      length += lengthOf(tried.previous?.value ?? "");
      if (!SUCCESSES.has(tried.status)) return { results: [], failedAt, cause: tried };
      if (length > MAX_ANSWER_LENGTH) return { results: [], failedAt, cause: TOO_LARGE };
    }
    const violation = this.#violationBy(writes);
    if (violation !== undefined) return { results: [], failedAt: -1, cause: violation };
    const { all } = this.indexes;
    Object.assign(this.indexes, { all: [], paused: all });
    const results = operations.map((each) => this.#operate(each, moment) as OperationResult);
    Object.assign(this.indexes, { all, paused: [] });
    return { results, failedAt: -1, cause: undefined };
  }

  #operate(operation: TransactionOperation, moment: Moment): OperationResult | Violation {
    if (operation.type === "send")
      return {
        status: this.jobs.send(
          operation,
          this.bounds.unreadSignals,
          moment,
          this.#wallTime(moment),
        ),
        previous: undefined,
      };
    if (operation.type === "enqueue" || operation.type === "publish")
      return this.jobs.operate(operation, moment);
    if (isOnKey(operation)) return this.#operateOnKey(operation, moment);
    throw notModelled(operation, "#operate");
  }

  #operateOnKey(operation: KeyOperation, { index, time }: Moment): KeyOperationResult | Violation {
    const { key } = operation;
    const name = this.migrationsAt(key, index).at(-1) ?? "";
    const before = this.#rowAt(key, index);
    const problem = problemWith(name, operation, before, this.#awaitedBy(key) !== undefined);
    if (problem) return { status: "violation", problem, key, name, fields: [] };
    const former = this.ends.get(key);
    const { status, value } = outcomeOf(operation, before);
    if (status !== "ok" && operation.type === "increment") this.refusedIncrements.push(key);
    if (status !== "ok") return { status, previous: before };
    if (operation.type === "get") return { status, previous: before, ...this.#restOf(key, time) };
    if (operation.type === "expire") {
      if (before !== undefined) this.#endAfter(key, former, time, operation.ttlMs);
      return { ...OK, ...this.#restOf(key, time) };
    }
    const violation = this.#violationBy(new Map([[key, value]]));
    if (violation !== undefined) return violation;
    const lease = "lease" in operation ? operation.lease?.id : undefined;
    if (lease !== undefined && !this.#hasLease(lease)) return LOST;
    if (lease !== undefined && leaseIn(former) !== lease && this.#isFull(lease)) return OVERLOADED;
    this.#write(key, { index, value });
    const keeps = ["append", "increment"].includes(operation.type);
    const isKept =
      before !== undefined &&
      value !== undefined &&
      (keeps || ("keepTtl" in operation && operation.keepTtl === true));
    // A lease releases its keys in the order in which they have come to it.
    if (!isKept && (lease === undefined || leaseIn(former) !== lease)) this.ends.delete(key);
    if (!isKept && "ttlMs" in operation && operation.ttlMs !== undefined)
      this.#endAfter(key, former, time, operation.ttlMs);
    if (lease !== undefined) this.ends.set(key, { lease, group: this.indexes.groupOf(key) });
    if (operation.type === "increment")
      return { status, previous: before, ...this.#restOf(key, time) };
    const wantsPrevious = "previous" in operation && operation.previous === true;
    return wantsPrevious ? { status, previous: before } : OK;
  }

  #violationBy(writes: Writes): Violation | undefined {
    return this.indexes.violationBy(writes, (key) => this.#awaitedBy(key) !== undefined);
  }

  /** Returns the last migration of a row's table if the row is old, and the pass has yet to reach it. */
  #awaitedBy(key: string): string | undefined {
    const name = this.migrationsAt(key, Infinity).at(-1);
    const row = name && this.#rowAt(key, Infinity);
    if (!row || row.migration === name) return undefined;
    const { next } = this.passes[`${key.split("/", 2).join("/")}/${name}`] ?? { next: key };
    return next !== undefined && key >= next ? name : undefined;
  }

  #rowAt(key: string, index: LogIndex): VersionedValue | undefined {
    const found = this.at(key, index);
    const migration = found && this.migrationsAt(key, found.modifiedIndex).at(-1);
    return found && migration ? { ...found, migration } : found;
  }

  #endAfter(key: string, former: End | undefined, now: number, ttlMs: number): void {
    this.changed.push(key);
    const last = { time: now + ttlMs, wallTime: this.origin + now + ttlMs };
    const staysListed =
      former !== undefined &&
      "listed" in former &&
      former.listed.time + 1 >= now + ttlMs / 4 &&
      former.listed.time <= last.time &&
      (Number.isNaN(last.wallTime) || former.listed.wallTime <= last.wallTime);
    const listing = staysListed ? former : { listed: last, group: this.indexes.groupOf(key) };
    this.ends.set(key, { ...listing, ...last });
  }

  #restOf(key: string, time: number): Lifetime {
    const end = this.ends.get(key);
    if (end === undefined || "lease" in end) return {};
    const rests = [end.time - time, end.wallTime - this.origin - time];
    return { expiresInMs: Math.max(1, Math.min(...rests.filter((rest) => !Number.isNaN(rest)))) };
  }

  /** Returns whether a key still exists although its lifetime or its lease is over. */
  isOverdue(key: string, time: number): boolean {
    const end = this.ends.get(key);
    if (end === undefined) return false;
    if ("lease" in end) return !this.locks.isAlive(end.lease, time);
    return time > end.time || this.origin + time > end.wallTime;
  }

  expire(key: string, { index }: Moment): void {
    this.#write(key, { index, value: undefined, hasEnded: true });
    this.ends.delete(key);
  }

  relist(key: string): void {
    const end = this.ends.get(key);
    const listing = end && "time" in end && { listed: { time: end.time, wallTime: end.wallTime } };
    if (end !== undefined)
      this.ends.set(key, { ...end, ...listing, group: this.indexes.groupOf(key) });
  }

  #isBehind(group: string): boolean {
    const hasLeases = [...this.ends.values()].some((end) => end.group === group && "lease" in end);
    const chores = [`keys/${group}`, ...(hasLeases ? ["leases", "lease-keys"] : [])];
    return chores.some((chore) => this.jobs.budget.isBehind(chore));
  }

  #isFull(id: LogIndex): boolean {
    const all = [...this.ends.values(), ...this.locks.requests, ...this.jobs.workers];
    const own = all.filter((each) => "lease" in each && each.lease === id);
    return own.length >= this.bounds.leaseReferences;
  }

  #hasLease(id: LogIndex): boolean {
    return this.locks.leases.some((lease) => lease.id === id);
  }

  #rowsOf(prefix: string): ReadonlyMap<string, StoredValue> {
    const keys = this.keys.filter((key) => key.startsWith(prefix)).toSorted();
    return new Map(
      keys.flatMap((key) => {
        const found = this.at(key, Infinity);
        return found === undefined ? [] : [[key, found.value] as const];
      }),
    );
  }

  #write(key: string, version: Version): void {
    this.changed.push(key);
    const versions = this.#versions.get(key);
    if (versions === undefined) this.#versions.set(key, [version]);
    else versions.push(version);
  }
}

/** Returns whether a client has received the data of a stored value. */
export function isDataOf(stored: StoredValue | undefined, data: unknown): boolean {
  return typeof stored === "object" ? deepEqual(fromStored(stored), data) : stored === data;
}

/** Returns why an operation may not run in a table with this last migration. */
function problemWith(
  name: string,
  operation: KeyOperation,
  row: VersionedValue | undefined,
  awaitsPass: boolean,
) {
  if (operation.type === "increment" || operation.type === "append")
    return row && (row.migration ?? "") !== name ? "old-row" : undefined;
  if (operation.type !== "put" && operation.type !== "compare-and-set") return undefined;
  if (operation.value === undefined || operation.migration === name) return undefined;
  if (operation.migration !== undefined) return "migration";
  return operation.type === "compare-and-set" && awaitsPass ? "old-row" : undefined;
}

function leaseIn(end: End | undefined): LogIndex | undefined {
  return end && "lease" in end ? end.lease : undefined;
}

function isOnKey(operation: TransactionOperation): operation is KeyOperation {
  return "key" in operation;
}

function isWrite(operation: TransactionOperation): operation is KeyOperation {
  return ["put", "delete", "append", "increment", "compare-and-set"].includes(operation.type);
}

/** Returns the status of an operation and the new value of its key. */
function outcomeOf(
  operation: KeyOperation,
  before: VersionedValue | undefined,
): Pick<KeyOperationResult, "status"> & Pick<Version, "value"> {
  switch (operation.type) {
    case "get":
    case "expire":
      return { status: "ok", value: before?.value };
    case "put":
      return { status: "ok", value: operation.value };
    case "delete":
      return { status: "ok", value: undefined };
    case "compare-and-set":
      return meets(operation.expected, before)
        ? { status: "ok", value: operation.value }
        : { status: "mismatch", value: undefined };
    case "append": {
      const value = before === undefined ? operation.value : joined(before.value, operation.value);
      if (value === undefined) return { status: "wrong-type", value };
      if (lengthOf(value) > MAX_VALUE_LENGTH) return { status: "too-large", value: undefined };
      return { status: "ok", value };
    }
    case "increment": {
      const from = before === undefined ? 0 : before.value;
      if (typeof from !== "number" || !Number.isSafeInteger(from))
        return { status: "wrong-type", value: undefined };
      const value = from + operation.by;
      return Number.isSafeInteger(value)
        ? { status: "ok", value }
        : { status: "too-large", value: undefined };
    }
    default:
      throw notModelled(operation, "outcomeOf");
  }
}

/** The error for a new command. The build passes without a model of the command, and `store-model.test.ts` fails with this text. */
function notModelled({ type }: { readonly type: string }, place: string): Error {
  return new Error(
    `the simulator has no model of the command "${type}": add a case to ${place} in sim/simulator/store/model/store-model.ts`,
  );
}

/** Returns `undefined` if the values have different types or are numbers. */
function joined(left: StoredValue, right: string | Uint8Array): string | Uint8Array | undefined {
  if (typeof left === "string" && typeof right === "string") return left + right;
  if (left instanceof Uint8Array && right instanceof Uint8Array)
    return Buffer.concat([left, right]);
  return undefined;
}

function meets(expected: Expectation, before: VersionedValue | undefined): boolean {
  switch (expected.type) {
    case "absent":
      return before === undefined;
    case "value":
      return deepEqual(before?.value, expected.value);
    case "index":
      return before?.modifiedIndex === expected.modifiedIndex;
  }
}
