/**
 * Draws a user's program for the store: its tables with their indexes, schemas and migrations, its builds, and the rows and values of each call.
 * These functions use nothing of `src`, so the checks can run them on the rows of the model.
 */

import { isDate } from "node:util/types";
import type { IndexValue } from "../../../../../src/store/modules/protocol/index-types.ts";
import type { IndexDefinition } from "../../../../../src/store/modules/protocol/indexes.ts";
import type { Schedule } from "../../../schedule/schedule.ts";
import { Rng } from "../../../util/random.ts";
import { Swarm } from "../../../util/swarm.ts";
import { describeValue, isObject, valuesOf, type ValueKind } from "../../../util/values.ts";

export const MODULE = "depot";

/** The keys of each table, in their order. The last two have another order in UTF-8. */
export const KEYS: readonly string[] = ["a", "a/", "aa", "b", "c", "d", "e", "f", "😀", "\uffff"];

/** Members often fail to migrate this row, if the program has the feature `failing migrations`. */
export const FRAGILE = "e";

const FEATURES = ["other indexes", "odd fields", "long texts", "failing migrations"] as const;
const FIELDS = ["a", "c", "d", "$bytes", "length", "0", "é.x"];
const EDITS = ["none", "replace one", "replace all", "swap", "drop", "fill"] as const;
const NOT_PLAIN: ValueKind[] = [
  ...(["nonFinite", "bigint", "undefined", "loneSurrogate", "invalidDate"] as const),
  ...(["sparse", "map", "set"] as const),
];

/** The store allows 100 levels, and the result of a query needs nine of them. */
const MAX_DEPTH = 90;

/** The other fields of a row are those of `FIELDS`. A table can also have values that are no rows. */
export interface Row extends Record<string, unknown> {
  /** Names the call that has written the row. */
  readonly id: string;
  /** Number of migrations that the row has passed. */
  readonly passed: number;
  /** Names the call that has drawn `b` and `list`. */
  readonly origin: string;
  /** A narrow schema lacks all fields with this name, at every depth. */
  readonly b?: unknown;
  readonly list: readonly unknown[];
  /** Whether the row was created with these fields, and whether its list is in reverse order. */
  readonly isWide?: boolean;
  readonly isTurned?: boolean;
}

/** The code of a member or a client. */
export interface Build {
  /** Whether it has the migrations of the deployment. */
  readonly isNew: boolean;
  /** Whether its schemas have the fields `b`. */
  readonly isWide: boolean;
}

export interface Table {
  readonly name: string;
  readonly storedName: string;
  readonly prefix: string;
  readonly hasSchema: boolean;
  /** The values that each field usually has. */
  readonly fields: ReadonlyMap<string, readonly IndexValue[]>;
  /** The indexes of all builds. */
  readonly indexes: readonly IndexDefinition[];
  readonly migrations: readonly ((row: Row) => Row)[];
  /** Number of migrations before the deployment. */
  readonly first: number;
}

export class Program {
  readonly seed: number;
  readonly features: Swarm<(typeof FEATURES)[number]>;
  readonly tables: readonly Table[];
  readonly #keys: Swarm<string>;
  readonly #value: (rng: Rng) => unknown;

  constructor(seed: number, mayMigrate: boolean) {
    const rng = new Rng(seed, "tables");
    this.seed = seed;
    this.features = new Swarm(seed, "table features", FEATURES);
    this.#keys = new Swarm(seed, "keys", KEYS);
    this.#value = valuesOf(seed, { without: NOT_PLAIN });
    this.tables = listOf(rng.pick([1, 1, 2, 3]), (at) => drawTable(seed, at, mayMigrate));
  }

  table(name: string): Table {
    return this.tables.find((each) => each.name === name) as Table;
  }

  /** Some rows are busy, and others stay as they are for a long time. */
  keyToWrite(rng: Rng): string {
    return rng.chance(100_000) ? rng.pick(KEYS) : this.#keys.pick(rng);
  }

