/** The state machine: it runs the named transactions, queries and migrations of a service. */

import Database from "better-sqlite3";
import { RaftError } from "quorate/raft";
import type { AppliedCommand, FullDiskAdvice, LeaderTask, StateMachine } from "quorate/raft";
import { runMigration } from "./foreign-keys.ts";
import { newStamp, Refusal } from "./functions.ts";
import type { Stamp } from "./functions.ts";
import { isDamage, SqliteState } from "./state.ts";
import { checkVersions } from "./versions.ts";
import type { Catalog, Version } from "./versions.ts";

export type Args = Readonly<Record<string, string | number | null>>;
/** An integer beyond 2^53 arrives as a string. */
export type Row = Record<string, string | number | Uint8Array | null>;
export type Call = { readonly name: string; readonly args: Args };
export type Result = { readonly rows: Row[] } | { readonly code: string; readonly message: string };
type Command = Stamp & (Call | { readonly migrateTo: number });

export const encodeCommand = (command: Command): Uint8Array => Buffer.from(JSON.stringify(command));

/**
 * The errors that depend only on the command and the data. `SQLITE_FULL` is among them, because a command never writes to the disk:
 * here it means that AUTOINCREMENT has no number left. All other errors are faults of one member, which must stop.
 */
const SAME_EVERYWHERE = /^SQLITE_(CONSTRAINT|ERROR|MISMATCH|TOOBIG|RANGE|FULL)/;
/** The beginning of the year 10000. */
const MAX_DATE = 253_402_300_800_000;
const MIGRATION_RETRY_MS = 10_000;

export class SqliteStateMachine implements StateMachine<Result, Call, Result> {
  readonly name = "sqlite";
  readonly formatVersion: number;
  readonly durable: SqliteState;
  readonly #versions: readonly Version[];
  readonly #catalogs: readonly Catalog[];
  /** The version of the schema. It alone decides which transactions exist, so old and new programs agree. */
  #version = 0;
  #tried = { migrateTo: 0, time: 0 };

