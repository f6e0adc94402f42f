/**
 * The indexes of tables. Each member derives their entries from the rows while it applies a write, so no write can bypass an index.
 *
 * ```
 * index:   MODULE/#NUMBER/ fields key-of-row  ->  key of the row
 * unique:  MODULE/#NUMBER/ fields             ->  key of the row, or a tally of duplicates
 * count:   MODULE/#NUMBER/ fields             ->  number of rows
 * ```
 *
 * A row that lacks a field after the first one is not counted. Its entry in a unique index also ends with its key, so it collides with none.
 *
 * At every log index, the entries are those of the rows that the index covers. A build moves the border of these rows, one log entry at a
 * time. So it cannot race with writes, and any leader can continue it.
 */

import type { StateTable, TableReader } from "../../../raft/interfaces/tables.ts";
import { atLimit } from "../../../raft/util/bounds.ts";
import type { Steps } from "../../../raft/util/promises.ts";
import {
  describeIndex,
  isComplete,
  isSameIndex,
  labelOf,
  MAX_FIELD_LENGTH,
  MISSING,
  partOf,
} from "../protocol/indexes.ts";
import type { IndexDeclaration, IndexTarget, IndexInfo, Violation } from "../protocol/indexes.ts";
import { isCurrent, notYet, type NotYet, type Read } from "../protocol/module-calls.ts";
import { dataIn, isPlainObject } from "../../protocol/plain-data.ts";
import type { VersionedValue } from "../../protocol/results.ts";
import { endOfPrefix, isStoredText, lengthOf, prefixIn } from "../../protocol/values.ts";
import type { PlainValue, StoredValue } from "../../protocol/values.ts";
import { plainCodec, versionedValueCodec } from "../../state/record-codecs.ts";
import type { Releases } from "../../releases/state/releases.ts";
import type { UndoableTables } from "../../state/undoable-tables.ts";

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
  /** Whether the former row has yet to be migrated. `from` may then differ from the values that its readers see. */
  readonly isOld?: boolean;
}

/** The effect of some moves. */
export interface Plan {
  /** The new records of the indexes whose conflicts change. */
  readonly troubled: readonly Index[];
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

/** The names of the tables with all keys, and with the entries of all indexes. */
export const ROWS_TABLE = "keys";
export const ENTRIES_TABLE = "index-entries";

export type RowReader = TableReader<VersionedValue>;

/** Reads both rows and entries. The name of a table begins with a letter, so the key says which of them is meant. */
export function withEntries(rows: RowReader, entries: RowReader): RowReader {
  const tableOf = (key = "") => (key[key.indexOf("/") + 1] === "#" ? entries : rows);
  return {
    get: (key, isScan) => tableOf(key).get(key, isScan),
    range: (range) => tableOf(range?.start).range(range),
  };
}

export class Indexes {
  /** All indexes, oldest first. Each change replaces the list. */
  all: readonly Index[] = NONE;
  readonly withRows: RowReader;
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
    this.#entries = tables.table(ENTRIES_TABLE, versionedValueCodec);
    this.#rows = rows;
    this.#beforeChange = beforeChange;
    this.withRows = withEntries(rows, this.#entries);
  }

  /** Reads the definitions, after the tables were opened or restored. */
  load(): void {
    const [created, all] = this.#definitions.get(KEY) ?? [0, NONE];
    this.#created = created;
    this.#deferred = undefined;
    this.#use(all);
  }

  /** Returns the indexes that a write of this key must maintain. */
  of(key: string): readonly Index[] {
    return this.#byTable.size === 0 ? NONE : (this.#byTable.get(prefixIn(key)) ?? NONE);
  }

