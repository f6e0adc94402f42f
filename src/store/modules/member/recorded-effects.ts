/** One run of a command. It changes nothing: it records what the command reads, and what it would write. */

import type { LogIndex } from "../../../core/types.ts";
import { rejection } from "../../../raft/errors.ts";
import { roughSizeOf } from "../../../raft/codec/msgpack.ts";
import { anything, checkOptions, spreadable } from "../../../raft/util/check-options.ts";
import { isPromise } from "../../../raft/util/promises.ts";
import type { StoreCommand } from "../../protocol/commands.ts";
import { equalTo, type IndexTarget } from "../protocol/indexes.ts";
import type { JobOperation } from "../../jobs/protocol/job-operations.ts";
import { notYetError, parksJobs, readOf } from "../protocol/module-calls.ts";
import type { CallOutcome, Effects, NotYet, Read } from "../protocol/module-calls.ts";
import { keyIn, tablesIn } from "../protocol/define-module.ts";
import type { CommandJobs, CommandTable, Module } from "../protocol/define-module.ts";
import {
  enqueueOperation,
  jobOperation,
  messageRules,
  sendOperation,
} from "../../jobs/protocol/job-arguments.ts";
import { isStoredText, lengthOf, type StoredValue } from "../../protocol/values.ts";
import { MAX_TRANSACTION_ITEMS, operationRule } from "../../keys/protocol/transactions.ts";
import type { TransactionOperation } from "../../keys/protocol/transactions.ts";
import { movesOf, planOf, readyIn } from "../state/indexes.ts";
import type { Index, Indexes, Move } from "../state/indexes.ts";
import { rowOf } from "./index-reads.ts";
import { FetchedRows } from "../protocol/fetched-rows.ts";
import { Allowance } from "./memory-limit.ts";
import { bugIn, invoke, returned, thrown } from "./outcomes.ts";
import { expiryIn } from "../../keys/protocol/keys.ts";
import { MAX_REASON_LENGTH } from "../../jobs/protocol/jobs.ts";
import { lastMigrationOf, lastPassed, readRow, rowToStore } from "../protocol/rows.ts";
import type { RowType } from "../protocol/rows.ts";
import type { Releases } from "../../releases/state/releases.ts";

/** Maximum size of a command's reads, writes and jobs. It keeps the log entry, including the result, below a member's limit of 8 MiB. */
const MAX_BYTES = 4 * 2 ** 20;

/** A value above this length counts against the allowance on every read, not only on the first. Strings count only once. */
const LARGE_LENGTH = 256 * 1024;

/** Maximum length of the rows that a run parses to guess their entries. A guess must not use up the time of the command. */
const MAX_GUESSED_LENGTH = 256 * 1024;

/** A value as a run sees it. A write in flight has no `modifiedIndex`, and no `value` if it is a deletion. */
interface Seen {
  readonly value: StoredValue | undefined;
  readonly modifiedIndex?: LogIndex;
}

/** The state as a run sees it. */
export interface RunState {
  readonly indexes: Pick<Indexes, "all" | "of">;
  readonly releases: Pick<Releases, "begunFor">;
  /** Returns a row, or the entry of an index. */
  get(key: string): Seen | undefined;
  /** Throws if the time is over. */
  checkTime(): void;
}

export class Run {
  /**
   * The last value that the command has written to each key, or `undefined` for a deletion. After the run, the map also has the expected
   * changes of index entries, so that later runs can see them.
   */
  readonly writes = new Map<string, StoredValue | undefined>();
  /** The line to log if the command threw an error that is probably a bug. See `bugIn`. */
  bug: string | undefined;
  readonly #call: StoreCommand<"call" | "finish-call">;
  readonly #label: string;
  readonly #state: RunState;
  #found: Map<string, StoredValue | undefined> | undefined;
  /** The rows that have yet to pass a migration, each with the last one that it has passed. */
  #old: Map<string, string> | undefined;
  readonly #reads: Read[] = [];
  /** The entries of indexes that the command has read. */
  #entries: Map<string, Seen & { readonly read: Read }> | undefined;
  /** The moves of written rows in unique indexes and counts, as far as they were needed. */
  #moves: Map<string, readonly Move[]> | undefined;
  readonly #allowance: Allowance;
  readonly #fetched = new FetchedRows();
  /** The operations by their key, and jobs by their number. */
  readonly #operations = new Map<string | number, TransactionOperation>();
  /** The writes of the job that this command finishes, if any. */
  readonly #ofJob: readonly TransactionOperation[];
  #jobs = 0;
  #bytes = 0;
  #outcome: CallOutcome | undefined;
  #mustPark = false;

