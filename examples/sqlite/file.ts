/**
 * One SQLite file. A transaction stays open from one commit to the next, and snapshots and records show the last commit.
 *
 * Only `commit` starts a checkpoint, and only if nothing is being read. So during a snapshot the file stays as it is and its WAL only
 * grows, and both can be sent without a copy.
 */

import { closeSync, createReadStream, createWriteStream, fstatSync, fsync, openSync, read, statSync } from "node:fs";
import { open } from "node:fs/promises";
import { pipeline } from "node:stream/promises";
import { promisify } from "node:util";
import Database from "better-sqlite3";
import type { StateRecord } from "quorate/raft";
import { replaceFunctions } from "./functions.ts";
import type { Stamp } from "./functions.ts";

const CHUNK_BYTES = 256 * 1024;

export class SqliteFile {
  readonly db: Database.Database;
  readonly setStamp: (stamp: Stamp) => void;
  readonly #statements = new Map<string, Database.Statement>();
  /** Stays open as long as `db`: closing any descriptor of the file would release SQLite's locks. */
  readonly #descriptor: number;
  /** A function for each running snapshot or reading of records, which ends it. */
  readonly #readers = new Set<() => void>();
  /** Size of the commits that are only in the WAL. */
  #walBytes = 0;

  constructor(path: string) {
    this.db = new Database(path, { timeout: 0 }).defaultSafeIntegers();
    try {
      this.setStamp = replaceFunctions(this.db);
      // With `cache_spill` off and `temp_store` in memory, only a commit writes to the disk.
      this.db.exec(`
        PRAGMA auto_vacuum = FULL; PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA fullfsync = ON;
        PRAGMA wal_autocheckpoint = 0; PRAGMA journal_size_limit = 0;
        PRAGMA cache_spill = OFF; PRAGMA temp_store = MEMORY; PRAGMA foreign_keys = ON;
        BEGIN;
        CREATE TABLE IF NOT EXISTS _raft_index (id INTEGER PRIMARY KEY, log_index INTEGER);
        CREATE TABLE IF NOT EXISTS _raft_metadata (key TEXT PRIMARY KEY, bytes BLOB) WITHOUT ROWID`);
      this.commit();
      this.#descriptor = openSync(path, "r");
    } catch (error) {
      this.db.close();
      throw error;
    }
  }

  /** Writes the chunks of `snapshot` to a new file, and opens it. */
  static async receive(path: string, chunks: AsyncIterable<Uint8Array>): Promise<SqliteFile> {
    await pipeline(chunks, createWriteStream(path));
    const file = await open(path, "r+");
    try {
      const end = (await file.stat()).size - 8;
      const start = Number((await file.read(Buffer.alloc(8), 0, 8, end)).buffer.readBigUInt64BE());
      if (start < end) await pipeline(createReadStream(path, { start, end: end - 1 }), createWriteStream(`${path}-wal`));
      await file.truncate(start);
      // With Yarn's Plug'n'Play, the method of the handle throws.
      await promisify(fsync)(file.fd);
    } finally {
      await file.close();
    }
    return new SqliteFile(path);
  }

  /** Returns a prepared statement. Only for the fixed texts of the program, because it keeps them all. */
  sql(text: string): Database.Statement {
    let statement = this.#statements.get(text);
    if (statement === undefined) this.#statements.set(text, (statement = this.db.prepare(text)));
    return statement;
  }

  /**
   * Gives each table triggers that refuse the highest rowid, after which SQLite would choose random ones. With a trigger that can abort,
   * an overflow of AUTOINCREMENT also undoes only its statement, and not the whole transaction. Call it after each change of the schema.
   */
  guardRowids(): void {
    for (const name of this.sql("SELECT name FROM sqlite_temp_schema").pluck().all()) this.db.exec(`DROP TRIGGER temp.${name}`);
    for (const [n, { name, quoted, hasRowid }] of tablesOf(this.db).entries())
      for (const event of hasRowid && name !== "sqlite_sequence" ? ["INSERT", "UPDATE"] : [])
        this.db.exec(`CREATE TEMP TRIGGER _raft_${event}_${n} AFTER ${event} ON main.${quoted} WHEN new._rowid_ = ${2n ** 63n - 1n}
          BEGIN SELECT RAISE(ABORT, 'a rowid must be below 2^63 - 1'); END`);
  }