  constructor(folder: string, versions: readonly Version[]) {
    this.#catalogs = checkVersions(versions);
    this.#versions = versions;
    this.formatVersion = versions.length;
    this.durable = new SqliteState(folder, () => {
      this.#readSchema();
      if (this.#version > 0) return;
      // The first version is a part of the empty state.
      this.#migrate(1);
      this.#readSchema();
      this.durable.file.commit();
    });
  }

  /** Refuses all that `apply` could not read, and migrations, which only `whileLeading` may propose. */
  checkCommand(payload: Uint8Array): void {
    const { now, seed, migrateTo, ...call } = JSON.parse(textOf(payload));
    if (!Number.isInteger(now) || now < 0 || now >= MAX_DATE || typeof seed !== "string" || seed.length > 64 || migrateTo !== undefined)
      throw new Refusal("a command must have a date, a seed of at most 64 characters, and no migration");
    checkCall(call);
  }

  whenDiskIsFull(payload: Uint8Array): FullDiskAdvice {
    const statements = this.#catalog.transactions.get(JSON.parse(textOf(payload)).name);
    return statements?.every((sql) => /^\s*DELETE\b/i.test(sql)) ? "accept" : "refuse";
  }

  /** Proposes the next migration as soon as the programs of all members have it. */
  readonly whileLeading: LeaderTask = ({ formatVersion = 0, time }) => {
    const migrateTo = this.#version + 1;
    if (migrateTo > formatVersion) return undefined;
    if (migrateTo === this.#tried.migrateTo && time < this.#tried.time + MIGRATION_RETRY_MS) return undefined;
    this.#tried = { migrateTo, time };
    return encodeCommand({ ...newStamp(), migrateTo });
  };

  apply(commands: readonly AppliedCommand[]): Result[] {
    this.durable.hasUnflushed = true;
    return commands.map(({ payload }) => this.#applyOne(JSON.parse(textOf(payload))));
  }

  query(call: Call): Result {
    try {
      checkCall(call);
      const sql = this.#catalog.queries.get(call.name);
      if (sql === undefined) throw new Refusal(`version ${this.#version} has no query ${call.name}`);
      this.durable.file.setStamp(newStamp());
      return { rows: this.#execute(sql, call.args) };
    } catch (error) {
      // A failing disk can undo the commands since the last flush. Then no flush may follow, and `RAFT_CORRUPT` stops the member.
      if (!isDamage(error) && this.durable.file.db.inTransaction) return failureOf(error);
      this.durable.file.close();
      throw new RaftError("RAFT_CORRUPT", `cannot read the database: ${error}`, { cause: error });
    }
  }

  snapshot = () => this.durable.file.snapshot();
  restore = (chunks: AsyncIterable<Uint8Array>) => this.durable.restore(chunks);
  records = () => this.durable.file.records();

  get #catalog(): Catalog {
    return this.#catalogs[this.#version - 1];
  }

  #applyOne(command: Command): Result {
    const { file } = this.durable;
    file.setStamp(command);
    file.sql("SAVEPOINT command").run();
    try {
      const rows = "migrateTo" in command ? this.#migrate(command.migrateTo) : this.#transact(command);
      file.sql("RELEASE command").run();
      return { rows };
    } catch (error) {
      const failure = failureOf(error);
      if ("migrateTo" in command) console.error(`the migration to version ${command.migrateTo} has failed: ${error}`);
      file.db.exec("ROLLBACK TO command; RELEASE command");
      return failure;
    } finally {
      if ("migrateTo" in command) this.#readSchema();
    }
  }

  #transact({ name, args }: Call): Row[] {
    const statements = this.#catalog.transactions.get(name);
    if (statements === undefined) throw new Refusal(`version ${this.#version} has no transaction ${name}`);
    return statements.map((sql) => this.#execute(sql, args)).at(-1) ?? [];
  }

  #migrate(version: number): Row[] {
    // Two leaders can propose the same migration.
    if (version !== this.#version + 1) return [];
    this.#assertKnown(version);
    const { db } = this.durable.file;
    runMigration(db, this.#versions[version - 1].migration, () => this.#readSchema());
    db.pragma(`user_version = ${version}`);
    return [];
  }

  #execute(sql: string, args: Args): Row[] {
    const statement = this.durable.file.sql(sql);
    // better-sqlite3 would bind every number as a REAL.
    const values = mapValues(args, (value) => (Number.isSafeInteger(value) ? BigInt(value as number) : value));
    try {
      if (statement.reader) return (statement.all(values) as Row[]).map((row) => mapValues(row, withoutBigInt));
      statement.run(values);
      return [];
    } catch (error) {
      throw error instanceof RangeError && error.message.startsWith("Missing named") ? new Refusal(error.message) : error;
    }
  }

  #readSchema(): void {
    const { db } = this.durable.file;
    // Loads the schema as a restart would.
    db.pragma("writable_schema = RESET");
    this.#version = Number(db.pragma("user_version", { simple: true }));
    this.#assertKnown(this.#version);
    this.durable.file.guardRowids();
  }

  #assertKnown(version: number): void {
    if (version > this.formatVersion)
      throw new RaftError("RAFT_FORMAT_VERSION", `the database needs version ${version}, but this program has only ${this.formatVersion}`);
  }
}

/** Returns the result for an error of the call, and throws an error of this member. */
function failureOf(error: unknown): Result {
  if (error instanceof Refusal || (error instanceof Database.SqliteError && SAME_EVERYWHERE.test(error.code)))
    return { code: error.code, message: error.message };
  throw error;
}

function checkCall(call: Partial<Call> | undefined): void {
  const isValue = (value: unknown) => value === null || typeof value === "string" || typeof value === "number";
  if (typeof call?.name !== "string" || typeof call.args !== "object" || call.args === null || !Object.values(call.args).every(isValue))
    throw new Refusal("a call must have a name, and arguments that are strings, numbers or null");
}

const textOf = (payload: Uint8Array): string => Buffer.from(payload.buffer, payload.byteOffset, payload.length).toString();

const withoutBigInt = <Value>(value: Value) =>
  typeof value !== "bigint" ? value : Number.isSafeInteger(Number(value)) ? Number(value) : String(value);

const mapValues = <From, To>(object: Readonly<Record<string, From>>, change: (value: From) => To): Record<string, To> =>
  Object.fromEntries(Object.entries(object).map(([key, value]) => [key, change(value)]));