  /** Returns the value with this name. `maxLength` limits its description. */
  value(name: string, maxLength = 6000): unknown {
    for (const rng = new Rng(this.seed, `value ${name}`); ;) {
      const value = this.#value(rng);
      if (depthOf(value) <= MAX_DEPTH && describeValue(value).length <= maxLength) return value;
    }
  }

  /** Returns a new row. It needs `created` before it is written. */
  row({ fields }: Table, id: string, rng: Rng): Row {
    const long = ["x".repeat(256), "x".repeat(257)];
    const entries = [...fields].map(([name, usual]): [string, unknown] => {
      if (this.features.has("long texts") && rng.chance(30_000)) return [name, rng.pick(long)];
      if (!this.features.has("odd fields") || !rng.chance(100_000)) return [name, rng.pick(usual)];
      return [name, rng.pick([undefined, null, [rng.pick(usual)], Uint8Array.of(1)])];
    });
    return { ...Object.fromEntries(entries), ...this.#contentOf(id), id, origin: id, passed: 0 };
  }

  /** Returns the parts of a row that only its creator chooses, as they are and as they must be. */
  contentsOf({ b, list, origin, isWide, isTurned }: Row): readonly [string, string] {
    const drawn = this.#contentOf(origin);
    const found = { b, list: isTurned ? list.toReversed() : list };
    return [describePlain(found), describePlain(isWide ? drawn : narrowed(drawn))];
  }

  #contentOf(origin: string) {
    const part = (name: string | number): unknown => this.value(`${origin} ${name}`);
    const length = new Rng(this.seed, `list ${origin}`).below(3);
    return { b: part("b"), list: listOf(length, (at) => ({ a: part(at), b: at })) };
  }
}

/** Returns the program of a schedule, if it has one. After a rollback, members would be held if a migration has begun. */
export function programOf(schedule: Schedule): Program | undefined {
  const { seed, programSeed = seed, operations, rollBackAtMs, repairAtMs, isCanary } = schedule;
  if (!operations.some(({ type }) => type === "table")) return undefined;
  const mayMigrate = rollBackAtMs === undefined || repairAtMs !== undefined || isCanary === true;
  return new Program(programSeed, mayMigrate);
}

/** Returns the number of migrations that a table has in a build. */
export function levelOf(table: Table, { isNew }: Pick<Build, "isNew">): number {
  return isNew ? table.migrations.length : table.first;
}

export function isRow(value: unknown): value is Row {
  return isObject(value) && "origin" in value;
}

/** Returns a row as a build creates it. */
export function created(table: Table, build: Build, row: Row): Row {
  return { ...copied(table, build, row), passed: levelOf(table, build) };
}

/** Returns a copy of a row from a result, which has no hidden fields. */
export function copied(table: Table, build: Build, row: Row): Row {
  return { ...row, isWide: "b" in row && (build.isWide || !table.hasSchema) };
}

/** Changes a row with a spread, so it keeps its hidden fields. The schema must strip the field that a request has added. */
export function changed(table: Table, row: Row, id: string, fields: object = {}): Row {
  // A write takes a shorter way if its schema strips nothing.
  const request = table.hasSchema && row.isTurned ? { isForged: true } : {};
  const turned = { list: row.list.toReversed(), isTurned: !row.isTurned };
  return { ...row, ...fields, ...request, ...turned, id };
}

/** Returns a value after the migrations up to `level`. */
export function migrated(table: Table, value: unknown, level: number): unknown {
  if (!isRow(value)) return value;
  return table.migrations.slice(value.passed, level).reduce((row, run) => run(row), value);
}

/** The schema of a table. It returns values that are no rows as they are. */
export function parsed(table: Table, build: Pick<Build, "isWide">, value: unknown): unknown {
  if (!table.hasSchema || !isRow(value)) return value;
  const known = Object.fromEntries(Object.entries(value).filter(([name]) => name !== "isForged"));
  return build.isWide ? known : narrowed(known);
}

/** Returns a text that is equal for two values if the store does not tell them apart. */
export function describePlain(value: unknown): string {
  const plain = (item: unknown): unknown => {
    if (item instanceof Uint8Array) return new Uint8Array(item);
    return item === 0 ? 0 : mapParts(item, plain, (names) => names.toSorted());
  };
  return describeValue(plain(value));
}

