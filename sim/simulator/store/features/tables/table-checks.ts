/**
 * Compares each shortcut of the tables with the slow way, which scans, migrates, filters and sorts the rows of the model.
 *
 * - `indexes-match-rows`: the entries of each member equal a scan of the rows.
 * - `correct-index-reads`, `reads-migrated-once`: each read through an index or a table is true at one moment of its call, or inside its command.
 * - `index-constraints-hold`, `used-indexes-stay`: no index of the active release gets a forbidden duplicate, or is dropped.
 * - `correct-results`: a write has taken effect if its caller is told so, and a command has the writes and the result of the slow way.
 * - `rows-migrated-once`: each stored row has passed the migrations that have begun.
 * - `unknown-fields-kept`: it has the values of its creator, and none from a request.
 * - `indexes-migrated`: an index is only complete if it has the migrated values of all rows that the pass has yet to reach.
 * - `canary-never-migrates`: a canary begins no migration.
 */

import type { LogIndex } from "../../../../../src/core/types.ts";
import type { Tables } from "../../../../../src/raft/interfaces/tables.ts";
import type { IndexValue } from "../../../../../src/store/modules/protocol/index-types.ts";
import type {
  IndexDefinition,
  IndexTarget,
} from "../../../../../src/store/modules/protocol/indexes.ts";
import type { VersionedValue } from "../../../../../src/store/protocol/results.ts";
import { fromStored, type StoredValue } from "../../../../../src/store/protocol/values.ts";
import type { AppliedBatch } from "../../../safety/application-checks.ts";
import type { Ghost } from "../../../safety/ghost.ts";
import type { Schedule } from "../../../schedule/schedule.ts";
import { deepEqual } from "../../../util/deep-equal.ts";
import { differenceOf } from "../../../util/values.ts";
import type { MachineChecks } from "../../checks/machine-checks.ts";
import type { KeyOperation } from "../../clients/operation.ts";
import type { Scene } from "../../clients/process.ts";
import { compareValues, isComplete, valuesIn } from "../../model/naive-indexes.ts";
import type { NaiveIndexes } from "../../model/naive-indexes.ts";
import { CANARY, carryOut, RECEIPT_PREFIX } from "./module.ts";
import type { Answer, Entry, Question, Receipt, Rows } from "./module.ts";
import { describePlain, FRAGILE, isRow, KEYS, levelOf, MODULE, migrated } from "./program.ts";
import { parsed, programOf, type Build, type Program, type Table } from "./program.ts";

/** The values of one table, as they are stored. */
type Stored = ReadonlyMap<string, unknown>;

/** The model after one entry of the log. */
export interface State {
  readonly tables: ReadonlyMap<string, Stored>;
  /** The keys of the store that have a lifetime. */
  readonly mortal: readonly string[];
  /** The number of migrations that have begun in each table, and whether the first pass of the last one is over. */
  readonly levels: Readonly<Record<string, readonly [begun: number, isPassed: boolean]>>;
  readonly indexes: NaiveIndexes["all"];
  readonly listing: NaiveIndexes["listing"];
  readonly entries: ReadonlyMap<string, StoredValue>;
}

/** The entries that a member has written in one batch of commands. */
class Written extends Map<string, StoredValue | undefined> {}

/** Records the entries that a member writes. The returned function takes those since its last call. */
export function recordEntries(tables: Tables): () => unknown {
  const open = tables.table.bind(tables);
  let written = new Written();
  tables.table = (name, codec) => {
    const table = open(name, codec);
    if (name !== "index-entries") return table;
    const [set, remove] = [table.set.bind(table), table.delete.bind(table)];
    table.set = (key, record) => {
      written.set(key, (record as VersionedValue).value);
      set(key, record);
    };
    table.delete = (key) => {
      written.set(key, undefined);
      remove(key);
    };
    return table;
  };
  return () => {
    const taken = written;
    written = new Written();
    return taken;
  };
}