  /** Returns whether an entry still has the value that a command has read. */
  isCurrent(read: Read): boolean {
    const isReady = isComplete(this.#withId(prefixIn(read.key)));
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

  /**
   * Must be called before a row changes. Returns what to pass to `carryOut`, or `undefined` if there is nothing to do now. The write of a
   * client must give `releases`, which knows the old rows.
   */
  plan(key: string, value: StoredValue | undefined, releases?: Releases): Plan | undefined {
    const indexes = this.of(key);
    if (indexes.length === 0) return undefined;
    const former = this.#rows.get(key);
    let moves = movesOf(indexes, key, former?.value, value);
    if (releases?.awaitsPass(key, former)) moves = moves.map((move) => ({ ...move, isOld: true }));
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
  carryOut({ changes, troubled }: Plan): void {
    for (const [entry, value] of changes) this.#change(entry, value);
    for (const index of troubled) this.#update(index);
  }

  /** Like `carryOut`, for a plan with many rows. */
  *carryOutInSteps({ changes, troubled }: Plan): Steps {
    for (const [entry, value] of changes) {
      this.#change(entry, value);
      yield this.#tables.makeRoom();
    }
    for (const index of troubled) this.#update(index);
  }

  /** Adds the indexes that are new, and changes the names and settings of the others. */
  async declare(declarations: readonly IndexDeclaration[]): Promise<void> {
    const all = [...this.all];
    for (const declared of declarations) {
      const known = indexIn(all, declared);
      if (known === undefined) all.push(await this.#create(declared));
      else all[all.indexOf(known)] = { ...known, ...declared };
    }
    this.#save(all);
  }

  /** Covers the next rows. */
  async build(id: string, onCounted: (key: string) => void): Promise<void> {
    const found = this.#withId(id);
    if (found?.state !== "building") return;
    const { indexRows, indexBytes } = this.#tables.bounds;
    let index: Index = { ...found, state: "ready", next: "" };
    let [rows, bytes] = [0, 0];
    for await (const [next, { value }] of this.#rows.range({
      start: found.next,
      end: endOfPrefix(found.prefix),
    })) {
      if (atLimit("indexRows", rows === indexRows) || atLimit("indexBytes", bytes >= indexBytes)) {
        index = { ...index, state: "building", next };
        break;
      }
      const { changes, troubled } = this.#planOf(movesOf([index], next, undefined, value));
      index = troubled[0] ?? index;
      // No query reads these entries yet, so no view needs their former values.
      for (const [entry, content] of changes)
        this.#entries.set(entry, { value: content as StoredValue, modifiedIndex: 0 });
      if (index.kind === "count") onCounted(next);
      rows += 1;
      bytes += next.length + lengthOf(value);
      const pause = this.#tables.makeRoom();
      if (pause !== undefined) await pause;
    }
    this.#update({ ...index, rows: index.rows + rows });
  }

  /** Deletes the next entries of an index, and the index itself after the last one. */
  async drop(id: string): Promise<void> {
    const index = this.#withId(id);
    if (index === undefined) return;
    const start = index.state === "dropping" ? index.next : id;
    let count = 0;
    for await (const [next] of this.#entries.range({ start, end: endOfPrefix(id) })) {
      if (atLimit("indexRows", count === this.#tables.bounds.indexRows))
        return this.#update({ ...index, state: "dropping", conflicts: 0, obstacles: [], next });
      count += 1;
      this.#change(next, undefined);
      await this.#tables.makeRoom();
    }
    this.#save(this.all.filter((each) => each !== index));
  }

  async #create(target: IndexDeclaration): Promise<Index> {
    const prefix = `${target.module}/${target.table}/`;
    const rows = this.#rows.range({ start: prefix, end: endOfPrefix(prefix) });
    const state = (await rows.next()).done === true ? "ready" : "building";
    await rows.return?.();
    const id = `${target.module}/#${(this.#created += 1)}/`;
    const progress = { state, rows: 0, conflicts: 0, obstacles: [] } as const;
    return { ...target, ...progress, id, prefix, next: prefix };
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

  #update(changed: Index): void {
    this.#save(this.all.map((index) => (index.id === changed.id ? changed : index)));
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
  if (index !== undefined && isComplete(index)) return index;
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

/** Returns the entry that a decoded row would have in each of these indexes. */
export function entriesOf(indexes: readonly IndexTarget[], key: string, data: PlainValue) {
  const fields = fieldsOf(data);
  return indexes.map((index, at) => entryOf({ ...index, id: `${at}/` }, key, fields));
}

/** Computes the effect of moves, of which each row has one per index. A row that a build has not reached gets no entry. */
export function planOf(
  all: readonly Move[],
  get: (entry: string) => StoredValue | undefined,
): Plan {
  const moves = all.filter((move) => move.from !== move.to || mayBeNew(move));
  const changes = new Map<string, StoredValue | undefined>();
  let troubled: Map<string, Index> | undefined;
  let violation: Violation | undefined;
  /** Adds a row to an entry, or takes it away. Returns whether that changes the number of conflicts. */
  const change = ({ index, row }: Move, entry: string, by: 1 | -1): boolean => {
    if (index.state !== "ready" && index.prefix + row >= index.next) return false;
    const isSimple =
      index.kind === "index" || (index.kind === "unique" && by < 0 && index.conflicts === 0);
    const known =
      isSimple || entry === TOO_LONG
        ? undefined
        : changes.has(entry)
          ? changes.get(entry)
          : get(entry);
    const isShared = index.kind === "unique" && known !== undefined && known !== row;
    if (isShared) changes.set(entry, tallied(known, row, by));
    else if (entry !== TOO_LONG) {
      const plain = by > 0 ? row : undefined;
      changes.set(entry, index.kind === "count" ? Number(known ?? 0) + by || undefined : plain);
      return false;
    }
    const { conflicts, obstacles } = troubled?.get(index.id) ?? index;
    const example = typeof known === "string" ? [known, row] : isShared ? obstacles : [row];
    const kept = obstacles.includes(row) ? [] : obstacles;
    (troubled ??= new Map()).set(index.id, {
      ...index,
      conflicts: conflicts + by,
      obstacles: by > 0 ? example : kept,
    });
    return true;
  };
  for (const move of moves) if (move.from !== undefined) change(move, move.from, -1);
  for (const move of moves) {
    if (move.to === undefined) continue;
    const isConflict = change(move, move.to, 1);
    if (move.index.isEnforced) violation ??= violationBy(move, isConflict);
  }
  return { changes, troubled: troubled ? [...troubled.values()] : NONE, violation };
}

/** Returns whether a row may get new unique values although its entry stays, because its migration would have changed that entry. */
function mayBeNew({ index, to, isOld }: Move): boolean {
  const { kind, isEnforced, awaitsMigration } = index;
  return isOld === true && kind === "unique" && isEnforced && awaitsMigration && to !== TOO_LONG;
}

function violationBy({ index, row, to }: Move, isConflict: boolean): Violation | undefined {
  const mustWait = index.kind === "unique" && !isComplete(index);
  if (to !== TOO_LONG && !mustWait && !isConflict) return undefined;
  const problem = to === TOO_LONG ? "too-long" : mustWait ? "incomplete" : "duplicate";
  const { name, fields, prefix } = index;
  return { status: "violation", problem, key: prefix + row, name, fields };
}

/**
 * Adds a row to a unique entry that has others, or takes it away. Such an entry has their number, and the XOR of their keys. So it stays
 * small, and still yields the key of the last row without a scan.
 */
function tallied(known: StoredValue, row: string, by: number): StoredValue {
  const [count, digits] = isStoredText(known)
    ? (JSON.parse(known.json) as [number, string])
    : [1, digitsOf(known as string)];
  const next = (BigInt(`0x${digits}`) ^ BigInt(`0x${digitsOf(row)}`)).toString(16);
  return count + by > 1
    ? { json: JSON.stringify([count + by, next]) }
    : Buffer.from(next.slice(1), "hex").toString();
}

/** Returns a key in hexadecimal. The leading 1 preserves leading zeros in the conversion to a `BigInt`. */
function digitsOf(row: string): string {
  return `1${Buffer.from(row).toString("hex")}`;
}

type RowFields = Readonly<Record<string, unknown>>;

/** Returns the fields of a row. A value that is no object has none. */
function fieldsIn(value: StoredValue | undefined): RowFields | undefined {
  if (value === undefined) return undefined;
  return fieldsOf(isStoredText(value) ? dataIn(value.json) : undefined);
}

function fieldsOf(data: unknown): RowFields {
  return isPlainObject(data) && !Array.isArray(data) ? data : {};
}

function entryOf(
  index: Pick<Index, "id" | "kind" | "fields">,
  row: string,
  fields: RowFields | undefined,
): string | undefined {
  if (fields === undefined) return undefined;
  let [entry, isTooLong, hasAll] = [index.id, false, true];
  for (const name of index.fields) {
    const value = Object.hasOwn(fields, name) ? fields[name] : undefined;
    const isLong = typeof value === "string" && value.length > MAX_FIELD_LENGTH;
    const part = isLong ? "" : partOf(value);
    hasAll &&= part !== undefined;
    if (!hasAll && (name === index.fields[0] || index.kind === "count")) return undefined;
    isTooLong ||= isLong;
    entry += part ?? MISSING;
  }
  if (isTooLong) return TOO_LONG;
  return index.kind === "index" || !hasAll ? entry + row : entry;
}
