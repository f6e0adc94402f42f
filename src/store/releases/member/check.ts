/**
 * Checks code against stored rows, and changes nothing. A starting member does this with its own copy of the data, and `quorate release
 * check` with a backup. `admission.ts` decides which findings hold an instance.
 */

import { createHash } from "node:crypto";
import { anyText, arrayOf, fields, natural, type Accepted } from "../../../raft/codec/rules.ts";
import type { Clock } from "../../../raft/interfaces/clock.ts";
import { format } from "../../../raft/util/format.ts";
import { oneOf, optional, trueOrFalse } from "../../../raft/util/check-options.ts";
import { pause } from "../../../raft/util/scope.ts";
import { identityOf, MAX_FIELD_LENGTH, prefixOf } from "../../modules/protocol/indexes.ts";
import type { IndexTarget } from "../../modules/protocol/indexes.ts";
import { tablesIn, type Module, type ModuleTable } from "../../modules/protocol/define-module.ts";
import {
  missingIn,
  newMigrationsIn,
  releaseOf,
  schemaSummaryRule,
  tableName,
} from "../protocol.ts";
import type { Release, ReleaseRecord, SchemaSummary } from "../protocol.ts";
import type { VersionedValue } from "../../protocol/results.ts";
import { inspectRow, INVALID_ROW_ADVICE, passedBy } from "../../modules/protocol/rows.ts";
import { fromStored, isStoredText, lengthOf, prefixIn, sameValue } from "../../protocol/values.ts";
import type { PlainValue, StoredValue } from "../../protocol/values.ts";
import { entriesOf, TOO_LONG } from "../../modules/state/indexes.ts";
import {
  compare,
  coversSummary,
  differences,
  missedIn,
  nameOf,
  summarize,
  questionOn,
  readingFrom,
  Shapes,
} from "./samples.ts";
import type { Coverage, Question, Reading, Sample } from "./samples.ts";

/** Maximum number of findings of each kind about the rows of a table. One more says that there are others. */
const MAX_FINDINGS = 20;

/** A batch of rows for the leader ends as soon as it exceeds this length. */
const BATCH_LENGTH = 64 * 1024;

/** Number of rows of each table whose defaults are compared before an instance can say ready, if no other one serves. */
const FIRST_ROWS = 1000;

/** To detect random results, a new migration runs twice on this many rows, and then only on samples and one row in `REPEAT_EVERY`. */
const REPEATED_ROWS = 10_000;
const REPEAT_EVERY = 17;

const OR_ACCEPT = 'Otherwise, as in a rollback, run "quorate release accept"';
const WAY_BACK = "give the old code that migration, followed by one that reverses it";

/** Delay before a default or a migration runs again. Without it, two results that use `new Date()` would almost always be equal. */
export const SECOND_RUN_AFTER_MS = 1000;

const findingRule = fields({
  /**
   * A `"change"` would harm the data, and a `"rename"` may do so. A `"row"` cannot be read, and a `"default"` changes what is read; both may
   * be old problems. A `"hint"` holds no instance.
   */
  kind: oneOf("change", "rename", "row", "default", "hint"),
  text: anyText,
  /** The first and the last affected row, with the prefix of their table, and the number of such rows. */
  key: optional(anyText),
  lastKey: optional(anyText),
  rows: natural,
  /** Hash of the old and the new default, in any order: a change and its reversal count as the same finding. Missing for a random default. */
  values: optional(natural),
});

export type Finding = Accepted<typeof findingRule>;

export const reportRule = fields({
  /** Whether the rows were validated. All findings of the kinds `"change"` and `"rename"` are known before that. */
  isDone: trueOrFalse,
  findings: arrayOf(findingRule),
  schemas: arrayOf(schemaSummaryRule),
});

export type Report = Accepted<typeof reportRule>;

type Row = VersionedValue & { readonly key: string };

/** The data to check. */
export interface Source {
  readonly record: ReleaseRecord;
  /** Yields the rows of a table in pages, because a promise for each row would take a tenth of the time. */
  readonly pagesOf: (prefix: string) => AsyncIterable<readonly Row[]>;
  /** The code that serves, with the prefixes of its tables that have schemas. A backup has none. */
  readonly leader?: {
    readonly schemas: readonly string[];
    readonly ask: (questions: readonly Question[]) => Promise<readonly Reading[]>;
  };
}