export class TableChecks {
  readonly #ghost: Ghost;
  readonly #machines: MachineChecks;
  /** By log index. */
  readonly #states: State[] = [
    { tables: new Map(), mortal: [], levels: {}, indexes: [], listing: [], entries: new Map() },
  ];
  /** The last committed index when an operation began, by operation. */
  readonly #atStart = new Map<number, LogIndex>();
  /** The ids of the calls that have taken effect, with the results of commands, and of those that were rejected. */
  readonly #taken = new Map<string, string | undefined>();
  readonly #rejected = new Set<string>();
  /** The prefixes and names of the migrations whose first pass is over. */
  readonly #passed = new Set<string>();

  constructor(ghost: Ghost, machines: MachineChecks, schedule?: Schedule) {
    this.#ghost = ghost;
    this.#machines = machines;
    const program = schedule && programOf(schedule);
    if (program) machines.listeners.push((entry) => this.#follow(program, entry.index));
  }

  /** The indexes of the active release. */
  get active(): readonly IndexTarget[] {
    return this.#machines.model.store.releases.at(-1)?.release.indexes ?? [];
  }

  onInvoke({ id, type }: KeyOperation): void {
    if (type === "table") this.#atStart.set(id, this.#ghost.golden.lastIndex);
  }

  checkRest(): void {
    this.#machines.follow();
  }

  /** `faithful-snapshots` compares the entries with which a member starts. So it is enough to check the changes of each batch, after which reads can see them. */
  onObserved(written: unknown, commands: AppliedBatch["commands"]): void {
    if (!(written instanceof Written)) return;
    this.#machines.follow();
    const [first = 0, last = 0] = [commands[0]?.index, commands.at(-1)?.index];
    const [before, after] = [this.#states[first - 1], this.#states[last]];
    if (before === undefined || after === undefined) return;
    for (const key of [...written.keys(), ...before.entries.keys(), ...after.entries.keys()]) {
      const index = after.indexes.find(({ id }) => key.startsWith(id));
      const found = (written.has(key) ? written : before.entries).get(key);
      if (
        index?.module !== MODULE ||
        index.state === "dropping" ||
        deepEqual(found, after.entries.get(key))
      )
        continue;
      const text = `the entry ${JSON.stringify(key)} of ${index.name} is ${JSON.stringify(found)} at index ${last}`;
      return this.#report(
        "indexes-match-rows",
        `${text}, but a scan finds ${JSON.stringify(after.entries.get(key))}`,
      );
    }
  }

  /** Checks a claim that must be true at some moment of an operation, or else at the log index `at`. */
  onClaim(scene: Scene, property: string, isTrue: (state: State) => boolean, at?: LogIndex): void {
    const { id, call, answer } = scene.operation;
    const first = at ?? this.#atStart.get(id) ?? 0;
    const states = new Set(this.#states.slice(first, at && at + 1));
    // A claim may record each state in which it is true.
    // Until a new cluster has committed an entry, a service can still read from the one that it replaces.
    if (first === 0 || [...states].filter(isTrue).length > 0 || scene.isExcused()) return;
    scene.report(property, `${call} ${answer}, which is true at no index from ${first} on`);
  }

  /** `result` describes that of a command. */
  onWritten({ isExcused, report }: Scene, id: string, isRejected: boolean, result?: string): void {
    if (isRejected) this.#rejected.add(id);
    if (isRejected && this.#taken.has(id))
      report("correct-results", `is rejected, but ${id} has taken effect`);
    if (!isRejected && !this.#taken.has(id) && !isExcused())
      report("correct-results", `is acknowledged, but ${id} has not taken effect`);
    const expected = this.#taken.get(id);
    if (result && expected && result !== expected && !isExcused())
      report("correct-results", `gets as the result of ${id} ${differenceOf(result, expected)}`);
  }

  #follow(program: Program, at: LogIndex): void {
    const { store } = this.#machines.model;
    const before = this.#states.at(-1) as State;
    const keys = program.tables.flatMap(({ prefix }) => KEYS.map((key) => prefix + key));
    const hasChanged = (key: string): boolean =>
      store.at(key, at)?.modifiedIndex !== store.at(key, at - 1)?.modifiedIndex;
    const [indexes, mortal] = [
      store.indexes.all,
      keys.filter((key) => "time" in (store.ends.get(key) ?? {})),
    ];
    const isSame =
      deepEqual([indexes, mortal], [before.indexes, before.mortal]) &&
      store.releases.at(-1)?.index !== at &&
      !keys.some(hasChanged);
    const rowsIn = (table: Table): Stored => {
      const known = before.tables.get(table.name);
      const rows = KEYS.flatMap((key): [string, unknown][] => {
        const isNew = hasChanged(table.prefix + key);
        const value = isNew ? store.dataAt(table.prefix + key, at) : known?.get(key);
        if (isNew) this.#checkRow(program, table, key, value, at);
        return value === undefined ? [] : [[key, value]];
      });
      return new Map(rows);
    };
    const tables = isSame ? before.tables : new Map(program.tables.map((t) => [t.name, rowsIn(t)]));
    this.#checkCommands(program, before.tables, tables, at);
    for (const [name, { next }] of Object.entries(store.passes))
      if (next === undefined) this.#passed.add(name);
    const levels = Object.fromEntries(
      program.tables.map(({ name, prefix }) => {
        const begun = store.migrationsAt(prefix, Infinity);
        return [name, [begun.length, this.#passed.has(prefix + begun.at(-1))] as const];
      }),
    );
    if (isSame && deepEqual(levels, before.levels)) return void (this.#states[at] = before);
    const { listing } = store.indexes;
    this.#states[at] = {
      tables,
      mortal,
      levels,
      indexes,
      listing,
      entries: store.indexes.scanAll(),
    };
    for (const table of program.tables)
      this.#checkIndexes(table, rowsOf(before, table), tables.get(table.name) ?? new Map(), at);
    if (store.releases.length > 1 && store.versionAt(MODULE, at) === CANARY)
      this.#report("canary-never-migrates", `a canary begins its migration at index ${at}`);
  }

  #checkRow(program: Program, table: Table, key: string, row: unknown, at: LogIndex): void {
    if (!isRow(row)) return;
    const { store } = this.#machines.model;
    const [text, { length }] = [
      `at index ${at}, ${key} of ${table.name}`,
      store.migrationsAt(table.prefix, at),
    ];
    if (row.passed !== length)
      this.#report(
        "rows-migrated-once",
        `${text} gets a row with ${row.passed} of ${length} migrations`,
      );
    const [found, expected] = program.contentsOf(row);
    if (found !== expected || "isForged" in row)
      this.#report(
        "unknown-fields-kept",
        `${text} ${found === expected ? "is forged" : `gets ${differenceOf(found, expected)}`}`,
      );
    this.#onEffect(row.id);
    if (this.#machines.readings.at(at)?.command?.type !== "migrate-rows") return;
    const slow = migrated(table, store.dataAt(table.prefix + key, at - 1), length);
    if (describePlain(row) !== describePlain(slow))
      this.#report(
        "rows-migrated-once",
        `${text} becomes ${differenceOf(describePlain(row), describePlain(slow))}`,
      );
  }

  #checkIndexes(table: Table, before: Stored, rows: Stored, at: LogIndex): void {
    const { store } = this.#machines.model;
    const begun = store.migrationsAt(table.prefix, Infinity);
    const upToDate = (all: Stored): Stored =>
      new Map([...all].map(([key, value]) => [key, migrated(table, value, begun.length)]));
    const isOld = (value: unknown): boolean => isRow(value) && value.passed < begun.length;
    const current = new Map([...rows].filter(([, value]) => !isOld(value)));
    const pass = table.prefix + begun.at(-1);
    const { next = "" } = store.passes[pass] ?? {};
    // A member cannot know the values of a row that it fails to migrate.
    const isAhead = (key: string) => table.prefix + key >= next && key !== FRAGILE;
    const awaited = new Map([...rows].filter(([key, row]) => isOld(row) && isAhead(key)));
    // A row that the first pass has yet to reach already holds its migrated values.
    const holders = new Map([...current, ...(this.#passed.has(pass) ? [] : upToDate(awaited))]);
    for (const { name, kind } of table.indexes) {
      const index = store.indexes.all.find(
        (each) => each.name === name && each.state !== "dropping",
      );
      const placed = (all: Stored, equal: readonly IndexValue[] = []) =>
        select(table, all, { table: table.name, name, equal });
      const places = (all: Stored) =>
        describePlain(
          placed(all).map(({ row, equal }) => [row.key, equal.map((each) => each ?? null)]),
        );
      const isFinal = index?.state === "ready" && !index.awaitsMigration && !this.#passed.has(pass);
      if (isFinal && places(awaited) !== places(upToDate(awaited)))
        this.#report(
          "indexes-migrated",
          `${name} is complete at index ${at}, but has ${differenceOf(places(awaited), places(upToDate(awaited)))}`,
        );
      if (!this.active.some((each) => each.name === name)) continue;
      if (index === undefined)
        this.#report(
          "used-indexes-stay",
          `${name} is dropped at index ${at}, but its release is active`,
        );
      for (const { equal } of kind === "unique" ? placed(current) : []) {
        const count = isComplete(equal) ? placed(holders, equal).length : 0;
        if (count > 1 && count > placed(upToDate(before), equal as IndexValue[]).length)
          this.#report(
            "index-constraints-hold",
            `${name} gets ${describePlain(equal)} again at index ${at}`,
          );
      }
    }
  }

  /** Runs the commands that have taken effect in an entry again, in their order, on the rows that they have met in the log. */
  #checkCommands(
    program: Program,
    before: State["tables"],
    after: State["tables"],
    at: LogIndex,
  ): void {
    const { store } = this.#machines.model;
    const command = this.#machines.readings.at(at)?.command;
    if (command?.type !== "effects") return;
    const receipts = command.parts.flatMap(({ operations }) =>
      operations.flatMap((each) => {
        if (each.type !== "put" || !each.key.startsWith(RECEIPT_PREFIX)) return [];
        const isTaken = store.at(each.key, at)?.modifiedIndex === at;
        return isTaken ? [fromStored(each.value) as unknown as Receipt] : [];
      }),
    );
    for (const table of receipts.length > 0 ? program.tables : []) {
      const met = [...(before.get(table.name) ?? [])];
      const rows = new Map(met.filter(([key]) => store.beforeCommand(table.prefix + key, at)));
      const written = new Set<string>();
      for (const { id, build, acts, found } of receipts)
        for (const [nth, act] of acts.entries()) {
          if (act.table !== table.name) continue;
          const slow = slowTable(table, build, rows, written, found[nth]);
          const read = carryOut(program, build, slow, id, act);
          const expected = describePlain(parsed(table, build, read));
          if (describePlain(found[nth]) === expected) continue;
          const text = `${id} reads ${differenceOf(describePlain(found[nth]), expected)}`;
          this.#report(propertyOf([act as Question]), `at index ${at}, the command ${text}`);
        }
      for (const key of written) {
        const [found = "", expected = ""] = [after.get(table.name), rows].map((all) =>
          describePlain(all?.get(key)),
        );
        if (found !== expected)
          this.#report(
            "correct-results",
            `at index ${at}, a command writes to ${key} ${differenceOf(found, expected)}`,
          );
      }
    }
    for (const { id, build, found } of receipts)
      this.#onEffect(id, describePlain({ build, found }));
  }

  #onEffect(id: string, result = this.#taken.get(id)): void {
    this.#taken.set(id, result);
    if (this.#rejected.has(id))
      this.#report("correct-results", `${id} was rejected, but has taken effect`);
  }

  #report(property: string, text: string): void {
    this.#ghost.report(property, text, undefined);
  }
}

