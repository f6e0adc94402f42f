/** The active release, and the migrations that have begun. `releases/member/plan.ts` decides when another release follows. */

import type { StateTable, Tables } from "../../../raft/interfaces/tables.ts";
import type { StoreCommand } from "../../protocol/commands.ts";
import { migrationMarkOf, missingIn, newMigrationsIn } from "../protocol.ts";
import type { BegunMigration, MigrationInfo, ReleaseRecord } from "../protocol.ts";
import type { Moment } from "../../state/moment.ts";
import { plainCodec } from "../../state/record-codecs.ts";
import type { VersionedValue } from "../../protocol/results.ts";
import { lastPassed } from "../../modules/protocol/rows.ts";
import { prefixIn } from "../../protocol/values.ts";

/** The progress of a migration. The pass of a table's last migration also does the work of the earlier ones. */
export interface Pass extends Omit<MigrationInfo, "module" | "table"> {
  readonly prefix: string;
  /** The first key that the pass has not reached. Missing at its end. */
  readonly next?: string | undefined;
  /** The term in which the pass has started, or was last repeated. */
  readonly term?: number;
}

/** Number of failed rows whose keys a pass keeps. */
const LISTED_FAILURES = 20;

/** Maximum number of `wanted` rows. */
const MAX_WANTED = 500;

const NO_FAILURES = { failedRows: 0, failures: [] };

/** Key of the only record. */
const KEY = "all";

export class Releases {
  /** Each change replaces the record. */
  record: ReleaseRecord = { begun: [] };
  /** One for each migration that has begun. Each change replaces the list. */
  passes: readonly Pass[] = [];
  /** The old rows for which writes have waited, the latest last. The leader migrates them out of turn. No result depends on them. */
  readonly wanted: Set<string> = new Set();
  readonly #table: StateTable<ReleaseRecord>;
  readonly #passes: StateTable<readonly Pass[]>;
  readonly #byTable = new Map<string, readonly BegunMigration[]>();
  #marks: readonly string[] = [];

  constructor(tables: Tables) {
    this.#table = tables.table("releases", plainCodec());
    this.#passes = tables.table("migrations", plainCodec());
  }

  /** Reads the record, after the tables were opened or restored. */
  load(): void {
    this.record = this.#table.get(KEY) ?? { begun: [] };
    this.passes = this.#passes.get(KEY) ?? [];
    this.#marks = this.record.active ? migrationMarkOf(this.record.active).split(" ") : [];
    this.#byTable.clear();
    for (const each of this.record.begun)
      this.#byTable.set(each.prefix, [...(this.begunFor(each.prefix) ?? []), each]);
  }

