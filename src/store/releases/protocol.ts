/**
 * A release describes the code of an instance: the names of its commands, queries, tables and migrations, its indexes and its versions.
 * One release is active, and only it runs commands. `releases/member/plan.ts` says which one.
 *
 * Schemas and the bodies of functions are no part of it. Schema libraries cannot describe all of a schema, and a bundler changes the text
 * of a function without changing its meaning.
 */

import { createHash } from "node:crypto";
import { isDeepStrictEqual } from "node:util";
import { crc32 } from "node:zlib";
import { anyText, arrayOf, fields, natural, ruleOf } from "../../raft/codec/rules.ts";
import type { Accepted } from "../../raft/codec/rules.ts";
import { oneOf, optional, trueOrFalse } from "../../raft/util/check-options.ts";
import { command, OF_LEADER, resultOf } from "../protocol/declarations.ts";
import {
  declarationsRule,
  nameRule,
  prefixOf,
  targetsRule,
  type IndexTarget,
} from "../modules/protocol/indexes.ts";
import { indexesOf, tablesIn, type Module } from "../modules/protocol/define-module.ts";
import type { Bare } from "../protocol/results.ts";
import { keyFrom, textUpTo, valueFrom } from "../protocol/values.ts";
import { MAX_RANGE_LIMIT } from "../keys/protocol/keys.ts";
import type { BegunMigration } from "../modules/protocol/rows.ts";

export const releaseIdRule = textUpTo(16);

export const releaseRule = fields({
  /** The beginning of a hash of all other fields. */
  id: releaseIdRule,
  modules: arrayOf(fields({ name: nameRule, version: anyText })),
  /** The names have the form of `callName`. */
  commands: arrayOf(anyText),
  queries: arrayOf(anyText),
  tables: arrayOf(fields({ prefix: anyText, migrations: arrayOf(anyText) })),
  indexes: targetsRule,
});

export type Release = Accepted<typeof releaseRule>;

/** Describes the schema of a table for the code that follows. It has no values of rows. */
export const schemaSummaryRule = fields({
  prefix: anyText,
  /** Number of migrations that come before the schema. */
  passed: natural,
  /** The fields that the schema declares, and those of them that were optional before they got a default. */
  declared: arrayOf(anyText),
  wereOptional: arrayOf(anyText),
  /** A `"*"` in a path stands for each item. A default `isSure` if rows have needed it, and all of them got this value. */
  defaults: arrayOf(fields({ path: arrayOf(anyText), json: anyText, isSure: trueOrFalse })),
  /** The last write of the rows that the check has seen. Missing if they are yet to be migrated. */
  index: optional(natural),
});

export type SchemaSummary = Accepted<typeof schemaSummaryRule>;

export type { BegunMigration };

/** The part of the replicated state that describes releases. */
export interface ReleaseRecord {
  readonly active?: Release | undefined;
  /** The term of the last leader that has run this release. */
  readonly term?: number | undefined;
  /** From the check of the instance that has started last. */
  readonly schemas?: readonly SchemaSummary[] | undefined;
  /** Oldest first. */
  readonly begun: readonly BegunMigration[];
  /** The last release whose instances became unreachable while it was active, and the cluster time of that end and of the one before. */
  readonly lost?:
    { readonly id: string; readonly time: number; readonly before?: number } | undefined;
}

/**
 * A pseudo key for the `ReleaseRecord` as JSON. A client uses it to read the record from the member in its process, and on the `Board` that
 * both share. It cannot collide with a real key, because real keys are never empty.
 */
export const RELEASE_KEY = "";

/** An old row with the log index of its last write, and either its new `value` or its `problem`. */
const rowRule = fields({
  key: ruleOf(keyFrom),
  index: natural,
  value: optional(ruleOf(valueFrom)),
  problem: optional(anyText),
});

