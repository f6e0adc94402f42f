/**
 * The client sessions of a state machine, in the order of their last use. A map finds a session, and a queue keeps the
 * order. So it takes constant time to use a session, and to find the one that has not been used for the longest time. The
 * sessions are replicated state: they depend only on the log.
 *
 * All sessions are in memory, but not their results, of which there can be millions. `save` encodes the sessions that were used since
 * the last call into an ordered table. When one of them is used again, its results are read from there.
 */

import { ByteReader, ByteWriter } from "../codec/bytes.ts";
import {
  arrayFrom,
  decode,
  detached,
  encode,
  malformed,
  naturalFrom,
  roughSizeOf,
} from "../codec/msgpack.ts";
import type { LogIndex } from "../../core/types.ts";
import { RaftError } from "../errors.ts";
import type { StateTable, Tables, ValueCodec } from "../interfaces/tables.ts";
import { limitsFrom, numbersOf } from "../codec/sessions.ts";
import type { AppliedResult, Refused, SessionLimits } from "../codec/sessions.ts";
import { atLimit, type Bounds } from "../util/bounds.ts";
import { LinkedQueue, type Queued } from "../util/linked-queue.ts";
import { Ring } from "../util/ring.ts";
import { LargeResults, MAX_SMALL_BYTES } from "./large-results.ts";

/** Maximum span of the sequence numbers whose results are kept for a session. */
export const MAX_WINDOW: number = 2 ** 20;

/** Each unsaved session counts as this many sequence numbers toward `Bounds.unsavedNumbers`. This limits the time that saving takes. */
const NUMBERS_PER_SESSION = 16;

/** Stands for a result that the state machine has not returned yet, or that is stored in `LargeResults`. */
const NOT_HERE: unique symbol = Symbol("not here");

/** Stands for the result of a command that had no effect. The next copy is executed. */
const VOID: unique symbol = Symbol("void");

const FORGOTTEN: Refused = Object.freeze({ type: "refused", reason: "result-forgotten" });

/** The record of a command that was executed in a session. */
export interface CachedResult<Result> {
  readonly type: "applied";
  /** Log index at which the command was executed. */
  readonly index: LogIndex;
  result: Result | typeof NOT_HERE | typeof VOID;
  /** The name of a large result in `LargeResults`. */
  start?: number;
}

/** Results by sequence number, from the lowest outstanding one. There can be gaps, because pipelined commands can overtake each other. */
type Results<Result> = Ring<CachedResult<Result>>;

/** A session. As instances of a class, all sessions have the same hidden class in V8. */
export class Session<Result> implements Queued<Session<Result>> {
  readonly id: LogIndex;
  /** The random key with which the client has opened the session. */
  readonly key: bigint;
  /** Cluster time of its last command, in milliseconds. */
  lastActive: number;
  /** Log index of its last command. */
  lastIndex: LogIndex;
  /** `undefined` if the session was not used since it was saved. */
  results: Results<Result> | undefined = undefined;
  /** Position in the `LinkedQueue`. Only the queue changes these three properties. */
  isQueued = false;
  ahead: Session<Result> | undefined = undefined;
  behind: Session<Result> | undefined = undefined;

  constructor({ id, key, lastActive, lastIndex }: SessionUse) {
    this.id = id;
    this.key = key;
    this.lastActive = lastActive;
    this.lastIndex = lastIndex;
  }
}

type SessionUse = Pick<Session<unknown>, "id" | "key" | "lastActive" | "lastIndex">;

/** Log index of a command and its cluster time in milliseconds. */
interface Moment {
  readonly index: LogIndex;
  readonly time: number;
}

/** An encoded session, a large result, or the total size of all large results together with the limits. */
export type SavedItem<Result> =
  | { readonly type: "session"; readonly use: SessionUse; readonly bytes: Uint8Array }
  | { readonly type: "large"; readonly start: number; readonly result: Result }
  | { readonly type: "total"; readonly bytes: number; readonly limits: SessionLimits | undefined };