export class Check {
  readonly #release: Release;
  readonly #tables: ReadonlyMap<string, ModuleTable>;
  readonly #source: Source;
  readonly #clock: Clock;
  readonly #migrating: ReadonlySet<string>;
  #findings = new Map<string, Finding>();
  readonly #moved = new Set<string>();
  #samples: Sample[] = [];
  #sampledAt = -Infinity;
  readonly #coverage = new Map<ModuleTable, Coverage>();
  /** The prefixes of the tables with an impure migration. */
  readonly #impure = new Set<string>();
  /** Number of findings of each kind in each table. */
  #counts = new Map<string, number>();
  #scanned: { readonly table: string; readonly kind: Finding["kind"]; rows: number } | undefined;

  constructor(modules: readonly Module[], source: Source, clock: Clock) {
    this.#release = releaseOf(modules);
    this.#tables = tablesOf(modules);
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

  /** Looks for renamed modules and tables, and tries the new migrations on all rows. Returns the result of `#preview`. */
  async changes(): Promise<Report | undefined> {
    const missing = missingMigration(this.#release, this.#source.record);
    if (missing !== undefined) this.#add("change", missing);
    await this.#findRenames(this.#source.record.active ?? this.#release);
    for (const [prefix, table] of this.#tables) {
      if (!this.#migrating.has(prefix)) continue;
      await this.#scan(table, "change", Infinity);
      if (this.#source.record.active?.tables.some((each) => each.prefix === prefix))
        this.#add(
          "hint",
          `a new migration of ${tableName(prefix)} ends the plain rollback when it begins: to go back after that, ${WAY_BACK}`,
        );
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
    await this.#awaitSecondRun();
    for (const sample of this.#samples) {
      this.#checkMigrations(sample, true);
      // Without a leader, only the summary describes the old schema, and it can lack a default that a migration relies on.
      for (const name of this.#source.leader ? [] : missedIn(sample)) {
        const text = `a migration reads ${tableName(sample.table.prefix)}.${name}, which rows lack`;
        this.#add("hint", `${text}: if the old schema has a default, fill it in first`, sample.key);
      }
    }
    return this.#preview();
  }

  /**
   * Returns an early report from the first rows of each table, without asking the leader. Returns `undefined` if those rows do not exercise all
   * defaults of the former schema. The findings are not kept, because `rows` repeats the check more thoroughly.
   */
  async #preview(): Promise<Report | undefined> {
    const [findings, counts, samples] = [
      new Map(this.#findings),
      new Map(this.#counts),
      [...this.#samples],
    ];
    for (const table of this.#tables.values())
      if (!this.#migrating.has(table.prefix) && this.#hasSchema(table))
        await this.#scan(table, "row", Infinity, FIRST_ROWS);
    this.#findings = new Map(findings);
    this.#compare(this.#comparable, []);
    const isEnough = [...this.#coverage].every(([table, { isWhole }]) => {
      const [summary, own] = [
        this.#summaryOf(table.prefix),
        this.#samples.filter((each) => each.table === table),
      ];
      return isWhole || summary === undefined || coversSummary(summary, own);
    });
    const report = isEnough ? this.#report(false) : undefined;
    [this.#findings, this.#counts, this.#samples] = [findings, counts, samples];
    return report;
  }

  get #comparable(): Sample[] {
    return this.#samples.filter(
      ({ table }) => this.#hasSchema(table) && !this.#impure.has(table.prefix),
    );
  }

  async #awaitSecondRun(): Promise<void> {
    const leftMs = this.#sampledAt + SECOND_RUN_AFTER_MS - this.#clock.now();
    if (leftMs > 0) await pause(this.#clock, Math.ceil(leftMs));
  }

  /** The identities of the indexes that the dry run in `changes` has left unchanged, although their tables have new migrations. */
  get kept(): readonly string[] {
    const tried = this.#release.indexes.filter((each) => this.#migrating.has(prefixOf(each)));
    return tried.map(identityOf).filter((each) => !this.#moved.has(each));
  }

  /** Validates the rows of the other tables for `limitMs` in total. Without a limit, it also checks their indexes, which a cluster does in their builds. */
  async rows(limitMs: number): Promise<Report> {
    const end = this.#clock.now() + limitMs;
    const tables = [...this.#tables.values()].filter(
      (table) =>
        !this.#migrating.has(table.prefix) &&
        (this.#hasSchema(table) || (end === Infinity && table.indexes.length > 0)),
    );
    for (const [at, table] of tables.entries())
      await this.#scan(table, "row", (end - this.#clock.now()) / (tables.length - at));
    const samples = this.#comparable;
    await this.#awaitSecondRun();
    while (samples.length > 0) {
      let length = 0;
      const last = samples.findIndex(
        ({ key, value }) => (length += key.length + lengthOf(value)) > BATCH_LENGTH,
      );
      const batch = samples.splice(0, last + 1 || Infinity);
      this.#compare(batch, (await this.#ask(batch)) ?? []);
    }
    const report = this.#report(true);
    this.#samples = [];
    return report;
  }

  #hasSchema({ prefix, parse }: ModuleTable): boolean {
    return (
      (parse ?? this.#summaryOf(prefix)) !== undefined ||
      this.#source.leader?.schemas.includes(prefix) === true
    );
  }

  #summaryOf(prefix: string): SchemaSummary | undefined {
    return this.#source.record.schemas?.find((each) => each.prefix === prefix);
  }

  #ask(samples: readonly Sample[]): Promise<readonly Reading[]> | undefined {
    return this.#source.leader?.ask(
      samples.map((sample) => {
        const [question, isCut] = questionOn(sample);
        if (isCut) this.#addLimit(sample.table, "has looked for renames in only some fields");
        return question;
      }),
    );
  }

  /** Compares the defaults of some rows with those of a second read, and with those of the leader or else of the summary. */
  #compare(samples: readonly Sample[], readings: readonly Reading[]): void {
    for (const sample of samples) {
      const { table, key, value, found } = sample;
      const label = tableName(table.prefix);
      const { output = found.output } = inspectRow(table, "", found.migrated ?? value, Infinity);
      const unstable = new Set(differences(found.output, output).map(nameOf));
      for (const name of unstable) {
        const advice = "make the field optional, and let a command store its value";
        this.#add(
          "default",
          `the default of ${label}.${name} differs at each read: ${advice}`,
          key,
        );
      }
      const summary = this.#summaryOf(table.prefix);
      const reading =
        readings.find((each) => each.key === key) ?? (summary && readingFrom(summary, sample));
      if (reading === undefined) continue;
      const { lost, added } = compare(sample, reading, unstable);
      const migration = table.migrations[reading.passed]?.name;
      const problem = migration
        ? `is lost, because the migration "${migration}" gets rows without defaults: let it fill in the old value first`
        : `has changed or is gone, which would change stored rows: keep it, or store the old value with a migration. ${OR_ACCEPT}`;
      for (const { name, values } of lost) {
        const subject = `the default of ${label}.${name}`;
        if (!migration && values[1] === undefined && summary?.wereOptional.includes(name))
          this.#add("hint", `${subject} is gone, so the field is optional again`, key);
        else this.#add("default", `${subject} ${problem}`, key, values);
      }
      if (added.length === 0 || reading.known.length === 0) continue;
      const text = `rows of ${label} would lose ${reading.known.join(", ")} and get a default for ${added.join(", ")}`;
      this.#add("default", `${text}: if you rename a field, migrate it. ${OR_ACCEPT}`, key, []);
    }
  }

  async #findRenames({ tables }: Release): Promise<void> {
    const former = tables.map(({ prefix }) => prefix);
    const empty: string[] = [];
    const gone = former.filter((prefix) => !this.#tables.has(prefix));
    for (const prefix of gone.length > 0 ? this.#tables.keys() : [])
      if (!former.includes(prefix) && !(await this.#hasRows(prefix))) empty.push(prefix);
    for (const prefix of empty.length > 0 ? gone : []) {
      if (!(await this.#hasRows(prefix))) continue;
      const [module, name] = prefix.split("/");
      const remedies = empty.map((each) =>
        each.startsWith(`${module}/`)
          ? `to rename it within ${module}, add .storedAs("${name}")`
          : `to keep its rows, leave it in a module with the name ${module}, which is a part of their keys`,
      );
      const text = `the table ${tableName(prefix)} is gone although it has rows, and ${empty.map(tableName).join(" or ")} is new and empty`;
      this.#add("rename", `${text}: ${[...new Set(remedies)].join("; ")}. ${OR_ACCEPT}`);
    }
  }

  async #hasRows(prefix: string): Promise<boolean> {
    for await (const rows of this.#source.pagesOf(prefix)) if (rows.length > 0) return true;
    return false;
  }

  async #scan(
    table: ModuleTable,
    kind: Finding["kind"],
    limitMs: number,
    maxRows = Infinity,
  ): Promise<void> {
    const [{ prefix }, label] = [table, tableName(table.prefix)];
    const end = this.#clock.now() + limitMs;
    const indexes = limitMs === Infinity ? table.indexes : [];
    /** Hashes of the unique entries, which need about 40 bytes per row. */
    const taken = new Set<number>();
    const [shapes, summary] = [new Shapes(), this.#summaryOf(prefix)];
    const scanned = (this.#scanned = { table: label, kind, rows: 0 });
    const coverage: Coverage = { isWhole: true, index: 0 };
    this.#coverage.set(table, coverage);
    scan: for await (const rows of this.#source.pagesOf(prefix))
      for (const row of rows) {
        if (scanned.rows === maxRows || (scanned.rows > 0 && this.#clock.now() > end)) {
          coverage.isWhole = false;
          this.#addLimit(table, `has had time for only ${scanned.rows} rows`);
          break scan;
        }
        scanned.rows += 1;
        const { key, value, modifiedIndex } = row;
        const passed = passedBy(this.#source.record.begun, prefix, modifiedIndex);
        const found = inspectRow(table, key.slice(prefix.length), value, passed);
        const sample = { table, key, value, modifiedIndex, passed, found };
        const data = (found.steps ? undefined : found.data) ?? fromStored(value);
        if (coverage.index !== undefined)
          coverage.index = found.steps ? undefined : Math.max(coverage.index, modifiedIndex);
        const advice =
          passed < table.migrations.length
            ? "correct the migration or the row"
            : INVALID_ROW_ADVICE;
        if (found.problem !== undefined)
          this.#add(kind, `a row of ${label} ${found.problem}: ${advice}`, key);
        else if (shapes.takes(sample, data, summary)) {
          this.#samples.push(sample);
          if (kind === "change" || found.defaults?.length) this.#sampledAt = this.#clock.now();
        }
        if (kind === "change")
          this.#checkMigrations(
            sample,
            scanned.rows <= REPEATED_ROWS || scanned.rows % REPEAT_EVERY === 0,
          );
        if (found.hidden.length > 0)
          this.#add(
            "hint",
            `rows of ${label} have fields that the schema lacks, and keep them: only a migration erases a field`,
            key,
          );
        for (const text of this.#conflictsOf(indexes, sample, data, taken))
          this.#add(kind, `a row of ${label} ${text}: change or delete it`, key);
      }
    if (kind === "change" && scanned.rows > REPEATED_ROWS)
      this.#addLimit(table, "has looked for random results of a migration in only some rows");
    if (shapes.isFull && this.#hasSchema(table))
      this.#addLimit(table, "has compared the defaults in only some of the many shapes");
  }

  /** Checks the results of the new migrations of a row. Reads run them until the row is rewritten, so all runs must agree. */
  #checkMigrations(
    { table, key, value, passed, found: { steps = [] } }: Sample,
    repeats: boolean,
  ): void {
    const begun = passedBy(this.#source.record.begun, table.prefix, Infinity);
    for (const [at, result] of steps.entries()) {
      const [migration, input] = [table.migrations[passed + at], steps[at - 1] ?? value];
      if (migration === undefined || passed + at < begun) continue;
      const subject = `the migration "${migration.name}" of ${tableName(table.prefix)}`;
      const again =
        repeats &&
        inspectRow({ migrations: [migration] }, key.slice(table.prefix.length), input, 0);
      if (again && !sameValue(result, again.migrated ?? result)) {
        this.#impure.add(table.prefix);
        const advice =
          "use only the row and its key, and let a command store random values and times";
        this.#add("change", `${subject} returns something else at each run: ${advice}`);
      }
      const [before, after] = [kindOf(input), kindOf(result)];
      const isValidated = table.parse !== undefined && at === steps.length - 1;
      if (before !== undefined && before !== after && !isValidated) {
        const advice = 'return the whole row, or run "quorate release accept" if that is intended';
        this.#add("change", `${subject} turns ${before} into something else: ${advice}`);
      }
    }
  }

  *#conflictsOf(
    indexes: readonly IndexTarget[],
    { key, found: { migrated, data } }: Sample,
    former: PlainValue,
    taken: Set<number>,
  ) {
    if (indexes.length === 0) return;
    const before = entriesOf(indexes, key, former);
    const after =
      migrated === undefined ? before : entriesOf(indexes, key, data ?? fromStored(migrated));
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

  #addLimit({ prefix }: ModuleTable, text: string): void {
    this.#add("hint", `the check ${text} of ${tableName(prefix)}`);
  }

  #add(kind: Finding["kind"], whole: string, key?: string, values?: readonly unknown[]): void {
    let text = whole.length > 1000 ? `${whole.slice(0, 700)}...${whole.slice(-300)}` : whole;
    if (key !== undefined && !this.#findings.has(text)) {
      const prefix = prefixIn(key);
      const count = (this.#counts.get(kind + prefix) ?? 0) + 1;
      this.#counts.set(kind + prefix, count);
      if (count > MAX_FINDINGS)
        text = `the table ${tableName(prefix)} has more ${kind === "default" ? "defaults" : "rows"} with problems than are listed: correct the others first`;
    }
    const known = this.#findings.get(text);
    this.#findings.set(text, {
      kind,
      text,
      key: known?.key ?? key,
      lastKey: key,
      rows: (known?.rows ?? 0) + 1,
      values:
        known?.values ??
        (values &&
          hashOf(
            values
              .map((each) => JSON.stringify([each]))
              .toSorted()
              .join(),
          )),
    });
  }

  #report(isDone: boolean): Report {
    const schemas = [...this.#coverage].flatMap(([table, coverage]) => {
      if (table.parse === undefined) return [];
      const samples = this.#samples.filter((each) => each.table === table);
      const [summary, isCut] = summarize(table, samples, coverage, this.#summaryOf(table.prefix));
      if (isCut) this.#addLimit(table, "can tell later releases only some of the defaults");
      return summary;
    });
    return { isDone, findings: [...this.#findings.values()], schemas };
  }
}

/** Returns the tables of some modules by their prefixes. */
export function tablesOf(modules: readonly Module[]): ReadonlyMap<string, ModuleTable> {
  return new Map(modules.flatMap(tablesIn).map((table) => [table.prefix, table]));
}

/** Returns the problem if a release lacks a migration that has begun. */
export function missingMigration(
  { tables }: Release,
  { begun }: ReleaseRecord,
): string | undefined {
  const missing = missingIn(tables, begun);
  if (missing === undefined) return undefined;
  const subject = `the table ${tableName(missing.prefix)}`;
  const own = tables.find(({ prefix }) => prefix === missing.prefix)?.migrations;
  const names = begun.flatMap(({ prefix, name }) => (prefix === missing.prefix ? name : []));
  const lacking = names.filter((name) => !own?.includes(name));
  return lacking.length === 0
    ? `${subject} has its migrations in another order than they have run: begin with "${names.join('", "')}", and append the others`
    : `${subject} lacks the migration "${lacking.join('" and "')}", which has changed its rows, so a plain rollback is no longer possible: deploy the newer code again, or ${WAY_BACK}`;
}

export function describeFinding({ kind, text, key, rows }: Finding): string {
  // The time limit of `rows` can end the count early.
  const more = ` and ${kind === "change" ? "" : "at least "}${rows - 1} more`;
  return key === undefined ? text : `${text} (${format(key)}${rows > 1 ? more : ""})`;
}

function kindOf(value: StoredValue): string | undefined {
  if (!isStoredText(value) || /^{"\$(bytes|date)"/.test(value.json)) return undefined;
  return { "{": "an object", "[": "an array" }[value.json.charAt(0)];
}

/** Returns a hash of 53 bits. With a million texts, about one check in 20,000 has a collision. */
function hashOf(text: string): number {
  return Number(createHash("sha256").update(text).digest().readBigUInt64BE() >> 11n);
}