const step = {
  prefix: anyText,
  name: anyText,
  term: natural,
  start: anyText,
  rows: arrayOf(rowRule, MAX_RANGE_LIMIT),
  next: optional(anyText),
  /** The ids of indexes in which none of the rows changes its entry. If these are all indexes, members need not parse the rows. */
  kept: optional(arrayOf(anyText)),
};

/** @internal */
export const releaseCommands = {
  /**
   * Activates a release, with its indexes and its new migrations. Has no effect unless the release `after` is active, or if the
   * release lacks a migration that has begun. `isLost` says that the instances of `after` have become unreachable.
   */
  "begin-release": command({
    fields: {
      release: releaseRule,
      indexes: declarationsRule,
      after: optional(releaseIdRule),
      isLost: optional(trueOrFalse),
    },
    ...OF_LEADER,
    writes: () => [{ type: "delete", key: RELEASE_KEY }],
    result: resultOf<Bare<"ok">>(),
    whenDiskIsFull: "accept",
  }),
  /**
   * Moves the pass of a table's last migration from the key `start` to `next`, or to its end, and replaces those of the `rows` that are
   * unchanged. Has no effect if the pass is elsewhere.
   */
  "migrate-rows": command({
    fields: step,
    ...OF_LEADER,
    writes: ({ rows }) => rows.map(({ key, value }) => ({ type: "put", key, value })),
    result: resultOf<Bare<"ok">>(),
    whenDiskIsFull: "refuse",
  }),
  /**
   * Says that a leader runs the active release, and replaces the summaries of the `schemas`. The code of a new leader can differ, so the jobs
   * run again that a row has parked.
   */
  "take-over": command({
    fields: { term: natural, schemas: optional(arrayOf(schemaSummaryRule)) },
    ...OF_LEADER,
    result: resultOf<Bare<"ok">>(),
    whenDiskIsFull: "accept",
  }),
  /** Passes the decision of an operator to the present leader, with the `findings` that the operator has seen. It does not change the state. */
  "steer-release": command({
    fields: {
      action: oneOf("promote", "accept"),
      id: releaseIdRule,
      findings: optional(arrayOf(anyText)),
    },
    ...OF_LEADER,
    role: { operatorTo: "promote or accept a release" },
    result: resultOf<Bare<"ok">>(),
    whenDiskIsFull: "accept",
  }),
};

export const releaseQueries = {
  migrations: {},
  /** Asks the leader for the releases. With `waitFor`, waits for that of the instance with this name, or of all instances if it is empty. */
  releases: { waitFor: optional(textUpTo(256)) },
};

/** A release that is active, or that an instance has. */
export interface ReleaseInfo {
  /** A hash of the names in the code, of its indexes and of its versions. */
  readonly id: string;
  readonly isActive: boolean;
  /** The `version` of a module is `""` if it declares none. */
  readonly modules: readonly { readonly name: string; readonly version: string }[];
  /** The differences to the active release, such as `"adds the command shop.refund"`. */
  readonly changes: readonly string[];
  readonly instances: readonly {
    readonly id: string;
    /** A `"held"` instance does not say ready, because of its `findings`. */
    readonly state: "starting" | "held" | "ready" | "unreachable";
    readonly findings: readonly string[];
  }[];
}

/** A migration that has begun, with the progress of the pass that rewrites the old rows. */
export interface MigrationInfo {
  readonly module: string;
  /** The name under which the table is stored. */
  readonly table: string;
  readonly name: string;
  /** It is `"done"` when the pass has gone through the table once, even if rows have failed. */
  readonly state: "running" | "done";
  /** Number of rows that the pass has rewritten. It skips those that the new code has written first. */
  readonly rows: number;
  /** Number of rows that stay unchanged, because a migration throws, or returns an invalid row or a duplicate. Only the last migration of a table has any. */
  readonly failedRows: number;
  /** Up to 20 of these rows. When all of them are corrected, the leader counts again and lists the next ones. */
  readonly failures: readonly { readonly key: string; readonly message: string }[];
}