export function propertyOf(questions: readonly Question[]): string {
  return questions.some(({ name }) => name) ? "correct-index-reads" : "reads-migrated-once";
}

export function rowsOf({ tables }: State, { name }: Table): Stored {
  return tables.get(name) ?? new Map();
}

/** Returns the rows in which a build searches. They have passed its migrations, except those that members fail to migrate. */
export function rowsFor(state: State, table: Table, build: Build): Stored {
  const [[begun, isPassed] = [0, false], level] = [state.levels[table.name], levelOf(table, build)];
  const hasFailed = (key: string): boolean => key === FRAGILE || (isPassed && level === begun);
  const rows = [...rowsOf(state, table)];
  return new Map(
    rows.map(([key, row]) => [key, hasFailed(key) ? row : migrated(table, row, level)]),
  );
}

/** Returns whether a table has begun a migration that a build lacks. No index may then answer it. */
export function isOutdated({ levels }: State, table: Table, build: Build): boolean {
  return levelOf(table, build) < (levels[table.name]?.[0] ?? 0);
}

/** Returns whether a build gets this answer from the rows. If `mayBeShort`, a page may end early because of its size. */
export function gives(
  table: Table,
  build: Build,
  rows: Stored,
  question: Question,
  { found, page }: Answer,
  mayBeShort = false,
): boolean {
  if (page === undefined)
    return describePlain(found) === describePlain(lookUp(table, build, rows, question, found));
  const all = select(table, rows, question).map(({ row }) => row);
  const { limit = 100 } = question.range ?? {};
  const length = mayBeShort ? Math.min(limit, Math.max(1, page.entries.length)) : limit;
  const hasMore = all.length > length;
  if (page.more !== hasMore || (page.next !== undefined) !== hasMore) return false;
  const expected = all.slice(0, length).map((entry) => seenBy(table, build, entry));
  return describePlain(page.entries) === describePlain(expected);
}

