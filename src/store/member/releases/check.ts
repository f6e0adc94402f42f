/**
 * Checks code against stored rows, and changes nothing. A starting member does this with its own copy of the data, and `quorate release
 * check` with a backup. `admission.ts` decides which findings hold an instance.
 */

import { createHash } from "node:crypto";
import { anyText, arrayOf, fields, natural } from "../../../raft/codec/rules.ts";
import type { Accepted } from "../../../raft/codec/rules.ts";
import type { Clock } from "../../../raft/interfaces/clock.ts";
import { format, oneOf, optional, trueOrFalse } from "../../../raft/util/check-options.ts";
import { pause } from "../../../raft/util/scope.ts";
import { identityOf, MAX_FIELD_LENGTH, prefixOf } from "../../protocol/indexes.ts";
import type { IndexTarget } from "../../protocol/indexes.ts";
import { tablesIn } from "../../protocol/define-machine.ts";
import type { Machine, MachineTable } from "../../protocol/define-machine.ts";
import { missingIn, newMigrationsIn, releaseOf, tableName } from "../../protocol/releases.ts";
import type { Release, ReleaseRecord } from "../../protocol/releases.ts";
import type { VersionedValue } from "../../protocol/results.ts";
import { inspectRow, passedBy } from "../../protocol/rows.ts";
import { prefixIn } from "../../protocol/values.ts";
import type { StoredValue } from "../../protocol/values.ts";
import { entriesOf, TOO_LONG } from "../../state/indexes.ts";

/** Maximum number of findings of each kind, and of defaults, in a report. */
const MAX_FINDINGS = 20;

/** Two immediate runs of a default such as `new Date()` almost always agree. */
export const SECOND_RUN_AFTER_MS = 1000;

const findingRule = fields({
  /** A `"change"` would harm the data. A `"row"` cannot be read, which may be an old problem. A `"hint"` holds no instance. */
  kind: oneOf("change", "row", "hint"),
  text: anyText,
  /** The first and the last affected row, with the prefix of their table, and the number of such rows. */
  key: optional(anyText),
  lastKey: optional(anyText),
  rows: natural,
});

export type Finding = Accepted<typeof findingRule>;

export const reportRule = fields({
  /** Whether the rows were validated. All findings of the kind `"change"` are known before that. */
  isDone: trueOrFalse,
  findings: arrayOf(findingRule),
  /** For each field that a schema fills in: a row that needs it, a hash of the value, and the fields that the schema strips there. */
  defaults: arrayOf(
    fields({ key: anyText, path: anyText, hash: natural, hidden: arrayOf(anyText) }),
  ),
});

export type Report = Accepted<typeof reportRule>;

type Row = VersionedValue & { readonly key: string };

/** The data to check. */
export interface Source {
  readonly record: ReleaseRecord;
  readonly rowsOf: (prefix: string) => AsyncIterable<Row>;
}

export class Check {
  readonly #release: Release;
  readonly #tables: ReadonlyMap<string, MachineTable>;
  readonly #source: Source;
  readonly #clock: Clock;
  readonly #migrating: ReadonlySet<string>;
  readonly #findings = new Map<string, Finding>();
  readonly #moved = new Set<string>();
  readonly #defaults = new Map<
    string,
    { row: Row; path: string; hash: number; hidden: readonly string[] }
  >();
  #scanned: { readonly table: string; readonly kind: Finding["kind"]; rows: number } | undefined;

  constructor(machines: readonly Machine[], source: Source, clock: Clock) {
    this.#release = releaseOf(machines);
    this.#tables = tablesOf(machines);
    this.#source = source;
    this.#clock = clock;
    this.#migrating = new Set(
      newMigrationsIn(this.#release, source.record.begun).map(({ prefix }) => prefix),
    );
  }