/** Returns the table in which `SessionTable` saves its content. */
export function savedSessionsIn<Result>(
  tables: Pick<Tables, "table">,
): StateTable<SavedItem<Result>> {
  return tables.table("sessions", savedItemCodec<Result>());
}

export class SessionTable<Result> {
  /** The last limits in the log. */
  limits: SessionLimits | undefined;
  readonly #saved: StateTable<SavedItem<Result>>;
  readonly #sessions = new Map<LogIndex, Session<Result>>();
  readonly #large: LargeResults<Result>;
  /**
   * Forgotten records whose results are large or not known yet. Those results are deleted only at the end of the batch, because duplicate
   * commands earlier in the batch still need them.
   */
  #forgotten: CachedResult<Result>[] = [];
  readonly #onForget = (record: CachedResult<Result>): void => {
    if (!hasResult(record)) this.#forgotten.push(record);
  };
  /** Count of the sequence numbers that the unsaved results span. */
  #unsavedNumbers = 0;
  readonly #bounds: Bounds;
  /** All sessions, the least recently used first. */
  readonly #byUse = new LinkedQueue<Session<Result>>();

  constructor(saved: StateTable<SavedItem<Result>>, bounds: Bounds, largeBytes: number = 0) {
    this.#bounds = bounds;
    this.#saved = saved;
    this.#large = new LargeResults(largeBytes, bounds.keptResultBytes, (start) =>
      saved.delete(`large/${start}`),
    );
  }

  /** Reads the sessions that were saved. */
  static async load<Result>(
    saved: StateTable<SavedItem<Result>>,
    bounds: Bounds,
  ): Promise<SessionTable<Result>> {
    const total = saved.get("total");
    const table = new SessionTable(saved, bounds, total?.type === "total" ? total.bytes : 0);
    if (total?.type === "total") table.limits = total.limits;
    const sessions: Session<Result>[] = [];
    for await (const [, item] of saved.range()) {
      if (item.type === "large") table.#large.restore(item.start, item.result);
      if (item.type === "session") sessions.push(new Session(item.use));
    }
    for (const session of sessions.toSorted((left, right) => left.lastIndex - right.lastIndex)) {
      table.#sessions.set(session.id, session);
      table.#byUse.add(session);
    }
    return table;
  }

  /** Whether the batch must end, so that the results in memory can be saved. */
  get isFull(): boolean {
    return atLimit("unsavedNumbers", this.#unsavedNumbers > this.#bounds.unsavedNumbers);
  }

  get size(): number {
    return this.#sessions.size;
  }

  get(id: LogIndex): Session<Result> | undefined {
    return this.#sessions.get(id);
  }

  resultsOf(session: Session<Result>): Results<Result> {
    if (session.results !== undefined) return session.results;
    const item = this.#saved.get(keyOf(session));
    if (item?.type === "session") return resultsFrom(arrayFrom(decode(item.bytes)));
    throw new RaftError("RAFT_CORRUPT", `the state has lost the session ${session.id}`);
  }

  /** Adds a session. Its id is the log index of the command that opens it. */
  add(key: bigint, { index, time }: Moment): void {
    const session = new Session<Result>({ id: index, key, lastActive: time, lastIndex: index });
    this.#keep(session, new Ring(1));
    this.#sessions.set(index, session);
    this.#byUse.add(session);
  }

  /**
   * Makes a session the most recently used one, and returns its results. Forgets the results below `lowest`, because the client no longer
   * waits for them.
   */
  touch(session: Session<Result>, { index, time }: Moment, lowest: number): Results<Result> {
    const results = session.results ?? this.#keep(session, this.resultsOf(session));
    if (this.#byUse.last !== session) {
      this.#byUse.delete(session);
      this.#byUse.add(session);
    }
    session.lastActive = time;
    session.lastIndex = index;
    results.forgetBelow(lowest, this.#onForget);
    return results;
  }

  /** Adds the record of a command that the state machine has not executed yet. */
  begin(results: Results<Result>, sequence: number, index: LogIndex): CachedResult<Result> {
    const record = newRecord<Result>(index);
    this.#unsavedNumbers += Math.max(0, sequence + 1 - results.end);
    results.set(sequence, record);
    return record;
  }

  remove(session: Session<Result>): void {
    for (const [, record] of this.resultsOf(session).entries()) {
      // No command of this batch needs the results of a saved session.
      if (session.results === undefined) this.#large.delete(record.start);
      else this.#onForget(record);
    }
    this.#sessions.delete(session.id);
    this.#byUse.delete(session);
    this.#saved.delete(keyOf(session));
  }

  /**
   * Deletes forgotten large results, and saves if necessary. Call it after each batch, when all results are stored and copies are answered.
   */
  endBatch(): void {
    if (this.isFull) this.save();
    if (this.#forgotten.length === 0) return;
    for (const record of this.#forgotten) this.#large.delete(record.start);
    this.#forgotten = [];
  }

  /**
   * Removes the sessions that were last used before `time`. They are the oldest ones, because cluster time never goes
   * back.
   */
  removeIdleSince(time: number): void {
    for (;;) {
      const oldest = this.#byUse.first;
      if (oldest === undefined || !atLimit("sessionTimeoutMs", oldest.lastActive < time)) return;
      this.remove(oldest);
    }
  }

  /** Removes the least recently used sessions until fewer than `count` are left. */
  makeRoom(count: number): void {
    while (this.#byUse.first !== undefined && atLimit("maxSessions", this.#byUse.size >= count))
      this.remove(this.#byUse.first);
  }

  /** Stores the result of a command that was executed, and returns the answer to it. Must be called in log order. */
  fill(record: CachedResult<Result>, result: Result): AppliedResult<Result> {
    const bytes = roughSizeOf(result);
    if (bytes <= MAX_SMALL_BYTES) {
      record.result = result;
      return record as AppliedResult<Result>;
    }
    const start = (record.start = this.#large.totalBytes);
    if (this.#large.add(result, bytes)) {
      const key = `large/${start}`;
      this.#saved.markMissing?.(key);
      this.#saved.set(key, { type: "large", start, result });
    }
    return { type: "applied", index: record.index, result };
  }

  /** Returns the answer to another copy of a command that was executed. */
  answerOf(record: CachedResult<Result>): AppliedResult<Result> | Refused {
    if (hasResult(record)) return record;
    const result = record.start === undefined ? undefined : this.#large.get(record.start);
    return result === undefined ? FORGOTTEN : { type: "applied", index: record.index, result };
  }

  /** Saves everything that has changed since the last call. Must not be called while a command is being executed. */
  save(): void {
    // The sessions that were used since then are the most recently used ones.
    for (let each = this.#byUse.last; each?.results !== undefined; each = each.ahead) {
      // Without the copy, the bytes would keep a larger buffer in memory.
      const bytes = new Uint8Array(encode([SESSION, ...fieldsOf(each, each.results)]));
      this.#saved.set(keyOf(each), { type: "session", use: new Session(each), bytes });
      each.results = undefined;
    }
    this.#saved.set("total", { type: "total", bytes: this.#large.totalBytes, limits: this.limits });
    this.#unsavedNumbers = 0;
  }

  #keep(session: Session<Result>, results: Results<Result>): Results<Result> {
    this.#unsavedNumbers += NUMBERS_PER_SESSION + results.end - results.lowest;
    return (session.results = results);
  }
}

function keyOf({ id }: Pick<Session<unknown>, "id">): string {
  return `session/${id}`;
}

function newRecord<Result>(index: LogIndex): CachedResult<Result> {
  return { type: "applied", index, result: NOT_HERE };
}

/** Marks a command as having had no effect, so that its next copy is executed. */
export function makeVoid(record: CachedResult<unknown>): void {
  record.result = VOID;
}

export function isVoid(record: CachedResult<unknown>): boolean {
  return record.result === VOID;
}

function hasResult<Result>(record: CachedResult<Result>): record is AppliedResult<Result> {
  return record.result !== NOT_HERE && record.result !== VOID;
}

const SESSION = 0;
const LARGE = 1;
const TOTAL = 2;

/** Encodes an item as an array that begins with its kind. A session has only the `start` of a large result. */
function savedItemCodec<Result>(): ValueCodec<SavedItem<Result>> {
  return {
    encode(item) {
      switch (item.type) {
        case "session":
          return item.bytes;
        case "large":
          return encode([LARGE, item.start, item.result]);
        case "total":
          return encode([TOTAL, item.bytes, ...numbersOf(item.limits)]);
      }
    },
    decode(bytes) {
      const fields = arrayFrom(decode(bytes));
      const [kind, first, second] = fields;
      if (kind === SESSION) return { type: "session", use: useFrom(fields), bytes };
      if (kind === TOTAL) {
        const rest = fields.slice(2);
        const limits = rest.length > 0 ? limitsFrom(() => naturalFrom(rest.shift())) : undefined;
        return { type: "total", bytes: naturalFrom(first), limits };
      }
      if (kind !== LARGE || fields.length !== 3) throw malformed("item of the sessions");
      return { type: "large", start: naturalFrom(first), result: detached(second as Result) };
    },
    sizeOf: (item) => (item.type === "session" ? item.bytes.length : 0),
  };
}

function fieldsOf<Result>(use: SessionUse, results: Results<Result>): unknown[] {
  const { id, key, lastActive, lastIndex } = use;
  const kept = [...results.entries()].filter(([, record]) => !isVoid(record));
  const records = kept.map(([sequence, record]) =>
    hasResult(record)
      ? [sequence, record.index, record.result]
      : [sequence, record.index, undefined, record.start],
  );
  return [id, bytesOf(key), lastActive, lastIndex, results.lowest, records];
}

/** Decodes a saved session's id, key and last use. Also checks its results, so that an invalid snapshot is refused at once. */
function useFrom(fields: readonly unknown[]): SessionUse {
  const [, id, key, lastActive, lastIndex] = fields;
  resultsFrom(fields);
  const times = { lastActive: naturalFrom(lastActive), lastIndex: naturalFrom(lastIndex) };
  return { id: naturalFrom(id), key: keyFrom(key), ...times };
}

function resultsFrom<Result>(fields: readonly unknown[]): Results<Result> {
  const [lowest, records] = fields.slice(5);
  if (lowest === 0) throw malformed("session");
  const results = new Ring<CachedResult<Result>>(naturalFrom(lowest));
  for (const each of arrayFrom(records)) addResult(results, arrayFrom(each));
  return results;
}

function addResult<Result>(results: Results<Result>, fields: readonly unknown[]): void {
  const sequence = naturalFrom(fields[0]);
  const fits = sequence >= results.lowest && sequence - results.lowest < MAX_WINDOW;
  if (!fits || results.get(sequence) !== undefined) throw malformed("session");
  const record = newRecord<Result>(naturalFrom(fields[1]));
  results.set(sequence, record);
  if (fields.length === 3) record.result = detached(fields[2] as Result);
  else record.start = naturalFrom(fields[3]);
}

/** Encodes a key as bytes, because MessagePack would return it as a number and lose some of its bits. */
function bytesOf(key: bigint): Uint8Array {
  const writer = new ByteWriter(8);
  writer.uint64(key);
  return writer.bytes;
}

function keyFrom(value: unknown): bigint {
  if (!(value instanceof Uint8Array) || value.length !== 8) throw malformed("session");
  return new ByteReader(value).uint64();
}