  commit(): void {
    this.db.exec("COMMIT");
    const wal = `${this.db.name}-wal`;
    // A reader in another process, such as the sqlite3 shell, can keep a checkpoint from finishing.
    const isCopied = () => {
      const { log, checkpointed } = this.sql("PRAGMA wal_checkpoint(TRUNCATE)").get() as Record<string, bigint>;
      return log >= 0 && log === checkpointed;
    };
    this.#walBytes = this.#readers.size === 0 && isCopied() ? 0 : statSync(wal).size;
    this.db.exec("BEGIN");
  }

  /** Yields the file, its WAL, and the size of the file in 8 bytes. */
  async *snapshot(): AsyncGenerator<Uint8Array> {
    const [fileBytes, walBytes] = [fstatSync(this.#descriptor).size, this.#walBytes];
    const wal = openSync(`${this.db.name}-wal`, "r");
    const release = this.#addReader(() => closeSync(wal));
    try {
      yield* this.#bytesOf(this.#descriptor, fileBytes);
      yield* this.#bytesOf(wal, walBytes);
      const trailer = Buffer.alloc(8);
      trailer.writeBigUInt64BE(BigInt(fileBytes));
      yield trailer;
    } finally {
      release();
    }
  }

  /** Yields the schema and all rows. The files cannot be compared: their bytes depend on when each member has flushed. */
  async *records(): AsyncGenerator<StateRecord[]> {
    const reader = new Database(this.db.name, { readonly: true }).defaultSafeIntegers();
    const records = recordsOf(reader);
    const release = this.#addReader(() => (records.return(), reader.close()));
    try {
      let [page, bytes]: [StateRecord[], number] = [[], 0];
      for (const record of records) {
        page.push(record);
        bytes += 256 + (record[1]?.length ?? 0);
        if (bytes < CHUNK_BYTES) continue;
        yield page;
        this.#assertOpen();
        [page, bytes] = [[], 0];
      }
      yield page;
    } finally {
      release();
    }
  }

  /** Discards the changes since the last commit. */
  close(): void {
    if (!this.db.open) return;
    for (const release of this.#readers) release();
    this.db.close();
    closeSync(this.#descriptor);
  }

  #addReader(end: () => void): () => void {
    const release = () => void (this.#readers.delete(release) && end());
    this.#readers.add(release);
    return release;
  }

  async *#bytesOf(descriptor: number, size: number): AsyncGenerator<Uint8Array> {
    for (let position = 0; position < size; position += CHUNK_BYTES) {
      const chunk = Buffer.allocUnsafe(Math.min(CHUNK_BYTES, size - position));
      const { bytesRead } = await promisify(read)(descriptor, chunk, 0, chunk.length, position);
      this.#assertOpen();
      if (bytesRead < chunk.length) throw new Error(`${this.db.name} has changed during a snapshot`);
      yield chunk;
    }
  }

  #assertOpen(): void {
    if (!this.db.open) throw new Error("the database was closed or replaced");
  }
}

function* recordsOf(db: Database.Database): Generator<StateRecord, void> {
  db.exec("BEGIN");
  const schema = db.prepare("SELECT sql FROM sqlite_schema ORDER BY type, name").pluck().all();
  yield ["_schema/", `${db.pragma("user_version", { simple: true })} ${schema.join(";")}`];
  for (const { name, quoted, hasRowid } of tablesOf(db)) {
    const columns = (filter: string) =>
      db.prepare(`SELECT group_concat(format('"%w"', name)) FROM pragma_table_info(?) ${filter}`).pluck().get(name);
    const [id, order] = hasRowid ? ["_rowid_", "_rowid_"] : ["NULL", columns("WHERE pk")];
    const rows = db.prepare<[], unknown[]>(`SELECT ${id}, ${columns("")} FROM ${quoted} ORDER BY ${order}`).raw();
    let position = 0;
    for (const [rowid, ...values] of rows.iterate())
      yield [`${name}/${String(rowid ?? position++).padStart(19, "0")}`, values.map(encode).join()];
  }
}

function encode(value: unknown): string {
  const text = Buffer.isBuffer(value) ? value.toString("base64") : String(value);
  return `${value === null ? "null" : typeof value} ${text.length} ${text}`;
}

/** Returns the tables with replicated rows. */
function tablesOf(db: Database.Database) {
  const sql = `SELECT name, format('"%w"', name) AS quoted, NOT wr AS hasRowid FROM pragma_table_list
    WHERE schema = 'main' AND type = 'table' AND name <> 'sqlite_schema' AND name NOT GLOB '_raft_*' ORDER BY name`;
  return db.prepare<[], { name: string; quoted: string; hasRowid: bigint }>(sql).all();
}