export interface AnswerOfMigrations {
  readonly type: "migrations";
  readonly migrations: readonly MigrationInfo[];
}

export interface AnswerOfReleases {
  readonly type: "releases";
  readonly releases: readonly ReleaseInfo[];
}

/** Returns the release of some modules. The order of their declarations does not count, except for that of migrations. */
export function releaseOf(modules: readonly Module[]): Release {
  const listOf = <Item>(itemsOf: (module: Module) => readonly Item[]): Item[] =>
    modules.flatMap(itemsOf).toSorted((a, b) => (JSON.stringify(a) < JSON.stringify(b) ? -1 : 1));
  const callsOf = (kind: "commands" | "queries"): string[] =>
    listOf((each) => Object.keys(each[kind]).map((name) => callName({ module: each.name, name })));
  const parts = {
    modules: listOf(({ name, version = "" }) => [{ name, version }]),
    commands: callsOf("commands"),
    queries: callsOf("queries"),
    tables: listOf(tablesOf),
    indexes: listOf(indexesOf),
  };
  const id = createHash("sha256").update(JSON.stringify(parts)).digest("hex").slice(0, 12);
  return { id, ...parts };
}

/** Joins the names of a module and of a command or a query. Both can contain dots. */
export function callName(call: { readonly module: string; readonly name: string }): string {
  return `${call.module}/${call.name}`;
}

/** Returns the name of a table for people. */
export function tableName(prefix: string): string {
  return prefix.slice(0, -1).replace("/", ".");
}

/** Returns the first migration that has begun, but that its table lacks or has at another position. */
export function missingIn(
  tables: Release["tables"],
  begun: readonly BegunMigration[],
): BegunMigration | undefined {
  return tables.flatMap(({ prefix, migrations }) =>
    begun
      .filter((each) => each.prefix === prefix)
      .filter(({ name }, at) => name !== migrations[at]),
  )[0];
}

/** Returns the migrations of a release that have not begun. */
export function newMigrationsIn({ tables }: Release, begun: readonly BegunMigration[]) {
  return tables.flatMap(({ prefix, migrations }) => {
    const { length } = begun.filter((each) => each.prefix === prefix);
    return migrations.slice(length).map((name) => ({ prefix, name }));
  });
}

/** Returns whether a release has exactly those migrations for the table of an index that have begun. */
export function hasRowsOf(
  { tables }: Release,
  index: IndexTarget,
  { begun }: ReleaseRecord,
): boolean {
  const names = begun.filter(({ prefix }) => prefix === prefixOf(index)).map(({ name }) => name);
  return isDeepStrictEqual(
    tables.find(({ prefix }) => prefix === prefixOf(index))?.migrations,
    names,
  );
}

/** The release of a worker: its id, and its `migrationMarkOf`. */
export type WorkerRelease = Readonly<Record<"id" | "migrations", string>>;

/** Returns a short text with a checksum of the migrations of each module, such as "billing/0 shop/81726354". */
export function migrationMarkOf({ modules, tables }: Release): string {
  const migrationsOf = (name: string) =>
    tables.flatMap(({ prefix, migrations }) => (prefix.startsWith(`${name}/`) ? migrations : []));
  return modules.map(({ name }) => `${name}/${crc32(migrationsOf(name).join())}`).join(" ");
}

/** Returns whether this code may answer a query: it can read all rows, and the active release has no other version of the query. */
export function mayAnswer({ active, begun }: ReleaseRecord, module: Module, name: string): boolean {
  if (begun.length > 0 && missingIn(tablesOf(module), begun) !== undefined) return false;
  const { version = "" } = active?.modules.find((each) => each.name === module.name) ?? {};
  if (version === (module.version ?? "")) return true;
  return active?.queries.includes(callName({ module: module.name, name })) === false;
}

function tablesOf(module: Module): Release["tables"] {
  return tablesIn(module).map(({ prefix, migrations }) => ({
    prefix,
    migrations: migrations.map((each) => each.name),
  }));
}
