/**
 * The indexes of tables. Each member derives their entries from the rows while it applies a write, so no write can bypass an index.
 *
 * ```
 * index:   MACHINE/#NUMBER/ fields key-of-row  ->  key of the row
 * unique:  MACHINE/#NUMBER/ fields             ->  key of the row
 * count:   MACHINE/#NUMBER/ fields             ->  number of rows
 * ```
 *
 * A row that lacks a field after the first one is not counted. Its entry in a unique index also ends with its key, so it collides with none.
 *
 * At every log index, the entries are those of the rows that the index covers. A build moves the border of these rows, one log entry at a
 * time. So it cannot race with writes, and any leader can continue it.
 */

import type { StateTable } from "../../raft/interfaces/tables.ts";
import { atLimit } from "../../raft/util/bounds.ts";
import type { Steps } from "../../raft/util/promises.ts";
import type { StoreCommand } from "../protocol/commands.ts";
import {
  describeIndex,
  isSameIndex,
  labelOf,
  MAX_FIELD_LENGTH,
  MISSING,
  partOf,
} from "../protocol/indexes.ts";
import type { IndexTarget, IndexInfo, Violation } from "../protocol/indexes.ts";
import { isCurrent, notYet } from "../protocol/machine-calls.ts";
import type { NotYet, Read } from "../protocol/machine-calls.ts";
import { dataIn, isPlainObject } from "../protocol/plain-data.ts";
import type { VersionedValue } from "../protocol/results.ts";
import { endOfPrefix, isStoredText, lengthOf } from "../protocol/values.ts";
import type { StoredValue } from "../protocol/values.ts";
import type { VersionsInForce } from "./machine-versions.ts";
import { plainCodec, versionedValueCodec } from "./record-codecs.ts";
import type { UndoableTables } from "./undoable-tables.ts";

export interface Index extends IndexInfo {
  /** The prefix of the entries. No other index ever gets it. */
  readonly id: string;
  /** The prefix of the rows. */
  readonly prefix: string;
  /** The first row that a build does not cover, or the first entry that a drop has not deleted. */
  readonly next: string;
}

/** The entry of a row in one index before and after a write. `undefined` if the row is not in the index. */
export interface Move {
  readonly index: Index;
  /** The key of the row, without the prefix of its table. */
  readonly row: string;
  readonly from: string | undefined;
  readonly to: string | undefined;
}

/** The effect of some moves. */
export interface Plan {
  readonly moves: readonly Move[];
  /** The new values of entries. `undefined` stands for a deletion. */
  readonly changes: ReadonlyMap<string, StoredValue | undefined>;
  /** If this is set, the writes must not take effect. */
  readonly violation: Violation | undefined;
}

/** Takes the place of the entry of a row that has too long a string. */
export const TOO_LONG = "";

/** Key of the only record with definitions. */
const KEY = "all";

const NONE: readonly Index[] = [];

export class Indexes {
  /** All indexes, oldest first. Each change replaces the list. */
  all: readonly Index[] = NONE;
  /** Reads both rows and entries. The name of a table begins with a letter, so the key says which of them is meant. */
  readonly withRows: Pick<StateTable<VersionedValue>, "get" | "range">;
  readonly #tables: UndoableTables;
  readonly #definitions: StateTable<readonly [created: number, all: readonly Index[]]>;
  readonly #entries: StateTable<VersionedValue>;
  readonly #rows: StateTable<VersionedValue>;
  readonly #beforeChange: (entry: string) => void;
  /** The indexes that writes maintain, by the prefix of their table. */
  #byTable = new Map<string, readonly Index[]>();
  #created = 0;
  /** The moves of the running transaction, by the key of the row. */
  #deferred: Map<string, readonly Move[]> | undefined;