  constructor(call: StoreCommand<"call" | "finish-call">, state: RunState) {
    this.#call = call;
    this.#label = `${call.module}.${call.name}`;
    this.#state = state;
    this.#allowance = new Allowance(this.#label);
    this.#ofJob = call.type === "call" ? [] : call.end.operations;
    for (const operation of this.#ofJob) this.#bytes += bytesOf(operation);
  }

  /** Approximate size of the effects in bytes, without the short values that the command has read. The run must have ended. */
  get size(): number {
    const outcome = this.#outcome;
    return this.#bytes + roughSizeOf(outcome?.type === "returned" ? outcome.value : outcome);
  }

  /** Returns whether the command has read an entry of an index that `matches`. */
  readsEntry(matches: (entry: string) => boolean): boolean {
    return this.#entries !== undefined && [...this.#entries.keys()].some(matches);
  }

  /** Returns the effects for the log, and the job that ends with them. The run must have ended. */
  effects(): Effects & Pick<StoreCommand<"effects">, "job"> {
    const outcome = this.#outcome ?? thrown("the command has not ended");
    if (outcome.type === "not-yet") return { reads: [], operations: [], outcome };
    const operations = [...this.#operations.values()];
    const entries = this.#entries && [...this.#entries.values()].map(({ read }) => read);
    const effects = { reads: this.#reads, entries, operations, outcome };
    if (this.#call.type === "call") return effects;
    const { lease, request, end } = this.#call;
    const withEnd = (last: NonNullable<StoreCommand<"effects">["job"]>["end"]) =>
      ({ ...effects, outcome: { type: "returned" }, job: { lease, request, end: last } }) as const;
    if (outcome.type === "returned")
      return {
        ...withEnd({ ...end, operations: [] }),
        operations: [...operations, ...this.#ofJob],
      };
    const text = `${this.#label} has failed: ${outcome.message}`;
    const reason = text.slice(0, MAX_REASON_LENGTH).toWellFormed();
    if (this.#mustPark) return withEnd({ type: "must-park", reason });
    if (end.type === "record") return withEnd({ type: "refused", reason });
    return withEnd({ type: "failed", claim: end.claim, reason });
  }

  /** Runs the command. Never throws. */
  execute(module: Module): void {
    try {
      const result = invoke(module.commands, this.#call, this.#contextOf(module), this.#allowance);
      if (isPromise(result)) {
        // Ignores the promise's rejection: after its first `await`, the function throws as soon as it uses a table.
        result.then(undefined, () => undefined);
        const text = `${this.#label} has returned a promise, but a command must be synchronous`;
        throw rejection("RAFT_COMMAND_FAILED", `${text}: do the waiting in its caller or in a job`);
      }
      if (this.#outcome === undefined) this.#fetched.throwIfChanged(this.#label);
      this.#outcome ??= returned(this.#label, result);
      if (this.#state.indexes.all.length > 0) this.#guessEntries();
    } catch (error) {
      // The command may have caught the error of `postpone`.
      if (this.#outcome?.type !== "not-yet") this.fail(error);
      this.bug = bugIn(this.#label, error);
    }
    this.#found = undefined;
    this.#fetched.clear();
  }

  /** Ends the run with an error. Its reads remain, because the error may depend on them. */
  fail(error: unknown): void {
    this.#mustPark = parksJobs(error);
    this.#outcome = thrown(error);
    this.writes.clear();
    this.#operations.clear();
  }

  /** Ends the run without any effect, so that its client repeats the call. A job stays with its worker. Returns its argument. */
  postpone(outcome: NotYet): NotYet {
    this.writes.clear();
    return (this.#outcome = outcome);
  }

  #contextOf(module: Module): object {
    const ids = { next: () => `${this.#call.id}-${this.#jobs}` };
    const jobs: CommandJobs = {
      enqueue: (queue, data, options = {}) => {
        this.#checkIsRunning();
        return this.#addJob(enqueueOperation(queue, data, options, ids));
      },
      publish: (topic, data, options = {}) => {
        this.#checkIsRunning();
        checkOptions(options, messageRules);
        return this.#addJob(
          jobOperation({ ...spreadable(options, messageRules), type: "publish", topic, data }, ids),
        );
      },
      send: (...given) => {
        this.#checkIsRunning();
        this.#addJob(sendOperation(...given));
      },
    };
    const context = jobs as CommandJobs & Record<string, unknown>;
    for (const table of tablesIn(module)) {
      const methods = (context[table.name] = this.#tableOf(table));
      for (const index of table.indexes) {
        const get = (...values: unknown[]) => this.#lookUp(table, index, values);
        if (index.kind !== "index") Reflect.set(methods, index.name, { get });
      }
    }
    return context;
  }

  #tableOf(table: RowType): CommandTable<unknown> {
    const keyOf = (key: string): string => {
      this.#checkIsRunning();
      return keyIn(table.prefix, key);
    };
    return {
      get: (key) => {
        const found = this.#readToCopy(keyOf(key));
        return found === undefined ? undefined : this.#rowFrom(table, key, found);
      },
      has: (key) => this.#read(keyOf(key)) !== undefined,
      set: (given, data, options) => {
        const key = keyOf(given);
        if (options !== undefined) checkOptions(options, { ttlMs: anything, keepTtl: anything });
        const value = rowToStore(table, key, data);
        const put = { type: "put", key, value } as const;
        // `keyOf` and `rowToStore` have checked all but the options.
        this.#add(key, options === undefined ? put : checked({ ...put, ...expiryIn(options) }));
        this.writes.set(key, value);
        this.#fetched.onSet(key);
        this.#moves?.delete(key);
      },
      delete: (given) => {
        const key = keyOf(given);
        this.#add(key, { type: "delete", key });
        this.writes.set(key, undefined);
        this.#fetched.onDeleted(key);
        this.#moves?.delete(key);
      },
    };
  }

  #rowFrom(table: RowType, key: string, value: StoredValue): unknown {
    const old = this.#old?.get(table.prefix + key);
    const isMigrated = old === undefined || this.writes.has(table.prefix + key);
    const row = readRow(table, key, value, isMigrated ? lastMigrationOf(table) : old);
    this.#fetched.add(table.prefix + key, row);
    return row;
  }

  #checkIsRunning(): void {
    if (this.#outcome !== undefined)
      throw rejection("RAFT_COMMAND_FAILED", `${this.#label} has already returned`);
    this.#state.checkTime();
  }

  /** Implements `get` of a unique index or a count. */
  #lookUp(table: RowType, target: IndexTarget, values: readonly unknown[]): unknown {
    this.#checkIsRunning();
    const equal = equalTo(target, values);
    const index = readyIn(this.#state.indexes.all, target);
    if ("reason" in index) throw notYetError(this.postpone(index));
    const entry = index.id + equal;
    let found = this.#readEntry(entry);
    const written = [...this.writes.keys()].filter((key) => key.startsWith(index.prefix));
    // The effect of a write on a count depends on the former row.
    if (index.kind === "count") for (const key of written) this.#readFormer(key);
    const moves = written
      .flatMap((key) => this.#movesOf(key))
      .filter((move) => move.index === index);
    if (index.kind === "count")
      return moves.reduce(
        (sum, { from, to }) => sum + Number(to === entry) - Number(from === entry),
        Number(found ?? 0),
      );
    if (moves.some(({ row }) => row === found)) found = undefined;
    const row = rowOf(index, found ?? moves.find(({ to }) => to === entry)?.row, (key) => ({
      value: this.#readToCopy(key),
    }));
    return row && { key: row.key, value: this.#rowFrom(table, row.key, row.value) };
  }

  /**
   * Adds the changes of entries to `writes`. If an index will refuse the writes, clears them instead, so that later runs need not run again.
   * Both are guesses: only `apply` decides.
   */
  #guessEntries(): void {
    const moves: Move[] = [];
    let length = 0;
    for (const [key, value] of this.writes) {
      if (!this.#state.indexes.of(key).some(isReadByCommands)) continue;
      length += lengthOf(value ?? "") + lengthOf(this.#state.get(key)?.value ?? "");
      if (length > MAX_GUESSED_LENGTH) return;
      moves.push(...this.#movesOf(key));
    }
    const { changes, violation } = planOf(moves, (entry) => this.#state.get(entry)?.value);
    if (violation !== undefined) this.writes.clear();
    else for (const [entry, value] of changes) this.writes.set(entry, value);
  }

  #movesOf(key: string): readonly Move[] {
    const known = this.#moves?.get(key);
    if (known !== undefined) return known;
    const indexes = this.#state.indexes.of(key).filter(isReadByCommands);
    if (indexes.length === 0) return [];
    this.#state.checkTime();
    const moves = movesOf(indexes, key, this.#state.get(key)?.value, this.writes.get(key));
    (this.#moves ??= new Map()).set(key, moves);
    return moves;
  }

  #readEntry(entry: string): StoredValue | undefined {
    const known = this.#entries?.get(entry);
    if (known !== undefined) return known.value;
    this.#reserve(1, Buffer.byteLength(entry));
    const value = this.#state.get(entry)?.value;
    (this.#entries ??= new Map()).set(entry, { value, read: readOf(entry, value) });
    return value;
  }

  #readToCopy(key: string): StoredValue | undefined {
    const isKnown = this.#found?.has(key) === true || this.writes.has(key);
    const found = this.#read(key);
    // Each read of a large value makes a new copy, so it counts against the allowance again.
    if (isKnown && typeof found === "object" && lengthOf(found) > LARGE_LENGTH)
      this.#allowance.take(found);
    return found;
  }

  #read(key: string): StoredValue | undefined {
    return this.writes.has(key) ? this.writes.get(key) : this.#readFormer(key);
  }

  /** Reads the value that a key had before the command. */
  #readFormer(key: string): StoredValue | undefined {
    if (this.#found?.has(key) === true) return this.#found.get(key);
    this.#reserve(1, Buffer.byteLength(key));
    const seen = this.#state.get(key);
    const found = seen?.value;
    this.#allowance.take(found);
    // A write in flight counts as migrated.
    const [begun, index] = [this.#state.releases.begunFor(key), seen?.modifiedIndex ?? Infinity];
    const passed = lastPassed(begun, index);
    const isOld = passed !== begun?.at(-1)?.name;
    if (isOld) (this.#old ??= new Map()).set(key, passed ?? "");
    this.#reads.push(isOld ? { key, index } : readOf(key, found, seen?.modifiedIndex));
    (this.#found ??= new Map()).set(key, found);
    return found;
  }

  #add(id: string | number, given: TransactionOperation): void {
    const replaced = this.#operations.get(id);
    const operation = replaced === undefined ? given : joined(replaced, given);
    if (replaced === undefined) this.#reserve(1, bytesOf(operation));
    else this.#reserve(0, bytesOf(operation) - bytesOf(replaced));
    this.#operations.set(id, operation);
  }

  #addJob<Operation extends JobOperation>(operation: Operation): Operation["id"] {
    const { trace } = this.#call;
    this.#add(this.#jobs, checked(trace === undefined ? operation : { ...operation, trace }));
    this.#jobs += 1;
    return operation.id;
  }

  #reserve(items: number, bytes: number): void {
    const reads = this.#reads.length + (this.#entries?.size ?? 0);
    const total = reads + this.#operations.size + this.#ofJob.length + items;
    if (total > MAX_TRANSACTION_ITEMS || this.#bytes + bytes > MAX_BYTES) {
      const text = `${this.#label} must have at most ${MAX_TRANSACTION_ITEMS} reads, writes and jobs`;
      throw rejection("RAFT_TOO_LARGE", `${text}, with ${MAX_BYTES} bytes together`);
    }
    this.#bytes += bytes;
  }
}

/** Returns the operation. Throws `RAFT_INVALID_COMMAND` if it is invalid. */
function checked(operation: TransactionOperation): TransactionOperation {
  const [problem] = operationRule("the operation", operation);
  if (problem !== undefined) throw rejection("RAFT_INVALID_COMMAND", problem);
  return operation;
}

function isReadByCommands({ kind }: Index): boolean {
  return kind !== "index";
}

/** Returns one write that has the effect of two writes of a key. */
function joined(first: TransactionOperation, second: TransactionOperation): TransactionOperation {
  if (second.type !== "put" || second.keepTtl !== true) return second;
  return first.type === "put"
    ? { ...first, value: second.value }
    : { ...second, keepTtl: undefined };
}

function bytesOf(operation: TransactionOperation): number {
  let bytes = 0;
  for (const name in operation) {
    const field = operation[name as keyof typeof operation] as unknown;
    const content = isStoredText(field) ? field.json : field;
    const isLong = typeof content === "string" || content instanceof Uint8Array;
    // All other fields are a few numbers.
    if (content !== undefined) bytes += isLong ? Buffer.byteLength(content) : 8;
  }
  return bytes;
}