/** Returns a table of a command without entries. Its `get` also returns hidden fields. */
function slowTable(
  table: Table,
  build: Build,
  rows: Map<string, unknown>,
  written: Set<string>,
  found: unknown,
): Rows {
  const slow: Rows = {
    get: (key) => migrated(table, rows.get(key), levelOf(table, build)),
    set(key, row) {
      rows.set(key, parsed(table, { isWide: isRow(row) && row.isWide === true }, row));
      written.add(key);
    },
    delete: (key) => void (rows.delete(key), written.add(key)),
  };
  for (const { name } of table.indexes)
    Reflect.set(slow, name, {
      get: (...equal: IndexValue[]) =>
        lookUp(table, build, rows, { table: table.name, name, equal }, found),
    });
  return slow;
}

function seenBy(table: Table, build: Build, { key, value }: Entry): Entry {
  return { key, value: parsed(table, build, migrated(table, value, levelOf(table, build))) };
}

/** Returns a value, a count or a unique row. Until a command ends, several rows can have the same values, and any of them may be `found`. */
function lookUp(
  table: Table,
  build: Build,
  rows: Stored,
  question: Question,
  found: unknown,
): unknown {
  const key = String(question.equal[0]);
  if (question.name === undefined) return seenBy(table, build, { key, value: rows.get(key) }).value;
  const all = select(table, rows, question).map(({ row }) => row);
  if (indexOf(table, question).kind === "count") return all.length;
  const entry = all.find((each) => each.key === (found as Entry | null)?.key) ?? all[0];
  return entry && seenBy(table, build, entry);
}

