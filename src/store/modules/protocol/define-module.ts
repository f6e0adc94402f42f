/** Defines modules: the tables, commands and queries of an application. The types of their calls follow from the definition. */

import {
  anyFunction,
  checkOptions,
  duplicatesIn,
  must,
  throwIfInvalid,
  type Rule,
} from "../../../raft/util/check-options.ts";
import { format } from "../../../raft/util/format.ts";
import { isObject } from "../../../raft/util/objects.ts";
import type { CommandIndexes, FieldOf, NamedIndex, QueryIndexes } from "./index-types.ts";
import { definitionRules, MAX_INDEXES, nameRule } from "./indexes.ts";
import type { IndexDefinition, IndexTarget } from "./indexes.ts";
import { migrationRule, type Expiry } from "../../keys/protocol/keys.ts";
import type { RangeOptions, RangePage, ScanOptions } from "../../keys/protocol/ranges.ts";
import { keyFrom, orInvalid, textUpTo } from "../../protocol/values.ts";
import type { QueueOf } from "../../jobs/protocol/define-queue.ts";
import type { JobOptions, MessageOptions, SendSignal } from "../../jobs/protocol/job-arguments.ts";
import type { Plain, PlainResult, Writable } from "../../protocol/plain-types.ts";
import type { Parse, StandardSchema } from "../../../raft/util/schemas.ts";
import { parserOf, type Migration, type RowType } from "./rows.ts";

declare const VALUE: unique symbol;

declare const INPUT: unique symbol;

declare const INDEXES: unique symbol;

declare const FITS: unique symbol;

/** The type of the values in a table of a module. `Input` is the type that its schema accepts, and `Indexes` has its indexes by name. */
export interface TableDefinition<Value = unknown, Input = Value, Indexes = unknown, Fits = true> {
  /** Carries the value type. Like `[INPUT]` and `[INDEXES]`, this property exists only for type checking. */
  readonly [VALUE]: Value;
  readonly [INPUT]: Input;
  readonly [INDEXES]: Indexes;
  /** `true`, or the message with which the compiler refuses this table in a module. */
  readonly [FITS]: Fits;
  /** @internal */
  readonly parse?: Parse | undefined;
  /** @internal */
  readonly indexes: readonly IndexDefinition[];
  /** @internal */
  readonly migrations: readonly Migration[];
  /** @internal */
  readonly storedName?: string;
}

/** A table within its module. `name` is its name in the code. */
export interface ModuleTable extends RowType {
  readonly name: string;
  readonly indexes: readonly IndexTarget[];
  readonly migrations: readonly Migration[];
}

/**
 * The result of `table`. Each method returns a new table. The store keeps its indexes right for every kind of write.
 *
 * ```ts
 * table<User>().unique("byEmail", "email").index("byCity", "city", "since").count("perCity", "city")
 * ```
 *
 * A table has at most 8 indexes, and an index at most 4 top-level fields. A row is only in an index if its first field is a string, a
 * number, a boolean or a date. A write with a string of more than 256 characters in such a field rejects with `RAFT_INVALID_COMMAND`.
 * The methods throw `RAFT_INVALID_OPTION`. See docs/guides/modules.md.
 */
export interface TableBuilder<
  Value,
  Input = Value,
  Indexes = unknown,
  Fits = true,
> extends TableDefinition<Value, Input, Indexes, Fits> {
  /** Adds an index that lists the rows in the order of these fields. */
  index<Name extends string, Fields extends [FieldOf<Value>, ...FieldOf<Value>[]]>(
    name: Name,
    ...fields: Fields
  ): TableBuilder<Value, Input, Indexes & NamedIndex<Name, "index", Value, Fields>, Fits>;
  /**
   * Like `index`, but no two rows may agree in all of these fields at the end of a command or a transaction. Such a write rejects with
   * `RAFT_INVALID_COMMAND`, the `statusCode` 409 and `issues`.
   */
  unique<Name extends string, Fields extends [FieldOf<Value>, ...FieldOf<Value>[]]>(
    name: Name,
    ...fields: Fields
  ): TableBuilder<Value, Input, Indexes & NamedIndex<Name, "unique", Value, Fields>, Fits>;
  /** Adds the number of rows for each combination of these fields. Without fields, it counts all rows, whatever their values are. */
  count<Name extends string, Fields extends FieldOf<Value>[]>(
    name: Name,
    ...fields: Fields
  ): TableBuilder<Value, Input, Indexes & NamedIndex<Name, "count", Value, Fields>, Fits>;
  /**
   * Appends a migration, which each existing row passes exactly once. `run` gets the row as it is stored, with all fields and without
   * defaults, and returns the new row. It must be pure and synchronous. Once it is deployed, it must stay in the code, with its `name` of up to
   * 64 letters, digits, "_", "." or "-". The last one must return the type of the table. See docs/guides/releases.md.
   */
  migrate<Row extends (Input & AnyRow) | AnyRow>(
    name: string,
    run: (row: never, key: string) => Row,
  ): TableBuilder<
    Value,
    Input,
    Indexes,
    [Row] extends [Input] ? true : "the last migration must return the type of the table"
  >;
  /** Keeps the rows under this name in the store, so that you can rename the table in your code. */
  storedAs(name: string): TableBuilder<Value, Input, Indexes, Fits>;
}

