/**
 * Finds out whether new code reads a row differently than the code that serves. Schemas cannot be compared, so a starting member sends a row
 * of each shape to the leader, which returns it with its own defaults. If the new code reads both forms alike, no default is lost.
 *
 * Comparing the defaults themselves would fail: a migration can store the old value, move it, or overlook it.
 *
 * If no old code is left to ask, a `SchemaSummary` in the replicated state answers in its place. It cannot replace the leader, because it knows
 * neither the rows that were imported since its check, nor the branches of a union.
 */

import { anyText, arrayOf, fields, natural, type Accepted } from "../../../raft/codec/rules.ts";
import type { ModuleTable } from "../../modules/protocol/define-module.ts";
import { attempt } from "../../modules/protocol/error-fields.ts";
import { bare, isSame, snapshotOf } from "../../modules/protocol/hidden-fields.ts";
import { dataIn, isPlainObject } from "../../protocol/plain-data.ts";
import type { SchemaSummary } from "../protocol.ts";
import { fitOf, inspectRow, type Inspection } from "../../modules/protocol/rows.ts";
import { fromStored, toStored, valueToJson } from "../../protocol/values.ts";
import type { PlainValue, StoredValue } from "../../protocol/values.ts";

/** Maximum number of rows of a table that are kept for one reason, and of fields of a row that are tried one by one. */
const MAX_SAMPLES = 50;
const MAX_FIELDS = 200;

/** Maximum length of the defaults in a summary, as JSON. */
const SUMMARY_LENGTH = 8192;

/** Matches a date, a year or a timestamp. Such a default may come from the clock, so a new value must not hold a restarted instance. */
const MOMENT = /\$date|\b20[2-9]\d\b|\d{10}/;

const declarations = new WeakMap<object, readonly string[]>();

type Path = readonly string[];
type Field = readonly [path: Path, value: unknown];

/** A row with the number of migrations that it has passed, and what the own code makes of it. */
export interface Sample {
  readonly table: ModuleTable;
  readonly key: string;
  readonly value: StoredValue;
  readonly modifiedIndex: number;
  readonly passed: number;
  readonly found: Inspection;
}

/** Whether a scan has read all rows, and the highest `modifiedIndex` among them. `index` is `undefined` if a row needed a migration. */
export interface Coverage {
  isWhole: boolean;
  index: number | undefined;
}

/** A row for the leader, with the fields that the new schema strips, and those that it passes on unchecked. */
export const questionRule = fields({
  key: anyText,
  json: anyText,
  passed: natural,
  stripped: arrayOf(arrayOf(anyText)),
  unchecked: arrayOf(arrayOf(anyText)),
});

export type Question = Accepted<typeof questionRule>;

/** The row after the leader's migrations, its `defaults` as JSON, and the fields of the question that the leader's schema knows. */
export const readingRule = fields({
  key: anyText,
  json: anyText,
  passed: natural,
  defaults: anyText,
  known: arrayOf(anyText),
});

export type Reading = Accepted<typeof readingRule>;

/** Chooses the samples of one table. */
export class Shapes {
  /** Whether a row with a new shape was left out. */
  isFull = false;
  readonly #seen = new Set<string>();
  readonly #counts = new Map<string, number>();
  /** For each path, the fields that all objects there have had so far. */
  readonly #common = new Map<string, readonly string[]>();
  /** For each path, the fields in the last sample. Most rows have these, and comparing them is cheaper than a search in `#seen`. */
  readonly #taken = new Map<string, readonly string[]>();