/** Filters and sorts the rows. A table is like an index whose only field is the key. */
function select(table: Table, rows: Stored, question: Question) {
  const { name, equal, range: { start, end, reverse = false } = {}, last } = question;
  const index = indexOf(table, question);
  const placed = (key: string, value: unknown) => {
    const values = name === undefined ? [key] : valuesIn(index, value);
    const isTooLong = values?.some((each) => typeof each === "string" && each.length > 256);
    return values === undefined || isTooLong ? [] : [{ row: { key, value }, equal: values }];
  };
  type Placed = ReturnType<typeof placed>[number];
  // In a unique index, a row that takes the values of a cursor also takes its position.
  const positionOf = (each: Placed) =>
    index.kind === "unique" && isComplete(each.equal) ? each.equal : [...each.equal, each.row.key];
  const order = (left: Placed, right: Placed): number =>
    (reverse ? -1 : 1) * compareValues(positionOf(left), positionOf(right));
  const [cursor] = last === undefined ? [] : placed(last.key, last.value);
  return [...rows]
    .flatMap(([key, value]) => placed(key, value))
    .filter((each) => compareValues(each.equal, equal) === 0)
    .filter((each) => (start ?? end) === undefined || each.equal[equal.length] !== undefined)
    .filter((each) => start === undefined || compareValues(each.equal, [...equal, start]) >= 0)
    .filter((each) => end === undefined || compareValues(each.equal, [...equal, end]) < 0)
    .filter((each) => cursor === undefined || order(each, cursor) > 0)
    .toSorted(order);
}

function indexOf({ indexes }: Table, { name }: Question): Omit<IndexDefinition, "name"> {
  return indexes.find((each) => each.name === name) ?? { kind: "index", fields: [] };
}