type AnyRow = object | string | number | boolean | null;

/** The indexes of a table, by name. */
export type IndexesIn<Table extends TableDefinition> = Table[typeof INDEXES];

/** The type of the values in a table. */
export type ValueIn<Table extends TableDefinition> = Table[typeof VALUE];

/** The type of the values that can be written to a table. */
export type InputIn<Table extends TableDefinition> = Table[typeof INPUT];

type TableDefinitions = Readonly<Record<string, TableDefinition>>;

/** The reads that commands and queries have in common. A key can have any characters. */
interface TableReader<Value> {
  /** Returns a copy of the value, or `undefined` if the key does not exist. A command that changes the copy must `set` or `delete` the key, or it fails. */
  get(key: string): Value | undefined;
  /** Returns whether the key exists. */
  has(key: string): boolean;
}

/** A table as a command sees it. Reads include the command's own writes. */
export interface CommandTable<Value, Input = Value> extends TableReader<Value> {
  /** Stores a copy of the value, or the output of the table's schema. Without an `expiry`, the key becomes permanent. */
  set(key: string, value: Input, expiry?: Omit<Expiry, "lease">): void;
  /** Deletes a key. Has no effect if the key does not exist. */
  delete(key: string): void;
}

/** A table as a query sees it. All reads of one query see the state at the same log index. */
export interface QueryTable<Value> extends TableReader<Value> {
  /** Resolves with a page of keys and their values. */
  range(range?: RangeOptions): Promise<RangePage<{ key: string; value: Value }>>;
  /** Iterates over all keys and values in the range. */
  scan(range?: ScanOptions): AsyncIterableIterator<{ key: string; value: Value }>;
}

/** The functions with which a command adds jobs. The jobs take effect together with the command's writes. */
export interface CommandJobs {
  /** Adds a job to a queue. Returns the job's id. */
  readonly enqueue: <Data extends Writable<Data>>(
    queue: QueueOf<Data> | string,
    data: Data,
    options?: JobOptions,
  ) => string;
  /** Adds a job to each queue that is subscribed to a topic. Returns the id that all these jobs share. */
  readonly publish: <Data extends Writable<Data>>(
    topic: string,
    data: Data,
    options?: MessageOptions,
  ) => string;
  /** Sends a signal to a workflow, like `TransactionWrites.send`. */
  readonly send: SendSignal;
}

/** The first argument of a command. It can only be used until the command returns. */
export type CommandContext<Tables extends TableDefinitions> = CommandJobs & {
  readonly [Name in keyof Tables]: CommandTable<ValueIn<Tables[Name]>, InputIn<Tables[Name]>> &
    CommandIndexes<ValueIn<Tables[Name]>, IndexesIn<Tables[Name]>>;
};

/** The first argument of a query. */
export type QueryContext<Tables extends TableDefinitions> = {
  readonly [Name in keyof Tables]: QueryTable<ValueIn<Tables[Name]>> &
    QueryIndexes<ValueIn<Tables[Name]>, IndexesIn<Tables[Name]>>;
};

/** An object without properties. */
// oxlint-disable-next-line typescript/no-generated-empty-object-type -- A definition can leave out its tables, commands or queries.
type None = Record<never, never>;

type Functions<Context> = Readonly<Record<string, (context: Context, ...all: never[]) => unknown>>;

/** The result of `defineModule`. Without type arguments, it stands for any module. */
export interface Module<
  Tables extends TableDefinitions = TableDefinitions,
  Commands = Functions<never>,
  Queries = Functions<never>,
> {
  readonly name: string;
  readonly version?: string | undefined;
  readonly tables: Tables;
  readonly commands: Commands;
  readonly queries: Queries;
}

/** The commands and queries of a module, as a client calls them. */
export type ModuleClient<Definition extends Module> = Calls<Definition["commands"]> &
  Calls<Definition["queries"]>;

type Calls<All> = {
  readonly [Name in keyof All]: All[Name] extends (
    context: never,
    ...all: infer Given
  ) => infer Value
    ? (...all: Given) => Promise<Awaited<Value>>
    : never;
};