  /**
   * Returns whether to keep a row as a sample. `data` is the stored row. Each reason for keeping a row has its own limit, so that many shapes
   * do not crowd out the only row that lacks a field.
   */
  takes(sample: Sample, data: unknown, summary: SchemaSummary | undefined): boolean {
    const { key, found } = sample;
    const { defaults = [], steps } = found;
    const objects = objectsIn(data, "", 0, []);
    const unseen = objects.filter(([path, names]) => !isSameList(this.#taken.get(path), names));
    const traits: (readonly [reason: string, trait: string])[] = [
      ...(summary ? effectsOf(summary, sample) : []).map((name) => ["effect", `${name}!`] as const),
      ...defaults.map(([path]) => ["default", nameOf(path)] as const),
      ...unseen.map(([path, names, depth]) => [`${depth}`, `${path} ${names.join()}`] as const),
      // Values matter, too: they choose the branch of a union or of a migration.
      ["value", steps ? key : (attempt(() => JSON.stringify(defaults)) ?? "")],
    ];
    if (this.#counts.get("value") === MAX_SAMPLES) traits.pop();
    const fresh = traits.filter(([, trait]) => !this.#seen.has(trait));
    if (fresh.length === 0) return false;
    const [reason] = fresh.find(([each]) => (this.#counts.get(each) ?? 0) < MAX_SAMPLES) ?? [];
    const lacksField = objects.some(
      ([path, names]) =>
        this.#commonWith(path, names).length < (this.#common.get(path)?.length ?? 0),
    );
    const kept = reason ?? (lacksField ? "gap" : undefined);
    if (kept === undefined || this.#counts.get(kept) === MAX_SAMPLES) {
      this.isFull = true;
      return false;
    }
    this.#counts.set(kept, (this.#counts.get(kept) ?? 0) + 1);
    for (const [, trait] of fresh) this.#seen.add(trait);
    for (const [path, names] of objects) {
      this.#common.set(path, this.#commonWith(path, names));
      this.#taken.set(path, names);
    }
    return true;
  }

  #commonWith(path: string, names: readonly string[]): readonly string[] {
    const own = new Set(names);
    return this.#common.get(path)?.filter((name) => own.has(name)) ?? names;
  }
}

/** Returns the question about a sample, and whether it leaves out fields. Only a row that gets a default can hide a rename. */
export function questionOn({ table, key, value, passed, found }: Sample): [Question, boolean] {
  const data = fromStored(found.migrated ?? value);
  const all = found.defaults?.length ? [...byName(fieldsIn(data)).values()] : [];
  const paths = all.slice(0, MAX_FIELDS).flatMap(([first]) => (first ? [first[0]] : []));
  const stripped = paths.filter((path) => found.hidden.includes(path.join(".")));
  const unchecked = paths.filter(
    (path) => valueAt(found.output, path) !== undefined && !checksAny(table, data, [path]),
  );
  const json = valueToJson(fromStored(value));
  return [{ key, json, passed, stripped, unchecked }, all.length > MAX_FIELDS];
}

/** Answers a question with the code of the leader. Can throw if the question is invalid. */
export function readingOf(table: ModuleTable, question: Question): Reading | undefined {
  const { key, stripped, unchecked, passed } = question;
  const value = toStored(dataIn(question.json));
  const found = inspectRow(table, key.slice(table.prefix.length), value, passed);
  if (found.problem !== undefined) return undefined;
  const data = fromStored(found.migrated ?? value);
  const isShown = (path: Path): boolean => valueAt(found.output ?? data, path) !== undefined;
  const known = [
    ...stripped.filter(isShown),
    ...unchecked.filter((path) => isShown(path) && checksAny(table, data, [path])),
  ];
  // The second read filters out random defaults, which have no fixed value that new code could lose.
  const again = fitOf(table, "", data).marked;
  const defaults = found.defaults?.filter(([path, each]) => isSame(each, valueAt(again, path)));
  return {
    key,
    json: valueToJson(data),
    passed: Math.max(passed, table.migrations.length),
    defaults: valueToJson((defaults ?? []) as PlainValue),
    known: known.map(nameOf),
  };
}

/** Returns the summary of the own schema, and whether it leaves out defaults. Keeps the `former` defaults if rows were not read. */
export function summarize(
  table: ModuleTable,
  samples: readonly Sample[],
  { index, isWhole }: Coverage,
  former: SchemaSummary | undefined,
): [SchemaSummary, boolean] {
  const [passed, declared] = [table.migrations.length, declaredIn(table)];
  const summary = { prefix: table.prefix, passed, declared, wereOptional: [], defaults: [] };
  const found = samples.flatMap((each) => listed(each.found.defaults, true));
  // Also finds the defaults that no sample has needed, by removing one field at a time. Unread or later rows can need them.
  const row = samples[0]?.found.output;
  const unused = Object.keys(isPlainObject(row) ? row : {})
    .slice(0, MAX_FIELDS)
    .flatMap((name) => {
      const { [name]: _, ...rest } = row as Record<string, unknown>;
      return listed(fitOf(table, "", rest).defaults);
    });
  const unread = !isWhole && former?.passed === passed ? former.defaults : [];
  const all = [
    ...new Map([...unused, ...unread, ...found].map((each) => [nameOf(each.path), each])).values(),
  ];
  let length = 0;
  const fitting = all.filter((each) => (length += JSON.stringify(each).length) <= SUMMARY_LENGTH);
  // A default that is random or depends on other fields is marked as unsure. Otherwise the summary would hold the very code it describes.
  const varying = samples.flatMap((sample) => {
    const reading = readingFrom({ ...summary, defaults: fitting }, sample);
    return reading ? compare(sample, reading, new Set()).lost.map(({ name }) => name) : [];
  });
  const defaults = fitting.map((each) =>
    varying.includes(nameOf(each.path)) ? { ...each, isSure: false } : each,
  );
  const sure = defaults.filter(({ isSure }) => isSure);
  const wereOptional = declared.filter(
    (name) =>
      former?.wereOptional.includes(name) ||
      (former?.declared.includes(name) && !fills(former.defaults, name) && fills(sure, name)),
  );
  const seen = sure.length > 0 && index !== undefined && { index };
  return [{ ...summary, wereOptional, defaults, ...seen }, defaults.length < all.length];
}

/** Answers the question about a sample with the summary of the former schema. */
export function readingFrom(summary: SchemaSummary, sample: Sample): Reading | undefined {
  const { table, key, value, modifiedIndex, passed, found } = sample;
  const stored = [value, ...(found.steps ?? [])][summary.passed - passed];
  if (stored === undefined) return undefined;
  const data = fromStored(stored);
  const missed = missedIn({ ...sample, value: stored, passed: summary.passed });
  // Without a new migration, this may be a restart of the same code. So newer rows and defaults from the clock do not count.
  const counts = ({ json }: SchemaSummary["defaults"][number]): boolean =>
    table.migrations.length > summary.passed ||
    (modifiedIndex <= (summary.index ?? Infinity) && !MOMENT.test(json));
  const defaults = summary.defaults
    .filter((each) => (each.isSure ? counts(each) : missed.includes(nameOf(each.path))))
    .flatMap(({ path, json }) => gapsIn(data, path).map((gap) => [gap, dataIn(json)]));
  const own = found.defaults?.length ? declaredIn(table) : summary.declared;
  const gone = summary.declared.filter((name) => !own.includes(name));
  const [question] = gone.length > 0 ? questionOn(sample) : [];
  const ignored = question ? [...question.stripped, ...question.unchecked].map(nameOf) : [];
  return {
    key,
    json: valueToJson(data),
    passed: summary.passed,
    defaults: valueToJson(defaults),
    known: ignored.filter((name) => gone.includes(name)),
  };
}

/**
 * Returns the defaults of the leader that the own code has `lost`, each with its old and new value, and the names of those that it has
 * `added`. Ignores the fields that are `unstable` in the own code.
 */
export function compare({ table, key, found }: Sample, reading: Reading, unstable: Set<string>) {
  const defaults = dataIn(reading.defaults) as unknown as readonly Field[];
  const groups = byName(defaults);
  const read = (filled: readonly Field[]): unknown => {
    const stored = toStored(withFields(dataIn(reading.json), filled));
    return readIn(
      inspectRow(table, key.slice(table.prefix.length), stored, reading.passed),
      stored,
    );
  };
  const matters = (filled: readonly Field[]): boolean => {
    const [own, other] = [read([]), attempt(() => read(filled))];
    const paths = differences(own, other).filter((path) => !unstable.has(nameOf(path)));
    if (paths.length === 0) return false;
    // A strict schema refuses a field that it does not know, as after a rollback. A loose one passes it on.
    if (typeof other === "string" && found.steps === undefined)
      return filled.some(([path]) => valueAt(own, path) !== undefined);
    if (!table.parse || paths.some((path) => valueAt(own, path) !== undefined)) return true;
    return checksAny(table, other, paths);
  };
  const all = groups.size > 0 && matters(defaults) ? [...groups] : [];
  const some = all.filter(([, filled], at) => at >= MAX_FIELDS || matters(filled));
  return {
    lost: (some.length > 0 ? some : all).map(([name, [first]]) => ({
      name,
      values: [first?.[1], first && !found.steps && valueAt(found.output, first[0])],
    })),
    added: [...byName(found.defaults ?? []).keys()].filter((name) => !groups.has(name)),
  };
}

/** Returns the top-level fields that a row lacks, although its next migration reads them. */
export function missedIn({ table, key, value, passed }: Sample): readonly string[] {
  const [row, id] = [fromStored(value), key.slice(table.prefix.length)];
  return isPlainObject(row) ? missedBy((spy) => table.migrations[passed]?.run(spy, id), row) : [];
}

/** Returns the paths at which two values differ. */
export function differences(left: unknown, right: unknown, path: Path = []): readonly Path[] {
  if (!isPlainObject(left) || !isPlainObject(right))
    return left === right || isSame(left, right) ? [] : [path];
  return Object.keys({ ...left, ...right }).flatMap((name) =>
    differences(left[name], right[name], [...path, name]),
  );
}

/** Gives all items of an array the same name. */
export function nameOf(path: Path): string {
  return patternOf(path).join(".");
}

/** Returns whether some of these rows need each default that rows needed when the summary was written. */
export function coversSummary({ defaults }: SchemaSummary, samples: readonly Sample[]): boolean {
  const rows = samples.map(({ value }) => fromStored(value));
  return defaults.every(
    ({ path, isSure }) => !isSure || rows.some((row) => gapsIn(row, path).length > 0),
  );
}

/**
 * Returns the fields that the own code would read differently if a row had the defaults of the summary. Only a few rows of a shape may take
 * the branch of a union or a migration that loses a default. This finds them, and `compare` judges them.
 */
function effectsOf(summary: SchemaSummary, { table, key, value, passed, found }: Sample): string[] {
  const stored = [value, ...(found.steps ?? [])][summary.passed - passed];
  // Skips the defaults that the own schema fills in, because `Shapes.takes` already samples rows for those.
  const own = found.steps ? [] : (found.defaults ?? []).map(([path]) => nameOf(path));
  const open = summary.defaults.filter(({ path }) => !own.includes(nameOf(path)));
  if (stored === undefined || open.length === 0) return [];
  const data = fromStored(stored);
  const gaps = open.flatMap(({ path, json }) =>
    gapsIn(data, path).map((gap): Field => [gap, dataIn(json)]),
  );
  const filled = gaps.length === 0 ? undefined : attempt(() => toStored(withFields(data, gaps)));
  if (filled === undefined) return [];
  const other = inspectRow(table, key.slice(table.prefix.length), filled, summary.passed);
  return differences(readIn(found, value), readIn(other, filled)).map(nameOf);
}

/** Returns what a command gets for a row, or the problem. */
function readIn({ problem, output, migrated }: Inspection, stored: StoredValue): unknown {
  return problem ?? output ?? fromStored(migrated ?? stored);
}

function patternOf(path: Path): Path {
  return path.map((name) => (/^\d+$/.test(name) ? "*" : name));
}

/** Returns the paths that match a pattern, and at which only the last field is missing. */
function gapsIn(data: unknown, [first, ...rest]: Path, path: Path = []): readonly Path[] {
  if (first === undefined) return data === undefined ? [path] : [];
  if (!isPlainObject(data) || (Array.isArray(data) && first !== "*")) return [];
  return (first === "*" ? Object.keys(data) : [first]).flatMap((name) =>
    gapsIn(valueAt(data, [name]), rest, [...path, name]),
  );
}

function listed(filled: readonly Field[] = [], isSure = false): SchemaSummary["defaults"] {
  return filled.flatMap(
    ([path, value]) =>
      attempt(() => ({
        path: patternOf(path),
        json: valueToJson(value as PlainValue),
        isSure,
      })) ?? [],
  );
}

function fills(defaults: SchemaSummary["defaults"], name: string): boolean {
  return defaults.some(({ path }) => nameOf(path) === name);
}

/** Returns the names of the fields of a schema, down to the third level. A schema looks for each of them, even in an empty object. */
function declaredIn({ parse }: ModuleTable): readonly string[] {
  if (parse === undefined) return [];
  const known = declarations.get(parse);
  if (known !== undefined) return known;
  const paths: Path[] = [[]];
  for (const path of paths)
    for (const place of path.length < 3 && paths.length < MAX_FIELDS
      ? [path, [...path, "*"]]
      : []) {
      const around = (spy: unknown) =>
        place.reduceRight((part, name) => (name === "*" ? [part] : { [name]: part }), spy);
      paths.push(...missedBy((spy) => parse("", around(spy)), {}).map((name) => [...place, name]));
    }
  const names = paths.slice(1).map(nameOf);
  declarations.set(parse, names);
  return names;
}

/** Returns the fields that a function looks for, and that a row lacks. */
function missedBy(run: (row: never) => unknown, row: object): readonly string[] {
  const names = new Set<string>();
  const has = (_: object, name: string | symbol): boolean => {
    if (typeof name === "string" && !(name in row) && name !== "toJSON") names.add(name);
    return name in row;
  };
  const get = (_: object, name: string | symbol): unknown =>
    has(row, name) ? Reflect.get(row, name) : undefined;
  attempt(() => run(new Proxy(row, { get, has }) as never));
  return [...names];
}

/** Returns whether a schema validates one of these fields. The test puts a symbol into each field, which a validating schema refuses. */
function checksAny(table: ModuleTable, data: unknown, paths: readonly Path[]): boolean {
  const symbols = paths.map((path): Field => [path, Symbol("probe")]);
  return fitOf(table, "", withFields(snapshotOf(bare(data)), symbols)).problem !== undefined;
}

/** Changes `data`, and returns it. */
function withFields(data: unknown, all: readonly Field[]): unknown {
  for (const [path, value] of all) {
    const parent = valueAt(data, path.slice(0, -1));
    if (isPlainObject(parent)) Reflect.set(parent, path.at(-1) ?? "", value);
  }
  return data;
}

function valueAt(data: unknown, path: Path): unknown {
  return path.reduce(
    (part, name) => (isPlainObject(part) && Object.hasOwn(part, name) ? part[name] : undefined),
    data,
  );
}

function byName(all: readonly Field[]): ReadonlyMap<string, readonly Field[]> {
  return Map.groupBy(all, ([path]) => nameOf(path));
}

/** Lists the outer fields first. */
function fieldsIn(data: unknown): readonly Field[] {
  const all: Field[] = [[[], data]];
  for (const [path, part] of all)
    if (isPlainObject(part)) for (const name in part) all.push([[...path, name], part[name]]);
  return all.slice(1);
}

/** Lists the path, the fields and the depth (up to 2) of each object. A `null` field gets the suffix "?", so it counts as another shape. */
function objectsIn(data: unknown, path: string, depth: number, all: [string, string[], number][]) {
  if (Array.isArray(data)) for (const item of data) objectsIn(item, path, depth, all);
  else if (isPlainObject(data)) {
    const names = Object.keys(data);
    all.push([path, names.map((name) => (data[name] === null ? `${name}?` : name)), depth]);
    for (const name of names)
      if (typeof data[name] === "object")
        objectsIn(data[name], `${path}.${name}`, Math.min(depth + 1, 2), all);
  }
  return all;
}

function isSameList(left: readonly string[] | undefined, right: readonly string[]): boolean {
  return left?.length === right.length && left.every((name, at) => name === right[at]);
}