  /** Activates a release, if it may follow the present one. Returns whether it has done so. */
  begin(
    { release, after, isLost }: StoreCommand<"begin-release">,
    { index, time }: Moment,
  ): boolean {
    const { active, begun, lost, schemas } = this.record;
    if (after !== active?.id || missingIn(release.tables, begun) !== undefined) return false;
    const added = newMigrationsIn(release, begun);
    this.record = {
      active: release,
      ...(schemas && { schemas }),
      begun: [...begun, ...added.map((each) => ({ ...each, index }))],
      lost:
        isLost === true && after !== undefined
          ? { id: after, time, ...(lost?.id === after && { before: lost.time }) }
          : lost,
    };
    this.#table.set(KEY, this.record);
    for (const { prefix, name } of added)
      this.#save([
        ...this.passes.map((each) =>
          each.prefix === prefix ? { ...each, ...NO_FAILURES, next: undefined } : each,
        ),
        { prefix, name, state: "running", rows: 0, ...NO_FAILURES, next: prefix },
      ]);
    this.load();
    return true;
  }

  takeOver({ term, schemas }: StoreCommand<"take-over">): void {
    this.#table.set(KEY, (this.record = { ...this.record, term, ...(schemas && { schemas }) }));
  }

  /** Returns whether a migration of a table has begun, and its pass has not gone through the table yet. */
  isMigrating(prefix: string): boolean {
    return this.passOf(prefix)?.state === "running";
  }

  passOf(prefix: string): Pass | undefined {
    return this.passes.findLast((each) => each.prefix === prefix);
  }

  /** Returns the migrations that have begun in the table of a key, if there are any. */
  begunFor(key: string): readonly BegunMigration[] | undefined {
    return this.#byTable.size === 0 ? undefined : this.#byTable.get(prefixIn(key));
  }

  /** Adds the last migration that a row has passed. */
  marked<Row extends VersionedValue | undefined>(key: string, row: Row): Row {
    const migration = row && lastPassed(this.begunFor(key), row.modifiedIndex);
    return migration === undefined ? row : { ...row, migration };
  }

  /** Returns whether a row exists, and has yet to pass a migration. */
  isOld(key: string, row: VersionedValue | undefined): boolean {
    return row !== undefined && row.modifiedIndex <= (this.begunFor(key)?.at(-1)?.index ?? -1);
  }

  /** Returns whether a row is old, and a pass has yet to reach it. */
  awaitsPass(key: string, row: VersionedValue | undefined): boolean {
    const next = this.isOld(key, row) ? this.passOf(prefixIn(key))?.next : undefined;
    return next !== undefined && key >= next;
  }

  want(key: string): void {
    if (this.wanted.add(key).size > MAX_WANTED)
      this.wanted.delete(this.wanted.values().next().value ?? key);
  }

  /** Returns whether code with this `migrationMarkOf` has the migrations of the active release, in the modules that both have. */
  fits(mark: string): boolean {
    return mark.split(" ").every((own) => {
      const module = own.slice(0, own.indexOf("/") + 1);
      return (this.#marks.find((each) => each.startsWith(module)) ?? own) === own;
    });
  }

  /** Records the next step of a pass, whose rows the caller has written. */
  advance(pass: Pass, { prefix, term, rows, next }: StoreCommand<"migrate-rows">): void {
    // Failures beyond `next` come from `wanted` rows. They are counted later, when the pass reaches them.
    const failed = rows.flatMap(({ key, problem: message }) =>
      message === undefined || (next !== undefined && key >= next)
        ? []
        : { key: key.slice(prefix.length), message },
    );
    const former = pass.next === undefined ? { ...NO_FAILURES, term } : { term, ...pass };
    const progress = {
      next,
      term: former.term,
      failedRows: former.failedRows + failed.length,
      failures: [...former.failures, ...failed].slice(0, LISTED_FAILURES),
    };
    const advanced = (each: Pass): Pass => ({
      ...each,
      ...(each === pass && progress),
      state: next === undefined ? "done" : each.state,
      rows: each.rows + rows.filter(({ problem }) => problem === undefined).length,
    });
    const takesPart = (each: Pass) =>
      each === pass || (each.prefix === prefix && each.state === "running");
    this.#save(this.passes.map((each) => (takesPart(each) ? advanced(each) : each)));
  }

  /** Lists the migrations, without the failed rows that were overwritten or deleted since. */
  list(get: (key: string) => VersionedValue | undefined): readonly MigrationInfo[] {
    return this.passes.map(({ prefix, name, state, rows, ...pass }) => {
      const [module = "", table = ""] = prefix.split("/");
      const failures = pass.failures.filter(({ key }) => this.isOld(prefix, get(prefix + key)));
      const failedRows = pass.failedRows - pass.failures.length + failures.length;
      return { module, table, name, state, rows, failedRows, failures };
    });
  }

  #save(passes: readonly Pass[]): void {
    this.#passes.set(KEY, (this.passes = passes));
  }

  /** Returns whether the release that a command names is active. */
  allow({ release }: StoreCommand<"effects" | "declare-indexes">): boolean {
    return release === this.record.active?.id;
  }
}

/** Returns the first key of the next step. A repeat begins at the first row that has failed. */
export function startOf({ prefix, next, failures }: Pass): string {
  return next ?? prefix + (failures[0]?.key ?? "");
}