/** Replaces the type of a function with a compiler error message if its arguments or its result are not plain data. */
type Checked<All, CanWait> = {
  readonly [Name in keyof All]: All[Name] extends (
    context: never,
    ...all: infer Given
  ) => infer Value
    ? IsPlain<Given[number]> extends false
      ? `each argument must be ${PlainData}`
      : IsPlain<CanWait extends true ? Awaited<Value> : Value> extends true
        ? Typed<Given>
        : Value extends (CanWait extends true ? never : PromiseLike<unknown>)
          ? "a command must not be async"
          : `the result must be ${PlainData}`
    : never;
};

type PlainData =
  "plain data: use null instead of undefined in an array, Uint8Array instead of Buffer, and no Map, Set, class or bigint";

/**
 * Reports an argument that has no type annotation. Such an argument is `never`, so the compiler would otherwise only complain at the
 * callers.
 */
type Typed<Given extends readonly unknown[]> = true extends {
  [At in keyof Given]: At extends `${number}`
    ? [Given[At]] extends [never]
      ? true
      : false
    : false;
}[number]
  ? "each argument after the first one needs a type"
  : unknown;

type IsPlain<Data> = [Data] extends [PlainResult<Data>] ? true : false;

/** Marks the results of `defineModule`. Other copies of this package use the same symbol. */
const MARK = Symbol.for("quorate.module");

/** Names that commands and queries must not have. `await` would call `then`, and the other names have a meaning on every object. */
const RESERVED_CALLS = ["then", "toJSON", ...Object.getOwnPropertyNames(Object.prototype)];
const RESERVED_TABLES: readonly (keyof CommandJobs)[] = ["enqueue", "publish", "send"];

/** Names that indexes must not have, because the tables of commands, queries or clients have such properties. */
const RESERVED_INDEXES = [
  ...RESERVED_CALLS,
  ..."get has set put delete range scan name rowType".split(" "),
  ..."expire compareAndSet deletePrefix watch cache".split(" "),
];

/** Declares a table of a module, whose values have the type `Value`. Its keys are strings. */
export function table<Value extends Plain<Value>>(): TableBuilder<Value>;
/**
 * Declares a table with a schema. Writes store its output, or throw `RAFT_INVALID_COMMAND` with `issues`. Reads return its output, too, so
 * defaults hold for old rows. See docs/guides/releases.md. Throws `RAFT_INVALID_OPTION` if the schema is invalid.
 */
export function table<Value extends Plain<Value>, Input = Value>(
  schema: StandardSchema<Input, Value>,
): TableBuilder<Value, Input>;
export function table(schema?: StandardSchema): TableDefinition {
  return tableWith({ parse: parserOf(schema), indexes: [], migrations: [] });
}

/**
 * Defines a module. Pass it to members in the option `modules`. Clients call it through `use`. Throws `RAFT_INVALID_OPTION`.
 *
 * ```ts
 * export const seats = defineModule("seats", {
 *   tables: { holds: table<{ user: string; since: number }>() },
 *   commands: {
 *     reserve({ holds }, seat: string, user: string) {
 *       if (holds.has(seat)) throw new Error("taken");
 *       holds.set(seat, { user, since: Date.now() });
 *     },
 *   },
 *   queries: { holder: ({ holds }, seat: string) => holds.get(seat)?.user },
 * });
 * ```
 *
 * **A command** runs on the leader. Its writes and jobs take effect atomically. It may use the clock and randomness. If it throws, the call
 * rejects with this error, and nothing changes. A command can run more than once, so it must have no other side effects. It must be
 * synchronous. Its reads, writes and jobs are limited to 1,024 items and 4 MiB in total.
 *
 * **A query** only reads, on any member. It can be `async` for up to 5 seconds.
 *
 * **`version`** is a number or any text of up to 128 characters, such as the id of the build. With it, a change that only affects the bodies of functions
 * counts as a new release. See docs/guides/releases.md.
 *
 * Arguments, results and values are plain data of at most 1 MiB each. The arguments of a query have at most 16 KiB together. The tables are
 * keys of the store with the prefix `MODULE/TABLE/`.
 */
export function defineModule<
  Tables extends TableDefinitions = None,
  Commands extends Functions<CommandContext<Tables>> = Functions<CommandContext<Tables>>,
  Queries extends Functions<QueryContext<Tables>> = Functions<QueryContext<Tables>>,