  /** Describes the present phase. The text follows the name of a member. */
  get progress(): string {
    if (this.#scanned === undefined) return "checks its release";
    const { table, kind, rows } = this.#scanned;
    const activity = kind === "change" ? "tries its new migrations on all" : "validates";
    return `${activity} rows of ${table}: ${rows} so far`;
  }

  /** Looks for renamed machines and tables, and tries the new migrations on all rows. */
  async changes(): Promise<Report> {
    const missing = missingMigration(this.#release, this.#source.record);
    if (missing !== undefined) this.#add("change", missing);
    await this.#findRenames(this.#source.record.inForce ?? this.#release);
    for (const prefix of this.#migrating) {
      await this.#scan(prefix, "change", Infinity);
      const text =
        "calls of db.table() and transactions on it can fail during the rollout, but commands and queries keep working";
      this.#add("hint", `the table ${tableName(prefix)} has a new migration: ${text}`);
    }
    for (const index of this.#release.indexes.filter((each) => this.#moved.has(identityOf(each)))) {
      const calls = index.kind === "unique" ? "its reads and new values" : "its reads";
      this.#add(
        "hint",
        `a migration changes the index ${index.name} of ${tableName(prefixOf(index))}, so ${calls} wait until all rows are migrated`,
      );
    }
    return this.#report(false);
  }

  /** The identities of the indexes whose tables have new migrations, which have changed no entry in `changes`. */
  get kept(): readonly string[] {
    const tried = this.#release.indexes.filter((each) => this.#migrating.has(prefixOf(each)));
    return tried.map(identityOf).filter((each) => !this.#moved.has(each));
  }

  /** Validates the rows of the other tables for `limitMs` in total. Without a limit, it also checks their indexes, which a cluster does in their builds. */
  async rows(limitMs: number): Promise<Report> {
    const end = this.#clock.now() + limitMs;
    const tables = [...this.#tables].filter(
      ([prefix, { parse, indexes }]) =>
        !this.#migrating.has(prefix) && (parse || (end === Infinity && indexes.length > 0)),
    );
    for (const [at, [prefix]] of tables.entries())
      await this.#scan(prefix, "row", (end - this.#clock.now()) / (tables.length - at));
    if (this.#defaults.size > 0) await pause(this.#clock, SECOND_RUN_AFTER_MS);
    for (const { row, path, hash } of this.#defaults.values())
      if (this.#inspect(row).defaults.get(path) !== hash)
        this.#add(
          "row",
          `the default of ${tableName(prefixIn(row.key))}.${path} differs at each read: store it with a migration`,
          row.key,
        );
    return this.#report(true);
  }

  async #findRenames(former: Release): Promise<void> {
    const [lost, added] = differences(former.machines, this.#release.machines, ({ name }) => name);
    if (lost.length > 0 && added.length > 0)
      return this.#add(
        "change",
        `the machine ${lost[0]} is gone and ${added[0]} is new, which looks like a rename: keep the name, because it is a part of the keys`,
      );
    const [gone, fresh] = differences(former.tables, this.#release.tables, ({ prefix }) => prefix);
    const abandoned = await this.#firstOf(fresh.length > 0 ? gone : [], true);
    const empty = abandoned && (await this.#firstOf(fresh, false));
    if (abandoned === undefined || empty === undefined) return;
    const text = `the table ${tableName(abandoned)} is gone although it has rows, and ${tableName(empty)} is new and empty`;
    this.#add(
      "change",
      `${text}: if that is a rename, add .storedAs("${abandoned.split("/")[1]}")`,
    );
  }

  async #firstOf(prefixes: readonly string[], hasRows: boolean): Promise<string | undefined> {
    for (const prefix of prefixes) {
      const rows = this.#source.rowsOf(prefix)[Symbol.asyncIterator]();
      const { done = false } = await rows.next();
      await rows.return?.();
      if (done !== hasRows) return prefix;
    }
    return undefined;
  }

  async #scan(prefix: string, kind: Finding["kind"], limitMs: number): Promise<void> {
    const [table, end] = [tableName(prefix), this.#clock.now() + limitMs];
    const indexes =
      limitMs === Infinity ? this.#release.indexes.filter((each) => prefixOf(each) === prefix) : [];
    /** Hashes of the unique entries, which need about 40 bytes per row. */
    const taken = new Set<number>();
    const scanned = (this.#scanned = { table, kind, rows: 0 });
    for await (const row of this.#source.rowsOf(prefix)) {
      scanned.rows += 1;
      const { problem, migrated, defaults, hidden = [] } = this.#inspect(row);
      if (problem !== undefined)
        this.#add(
          kind,
          `a row of ${table} ${problem}: correct the rows or the code, or add a migration`,
          row.key,
        );
      if (hidden.length > 0)
        this.#add(
          "hint",
          `rows of ${table} have fields that the schema lacks, and keep them: only a migration erases a field`,
          row.key,
        );
      for (const [path, hash] of defaults) this.#noteDefault(row, path, hash, hidden);
      for (const text of this.#conflictsOf(indexes, row, migrated, taken))
        this.#add(kind, `a row of ${table} ${text}: change or delete it`, row.key);
      if (this.#clock.now() > end) return;
    }
  }

  /** Prefers a row with many stripped fields, because one of them may be the former name of this field. */
  #noteDefault(row: Row, path: string, hash: number, all: readonly string[]): void {
    const [id, hidden] = [prefixIn(row.key) + path, all.slice(0, MAX_FINDINGS)];
    const known = this.#defaults.get(id);
    if (known ? hidden.length >= known.hidden.length : this.#defaults.size < MAX_FINDINGS)
      this.#defaults.set(id, { row, path, hash, hidden });
  }

  *#conflictsOf(
    indexes: readonly IndexTarget[],
    row: Row,
    migrated: StoredValue | undefined,
    taken: Set<number>,
  ) {
    if (indexes.length === 0) return;
    const before = entriesOf(indexes, row.key, row.value);
    const after = migrated === undefined ? before : entriesOf(indexes, row.key, migrated);
    for (const [at, index] of indexes.entries()) {
      const entry = after[at];
      if (entry !== before[at]) this.#moved.add(identityOf(index));
      if (entry === TOO_LONG)
        yield `has a string of more than ${MAX_FIELD_LENGTH} characters in the index ${index.name}`;
      else if (
        entry !== undefined &&
        index.kind === "unique" &&
        taken.size === taken.add(hashOf(entry)).size
      )
        yield `has the same ${index.fields.join(" and ")} as another one in the unique index ${index.name}`;
    }
  }

  #inspect(row: Row) {
    return inspect(this.#tables, this.#source.record, row);
  }

  #add(kind: Finding["kind"], whole: string, key?: string): void {
    const text = whole.slice(0, 500);
    const known = this.#findings.get(text);
    if (
      known === undefined &&
      [...this.#findings.values()].filter((each) => each.kind === kind).length === MAX_FINDINGS
    )
      return;
    this.#findings.set(text, {
      kind,
      text,
      key: known?.key ?? key,
      lastKey: key,
      rows: (known?.rows ?? 0) + 1,
    });
  }

  #report(isDone: boolean): Report {
    const defaults = [...this.#defaults.values()].map(({ row, ...rest }) => ({
      key: row.key,
      ...rest,
    }));
    return { isDone, findings: [...this.#findings.values()], defaults };
  }
}

