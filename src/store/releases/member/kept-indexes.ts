/**
 * Finds the indexes whose entries the new migrations of this member leave unchanged, so that calls need not wait for the pass.
 *
 * The dry run alone cannot tell, because old code goes on writing until a migration begins. So the member also tries each later row. When the
 * migration begins, all indexes of its table wait, and a leader that has seen all rows frees the unchanged ones.
 */

import type { Clock } from "../../../raft/interfaces/clock.ts";
import type { KeyChange } from "../../watch/protocol/changes.ts";
import { indexesOf, tablesIn } from "../../modules/protocol/define-module.ts";
import type { Module, ModuleTable } from "../../modules/protocol/define-module.ts";
import { identityOf, prefixOf, type IndexTarget } from "../../modules/protocol/indexes.ts";
import {
  inspectRow,
  lastMigrationOf,
  passedBy,
  type Inspection,
} from "../../modules/protocol/rows.ts";
import { fromStored, type StoredValue } from "../../protocol/values.ts";
import { entriesOf, type Index } from "../../modules/state/indexes.ts";
import type { Releases } from "../state/releases.ts";

/** Maximum number of changes that are tried in one turn, and that wait for it. Beyond that, the dry run is repeated. */
const CHANGES_PER_TURN = 500;
const MAX_UNTRIED = 50_000;

export class KeptIndexes {
  readonly #tables: readonly ModuleTable[];
  readonly #indexes: readonly IndexTarget[];
  readonly #releases: Releases;
  readonly #clock: Clock;
  readonly #repeat: () => void;
  /** The identities of the indexes that the last dry run has `kept`, and of those that a row has `moved` since its start. */
  #run: { kept?: readonly string[]; readonly moved: Set<string> } | undefined;
  readonly #untried: KeyChange[] = [];

  /** `repeat` asks for a new dry run. It may ignore the request, because each read asks again until a dry run has finished. */
  constructor(modules: readonly Module[], releases: Releases, clock: Clock, repeat: () => void) {
    this.#tables = modules
      .flatMap(tablesIn)
      .filter((each) => each.migrations[0] && each.indexes[0]);
    this.#indexes = modules.flatMap(indexesOf);
    this.#releases = releases;
    this.#clock = clock;
    this.#repeat = repeat;
  }

  has(index: IndexTarget): boolean {
    const [{ kept = [], moved } = {}, identity] = [this.#run, identityOf(index)];
    return this.#untried.length === 0 && kept.includes(identity) && !moved?.has(identity);
  }

  /** Returns whether code with this last migration may read an index before that migration begins. */
  staysUpTo(index: Index, migration: string | undefined): boolean {
    const table = this.#tables.find(({ prefix }) => prefix === index.prefix);
    if (!table || !this.#isAhead(table) || lastMigrationOf(table) !== migration) return false;
    if (this.#run?.kept === undefined) this.#clock.defer(this.#repeatIfNeeded);
    // Under steady writes, some changes are always untried, and `has` would never return true.
    this.#trySome();
    return this.has(index);
  }

  /** Must be called before a dry run. The caller sets `kept` afterwards. */
  onDryRun(): { kept?: readonly string[] } {
    this.#run = { moved: new Set() };
    return this.#run;
  }

  /** Drops the dry run. Must be called if rows arrive that this member does not try, as in a snapshot. */
  drop(): void {
    if (this.#run !== undefined) this.#clock.defer(this.#repeatIfNeeded);
    this.#run = undefined;
    this.#untried.length = 0;
  }

  /** Records the changes of a command, and returns them. They are tried later, because `apply` runs no code of the application. */
  record(changes: Iterable<KeyChange>): Iterable<KeyChange> {
    if (this.#run === undefined || !this.#tables.some(this.#isAhead)) return changes;
    const all = [...changes];
    for (const change of all)
      if (this.#untried.push(change) === 1) this.#clock.defer(() => this.#trySome());
    if (this.#untried.length > MAX_UNTRIED) this.drop();
    return all;
  }

  #trySome(): void {
    if (this.#untried.length > CHANGES_PER_TURN) this.#clock.defer(() => this.#trySome());
    for (const { key, value, index } of this.#untried.splice(0, CHANGES_PER_TURN)) {
      const table = this.#tables.find(({ prefix }) => key.startsWith(prefix));
      if (table === undefined || value === undefined) continue;
      const passed = passedBy(this.#releases.record.begun, table.prefix, index);
      const found = inspectRow(table, key.slice(table.prefix.length), value, passed);
      const indexes = this.#indexes.filter((each) => prefixOf(each) === table.prefix);
      for (const each of movedBy(found, indexes, key, value))
        this.#run?.moved.add(identityOf(each));
    }
  }

  readonly #repeatIfNeeded = (): void => {
    if (this.#run?.kept === undefined && this.#tables.some(this.#isAhead)) this.#repeat();
  };

  readonly #isAhead = ({ prefix, migrations }: ModuleTable): boolean =>
    migrations.length > (this.#releases.begunFor(prefix)?.length ?? 0);
}

/** Returns the indexes in which the migration of a row changes its entry. */
export function movedBy<Target extends IndexTarget>(
  { migrated, data }: Inspection,
  indexes: readonly Target[],
  key: string,
  value: StoredValue,
): readonly Target[] {
  if (migrated === undefined || indexes.length === 0) return [];
  const before = entriesOf(indexes, key, fromStored(value));
  const after = entriesOf(indexes, key, data ?? fromStored(migrated));
  return indexes.filter((_, at) => before[at] !== after[at]);
}