>(
  name: string,
  definition: {
    readonly version?: string | number | undefined;
    readonly tables?: Tables;
    readonly commands?: Commands & Checked<Commands, false>;
    readonly queries?: Queries & Checked<Queries, true>;
  },
): Module<Tables, Declared<Commands>, Declared<Queries>> {
  throwIfInvalid(nameRule("the name of a module", name));
  checkOptions(definition, {
    version: (field, given) => (Number.isFinite(given) ? [] : textUpTo(128)(field, given)),
    tables: entriesOf(must("a result of table()", isTable), RESERVED_TABLES),
    commands: entriesOf(anyFunction, RESERVED_CALLS),
    queries: entriesOf(anyFunction, RESERVED_CALLS),
  });
  const { tables = {}, commands = {}, queries = {} } = definition;
  const version = definition.version?.toString();
  const twice = Object.keys(commands).filter((each) => Object.hasOwn(queries, each));
  throwIfInvalid(twice.map((each) => `${name}.${each} cannot be both a command and a query`));
  const module = Object.freeze({ [MARK]: true, name, version, tables, commands, queries });
  const prefixes = tablesIn(module).map(({ prefix }) => prefix);
  throwIfInvalid(duplicatesIn("the stored names of the tables", prefixes));
  return module as unknown as Module<Tables, Declared<Commands>, Declared<Queries>>;
}

/** The declared commands or queries, or an empty object if the definition omits them. Otherwise, the client would accept any name. */
type Declared<All> = string extends keyof All ? None : All;

/** Returns the modules that a file exports, each once. */
export function modulesIn(exported: object): readonly Module[] {
  return [...new Set(Object.values(exported).filter(isModule))];
}

export const moduleRule = must<Module>("a result of defineModule", isModule);

/** Returns the indexes of all tables of a module. */
export function indexesOf(module: Module): readonly IndexTarget[] {
  return tablesIn(module).flatMap(({ indexes }) => indexes);
}

const listedTables = new WeakMap<Module, readonly ModuleTable[]>();

/** Lists the tables of a module. It remembers the list, because each call of a command or a query needs it. */
export function tablesIn(module: Module): readonly ModuleTable[] {
  const known = listedTables.get(module);
  if (known !== undefined) return known;
  const all = Object.entries(module.tables).map(
    ([name, { parse, indexes, migrations, storedName = name }]) => ({
      name,
      prefix: `${module.name}/${storedName}/`,
      parse,
      indexes: indexes.map((index) => ({ module: module.name, table: storedName, ...index })),
      migrations,
    }),
  );
  listedTables.set(module, all);
  return all;
}

/** Converts a key of a table to a key of the store by adding the table's prefix. Throws `RAFT_INVALID_COMMAND`. */
export function keyIn(prefix: string, key: unknown): string {
  // The first check keeps `undefined` from becoming a part of a valid key.
  return orInvalid(() => keyFrom(prefix + keyFrom(key)), `${prefix}: `);
}

function tableWith(parts: Pick<TableDefinition, keyof TableDefinition & string>): TableDefinition {
  const adding =
    (kind: IndexDefinition["kind"]) =>
    (name: string, ...fields: string[]) => {
      throwIfInvalid(nameRule("the name of an index", name));
      const all = [...parts.indexes, { name, kind, fields }];
      throwIfInvalid([
        ...definitionRules.fields(`the fields of ${name}`, fields),
        ...duplicatesIn(`the fields of ${name}`, fields),
        ...duplicatesIn(
          "the indexes of a table",
          all.map((index) => index.name),
        ),
        ...(fields.length === 0 && kind !== "count" ? [`the index ${name} needs a field`] : []),
        ...(RESERVED_INDEXES.includes(name)
          ? [`the index ${name} has a reserved name: choose another one`]
          : []),
        ...(all.length > MAX_INDEXES ? [`a table must have at most ${MAX_INDEXES} indexes`] : []),
      ]);
      return tableWith({ ...parts, indexes: all });
    };
  const migrate = (name: string, run: Migration["run"]) => {
    const migrations = [...parts.migrations, { name, run }];
    const names = migrations.map((each) => each.name);
    throwIfInvalid([
      ...migrationRule("the name of a migration", name),
      ...anyFunction("a migration", run),
      ...duplicatesIn("the migrations of a table", names),
    ]);
    return tableWith({ ...parts, migrations });
  };
  const storedAs = (storedName: string) => {
    throwIfInvalid(nameRule("the stored name of a table", storedName));
    return tableWith({ ...parts, storedName });
  };
  const methods = { index: adding("index"), unique: adding("unique"), count: adding("count") };
  return { ...parts, ...methods, migrate, storedAs } as unknown as TableDefinition;
}

function isTable(value: unknown): boolean {
  return isObject(value) && Array.isArray(value["indexes"]);
}

function isModule(value: unknown): value is Module {
  return isObject(value) && MARK in value;
}

function entriesOf(rule: Rule, reserved: readonly string[]): Rule {
  return (name, all) => {
    if (!isObject(all)) return [`${name} must be an object, not ${format(all)}`];
    return Object.entries(all).flatMap(([key, value]) =>
      reserved.includes(key)
        ? [`${name}.${key} has a reserved name: choose another one`]
        : [...nameRule(`a name in ${name}`, key), ...rule(`${name}.${key}`, value)],
    );
  };
}