/** Returns the tables of some machines by their prefixes. */
export function tablesOf(machines: readonly Machine[]): ReadonlyMap<string, MachineTable> {
  return new Map(machines.flatMap(tablesIn).map((table) => [table.prefix, table]));
}

/** Describes how code with these tables reads a row. `defaults` has the hashes of the filled fields by their paths. */
export function inspect(
  tables: ReadonlyMap<string, MachineTable>,
  { begun }: ReleaseRecord,
  { key, value, modifiedIndex }: Row,
) {
  const prefix = prefixIn(key);
  const table = tables.get(prefix);
  const found =
    table &&
    inspectRow(table, key.slice(prefix.length), value, passedBy(begun, prefix, modifiedIndex));
  const filled = Object.entries(JSON.parse(found?.defaults ?? "{}") as object);
  return {
    ...found,
    defaults: new Map(filled.map(([path, each]) => [path, hashOf(JSON.stringify(each))])),
  };
}

/** Returns the problem if a release lacks a migration that has begun. */
export function missingMigration(
  { tables }: Release,
  { begun }: ReleaseRecord,
): string | undefined {
  const missing = missingIn(tables, begun);
  const advice = "keep that migration, and append one that reverses it";
  return (
    missing &&
    `the table ${tableName(missing.prefix)} lacks the migration "${missing.name}", which has changed its rows: ${advice}`
  );
}

export function describeFinding({ kind, text, key, rows }: Finding): string {
  // The time limit of `rows` can end the count early.
  const more = ` and ${kind === "change" ? "" : "at least "}${rows - 1} more`;
  return key === undefined ? text : `${text} (${format(key)}${rows > 1 ? more : ""})`;
}

/** Returns the names that only the first list has, and those that only the second one has. */
function differences<Item>(
  first: readonly Item[],
  second: readonly Item[],
  nameOf: (item: Item) => string,
) {
  const [left, right] = [first.map(nameOf), second.map(nameOf)];
  return [
    left.filter((name) => !right.includes(name)),
    right.filter((name) => !left.includes(name)),
  ] as const;
}

/** Two of a million texts get the same 53 bits once in 20,000 checks. */
function hashOf(text: string): number {
  return Number(createHash("sha256").update(text).digest().readBigUInt64BE() >> 11n);
}