export function listOf<Item>(length: number, draw: (at: number) => Item): Item[] {
  return Array.from({ length }, (_, at) => draw(at));
}

function drawTable(seed: number, at: number, mayMigrate: boolean): Table {
  const rng = new Rng(seed, `table ${at}`);
  const value = valuesOf(seed, { without: NOT_PLAIN, largePpm: 0 });
  const usual = (): IndexValue[] => {
    // With few values, rows often collide. With many, a unique index can be added to a full table.
    const length = rng.pick([2, 5, 12, 200]);
    const drawn = listOf(12, () => value(rng)).filter((each) => !isObject(each) || isDate(each));
    return listOf(length, (nth) => (drawn[nth] ?? rng.pick([nth, `a${nth}`])) as IndexValue);
  };
  const names = rng.shuffled(FIELDS).slice(0, rng.between(1, 4));
  const fields = new Map(names.map((name) => [name, usual()]));
  const kinds = new Swarm(seed, `indexes ${at}`, ["index", "unique", "count"] as const);
  const indexes = listOf(rng.pick([0, 1, 2, 2, 3, 5, 8]), (nth): [string, IndexDefinition] => {
    const kind = kinds.pick(rng);
    const some = rng.shuffled(names).slice(0, rng.pick([kind === "count" ? 0 : 1, 1, 2, 4]));
    return [kind + some.join(), { name: `by${at}.${nth}`, kind, fields: some }];
  });
  const edits = new Swarm(seed, `migrations ${at}`, EDITS);
  const [first, added] = [rng.pick([0, 0, 1, 3]), rng.pick([at === 0 ? 1 : 0, 1, 1, 2, 3])];
  const storedName = rng.pick([`rows${at}`, `rows${at}`, `former-${at}`]);
  return {
    name: `rows${at}`,
    storedName,
    prefix: `${MODULE}/${storedName}/`,
    hasSchema: rng.chance(600_000),
    fields,
    indexes: [...new Map(indexes).values()],
    migrations: listOf(mayMigrate ? first + added : first, () =>
      drawMigration(rng, edits.pick(rng), fields),
    ),
    first,
  };
}

function drawMigration(rng: Rng, edit: (typeof EDITS)[number], fields: Table["fields"]) {
  const [[name, usual], [other]] = [rng.pick([...fields]), rng.pick([...fields])];
  const [from, to] = [describePlain(rng.pick(usual)), rng.pick([rng.pick(usual), "new"])];
  const edits: Record<typeof edit, (row: Row) => object> = {
    none: () => ({}),
    // A dry run can miss the only value that this changes.
    "replace one": (row) => (describePlain(row[name]) === from ? { [name]: to } : {}),
    "replace all": (row) => ({ [name]: describePlain(row[name]).slice(0, 250) }),
    swap: (row) => ({ [name]: row[other], [other]: row[name] }),
    drop: () => ({ [name]: undefined }),
    fill: (row) => ({ [name]: row[name] ?? to }),
  };
  return (row: Row): Row => ({ ...row, ...edits[edit](row), passed: row.passed + 1 });
}

function narrowed(value: unknown): unknown {
  return mapParts(value, narrowed, (names) => names.filter((name) => name !== "b"));
}

/** Maps the items of an array, or the chosen fields of an object that have a value. */
function mapParts(
  value: unknown,
  map: (part: unknown) => unknown,
  choose: (names: string[]) => string[],
): unknown {
  if (Array.isArray(value)) return value.map((item) => map(item));
  if (!isObject(value) || isDate(value) || value instanceof Uint8Array) return value;
  const names = choose(Object.keys(value)).filter((name) => Reflect.get(value, name) !== undefined);
  return Object.fromEntries(names.map((name) => [name, map(Reflect.get(value, name))]));
}

function depthOf(value: unknown): number {
  if (!isObject(value) || value instanceof Uint8Array) return 0;
  return 1 + Math.max(0, ...Object.values(value).map(depthOf));
}