  constructor(
    tables: UndoableTables,
    rows: StateTable<VersionedValue>,
    beforeChange: (entry: string) => void,
  ) {
    this.#tables = tables;
    this.#definitions = tables.table("indexes", plainCodec());
    this.#entries = tables.table("index-entries", versionedValueCodec);
    this.#rows = rows;
    this.#beforeChange = beforeChange;
    const tableOf = (key = "") => (key[key.indexOf("/") + 1] === "#" ? this.#entries : rows);
    this.withRows = {
      get: (key) => tableOf(key).get(key),
      range: (range) => tableOf(range?.start).range(range),
    };
  }

  /** Reads the definitions, after the tables were opened or restored. */
  load(): void {
    const [created, all] = this.#definitions.get(KEY) ?? [0, NONE];
    this.#created = created;
    this.#use(all);
  }

  /** Returns the indexes that a write of this key must maintain. */
  of(key: string): readonly Index[] {
    return this.#byTable.size === 0 ? NONE : (this.#byTable.get(prefixOf(key)) ?? NONE);
  }

  /** Returns whether an entry still has the value that a command has read. */
  isCurrent(read: Read): boolean {
    const isReady = this.#withId(prefixOf(read.key))?.state === "ready";
    return isReady && isCurrent(read, this.#entries.get(read.key));
  }

  /** Returns the keys of the rows that have the unique values of a new row. */
  rivalsOf(key: string, value: StoredValue | undefined): readonly string[] {
    const unique = this.of(key).filter(({ kind }) => kind === "unique");
    if (unique.length === 0) return [];
    return movesOf(unique, key, undefined, value).flatMap(({ index, to }) => {
      const row = to ? this.#entries.get(to)?.value : undefined;
      return typeof row === "string" ? index.prefix + row : [];
    });
  }

  /** Must be called before a row changes. Returns what to pass to `carryOut`, or `undefined` if there is nothing to do now. */
  plan(key: string, value: StoredValue | undefined): Plan | undefined {
    const indexes = this.of(key);
    if (indexes.length === 0) return undefined;
    const moves = movesOf(indexes, key, this.#rows.get(key)?.value, value);
    if (this.#deferred === undefined) return this.#planOf(moves);
    const first = this.#deferred.get(key);
    this.#deferred.set(key, first?.map((move, at) => ({ ...move, to: moves[at]?.to })) ?? moves);
    return undefined;
  }

  /** Runs steps that write rows, and returns one plan for all of them. So only their end counts, and two rows can swap their values. */
  *together<Result>(steps: Steps<Result>): Steps<readonly [Result, Plan]> {
    const deferred = (this.#deferred = new Map<string, readonly Move[]>());
    const result = yield* steps;
    this.#deferred = undefined;
    return [result, this.#planOf([...deferred.values()].flat())];
  }

  /** Changes the entries. Must not be called within an `attempt`. */
  carryOut({ moves, changes }: Plan): void {
    for (const [entry, value] of changes) this.#change(entry, value);
    for (const { index, row } of moves)
      if (index.obstacles.includes(row)) this.#update(index, { state: "building", obstacles: [] });
  }

  /** Like `carryOut`, for a plan with many rows. */
  *carryOutInSteps({ moves, changes }: Plan): Steps {
    for (const [entry, value] of changes) {
      this.#change(entry, value);
      yield this.#tables.makeRoom();
    }
    this.carryOut({ moves, changes: new Map(), violation: undefined });
  }

  /** Adds the indexes that are new. Ignores outdated code, which would otherwise build again what newer code has dropped. */
  async declare(
    { own, others }: StoreCommand<"declare-indexes">,
    versions: VersionsInForce,
  ): Promise<void> {
    const all = [...this.all];
    for (const { machine, table, name, kind, fields, version } of [...others, ...own]) {
      if (version < versions.of(machine)) continue;
      const target = { machine, table, name, kind, fields: [...fields] };
      const known = indexIn(all, target);
      if (known === undefined) all.push(await this.#create(target, version));
      else all[all.indexOf(known)] = { ...known, name, version: Math.max(version, known.version) };
    }
    this.#save(
      all.map((each) => ({ ...each, isUnused: !own.some((one) => isSameIndex(one, each)) })),
    );
  }

  /** Covers the next rows. Stops at a row that the index must refuse, but only waits there if rows may be overdue. */
  async build(id: string, mayBeOverdue: boolean, onCounted: (key: string) => void): Promise<void> {
    const index = this.#withId(id);
    if (index?.state !== "building") return;
    const { indexRows, indexBytes } = this.#tables.bounds;
    const complete = [{ ...index, state: "ready" } as const];
    let [rows, bytes] = [0, 0];
    let end: Partial<Index> = { state: "ready", next: "" };
    for await (const [next, { value }] of this.#rows.range({
      start: index.next,
      end: endOfPrefix(index.prefix),
    })) {
      if (atLimit("indexRows", rows === indexRows) || atLimit("indexBytes", bytes >= indexBytes)) {
        end = { next };
        break;
      }
      const { moves, changes, violation } = this.#planOf(movesOf(complete, next, undefined, value));
      if (violation !== undefined) {
        const { row, to = TOO_LONG } = moves[0] as Move;
        const other = to === TOO_LONG ? [] : [this.#entries.get(to)?.value as string];
        end = mayBeOverdue ? { next } : { next, state: "stopped", obstacles: [...other, row] };
        break;
      }
      // No query reads these entries yet, so no view needs their former values.
      for (const [entry, content] of changes)
        this.#entries.set(entry, { value: content as StoredValue, modifiedIndex: 0 });
      if (index.kind === "count") onCounted(next);
      rows += 1;
      bytes += next.length + lengthOf(value);
      const pause = this.#tables.makeRoom();
      if (pause !== undefined) await pause;
    }
    this.#update(index, { ...end, rows: index.rows + rows });
  }

  /** Deletes the next entries of an index, and the index itself after the last one. */
  async drop(id: string): Promise<void> {
    const index = this.#withId(id);
    if (index === undefined) return;
    const start = index.state === "dropping" ? index.next : id;
    let count = 0;
    for await (const [next] of this.#entries.range({ start, end: endOfPrefix(id) })) {
      if (atLimit("indexRows", count === this.#tables.bounds.indexRows))
        return this.#update(index, { state: "dropping", obstacles: [], next });
      count += 1;
      this.#change(next, undefined);
      await this.#tables.makeRoom();
    }
    this.#save(this.all.filter((each) => each !== index));
  }

  async #create(target: IndexTarget, version: number): Promise<Index> {
    const prefix = `${target.machine}/${target.table}/`;
    const rows = this.#rows.range({ start: prefix, end: endOfPrefix(prefix) });
    const state = (await rows.next()).done === true ? "ready" : "building";
    await rows.return?.();
    const id = `${target.machine}/#${(this.#created += 1)}/`;
    const progress = { state, rows: 0, obstacles: [] } as const;
    return { ...target, version, ...progress, isUnused: false, id, prefix, next: prefix };
  }

  #planOf(moves: readonly Move[]): Plan {
    return planOf(moves, (entry) => this.#entries.get(entry)?.value);
  }

  #withId(id: string): Index | undefined {
    return this.all.find((index) => index.id === id);
  }

  #change(entry: string, value: StoredValue | undefined): void {
    this.#beforeChange(entry);
    if (value === undefined) this.#entries.delete(entry);
    else this.#entries.set(entry, { value, modifiedIndex: 0 });
  }

  #update({ id }: Index, change: Partial<Index>): void {
    this.#save(this.all.map((index) => (index.id === id ? { ...index, ...change } : index)));
  }

  #save(all: readonly Index[]): void {
    this.#definitions.set(KEY, [this.#created, all]);
    this.#use(all);
  }

  #use(all: readonly Index[]): void {
    this.all = all;
    this.#byTable = new Map();
    for (const index of all.filter(({ state }) => state !== "dropping"))
      this.#byTable.set(index.prefix, [...this.of(index.prefix), index]);
  }
}

/** Returns the index that some code means, unless it is unknown or is being dropped. */
export function indexIn(all: readonly Index[], target: IndexTarget): Index | undefined {
  return all.find((index) => isSameIndex(index, target) && index.state !== "dropping");
}

/** Like `indexIn`, but says why if the index cannot be read yet. */
export function readyIn(all: readonly Index[], target: IndexTarget): Index | NotYet {
  const index = indexIn(all, target);
  if (index?.state === "ready") return index;
  const text =
    (index && describeIndex(index)) ??
    `the cluster lacks the index ${labelOf(target)}: no member has declared it yet, or newer code has dropped it`;
  return notYet("index", text);
}

/** Returns a move for each of the indexes, also if the entry stays. `undefined` stands for a row that does not exist. */
export function movesOf(
  indexes: readonly Index[],
  key: string,
  before: StoredValue | undefined,
  after: StoredValue | undefined,
): readonly Move[] {
  const [former, next] = [fieldsIn(before), fieldsIn(after)];
  return indexes.map((index) => {
    const row = key.slice(index.prefix.length);
    return { index, row, from: entryOf(index, row, former), to: entryOf(index, row, next) };
  });
}

/**
 * Computes the effect of moves, of which each row has one per index. A row that a build has not reached gets no entry, but it must not
 * take the unique values of a row that has one.
 */
export function planOf(
  all: readonly Move[],
  get: (entry: string) => StoredValue | undefined,
): Plan {
  const moves = all.filter(({ from, to }) => from !== to || to === TOO_LONG);
  const covered = moves.filter(
    ({ index, row }) => index.state === "ready" || index.prefix + row < index.next,
  );
  const changes = new Map<string, StoredValue | undefined>();
  const current = (entry: string) => (changes.has(entry) ? changes.get(entry) : get(entry));
  const counted = (entry: string, by: number) => Number(current(entry) ?? 0) + by || undefined;
  for (const { index, from } of covered)
    if (from) changes.set(from, index.kind === "count" ? counted(from, -1) : undefined);
  for (const { index, row, to } of covered) {
    if (!to) continue;
    if (index.kind === "count") changes.set(to, counted(to, 1));
    else changes.set(to, index.kind === "unique" ? (current(to) ?? row) : row);
  }
  const refused = moves.find(
    ({ index, row, to }) =>
      to === TOO_LONG ||
      (to !== undefined && index.kind === "unique" && (current(to) ?? row) !== row),
  );
  return { moves, changes, violation: refused && violationBy(refused) };
}

function violationBy({ index: { name, fields, isUnused, prefix }, row, to }: Move): Violation {
  const problem = to === TOO_LONG ? "too-long" : "duplicate";
  return { status: "violation", problem, key: prefix + row, name, fields, isUnused };
}

type RowFields = Readonly<Record<string, unknown>>;

/** Returns the fields of a row. A value that is no object has none. */
function fieldsIn(value: StoredValue | undefined): RowFields | undefined {
  if (value === undefined) return undefined;
  const data = isStoredText(value) ? dataIn(value.json) : undefined;
  return isPlainObject(data) && !Array.isArray(data) ? data : {};
}

function entryOf(index: Index, row: string, fields: RowFields | undefined): string | undefined {
  if (fields === undefined) return undefined;
  let [entry, isTooLong, isComplete] = [index.id, false, true];
  for (const name of index.fields) {
    const value = Object.hasOwn(fields, name) ? fields[name] : undefined;
    const isLong = typeof value === "string" && value.length > MAX_FIELD_LENGTH;
    const part = isLong ? "" : partOf(value);
    isComplete &&= part !== undefined;
    if (!isComplete && (name === index.fields[0] || index.kind === "count")) return undefined;
    isTooLong ||= isLong;
    entry += part ?? MISSING;
  }
  if (isTooLong) return TOO_LONG;
  return index.kind === "index" || !isComplete ? entry + row : entry;
}

/** Returns a key up to its second slash: the prefix of a table, or the id of an index. */
function prefixOf(key: string): string {
  return key.slice(0, key.indexOf("/", key.indexOf("/") + 1) + 1);
}
