/**
 * The `DurableState`. Each database has a subfolder, and the file `current` names the one of the last flush. So a snapshot is restored
 * next to the live database, and replaces it atomically with the next flush.
 */

import {
  closeSync,
  existsSync,
  fsyncSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { rm } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import Database from "better-sqlite3";
import type { DurableState, MetadataEntry, MetadataChange } from "quorate/raft";
import { SqliteFile } from "./file.ts";

/** Estimate of the memory that a changed row needs until the next flush. Rows often share a page of 4 KiB. */
const BYTES_PER_ROW = 1024;

export const isDamage = (error: unknown): boolean => error instanceof Database.SqliteError && /^SQLITE_(CORRUPT|NOTADB)/.test(error.code);

export class SqliteState implements DurableState {
  readonly readsFlushedState = true;
  /** Whether a command was applied since the last flush. */
  hasUnflushed = false;
  readonly #folder: string;
  readonly #onFile: () => void;
  #file: SqliteFile | undefined;
  #storageId = "";
  /** The subfolder that `current` names. */
  #current: string | undefined;
  #isForeign = false;
  #flushedRows = 0;

  /** `onFile` is called whenever `file` is another one. */
  constructor(folder: string, onFile: () => void) {
    this.#folder = folder;
    this.#onFile = onFile;
  }

  get file(): SqliteFile {
    if (this.#file === undefined) throw new Error("the database is not open");
    return this.#file;
  }

  /** Takes no lock, because the folder is inside that of the log, which the node has locked. */
  async open(storageId: string): Promise<number> {
    this.#storageId = storageId;
    mkdirSync(this.#folder, { recursive: true });
    sync(dirname(this.#folder));
    const flushed = this.#openCurrent();
    const kept = this.#current === undefined ? [] : ["current", this.#current];
    for (const name of readdirSync(this.#folder)) if (!kept.includes(name)) rmSync(join(this.#folder, name), { recursive: true });
    this.#use(flushed ?? new SqliteFile(this.#newPath()));
    return Number(this.file.sql("SELECT log_index FROM _raft_index").pluck().get() ?? 0);
  }

  hasForeignState(): boolean {
    return this.#isForeign;
  }

  /** Commits before its first `await`, so that no later command becomes a part of this flush. */
  async flush(index: number, metadata: readonly MetadataChange[]): Promise<void> {
    const { file } = this;
    try {
      file.sql("REPLACE INTO _raft_index VALUES (1, ?)").run(index);
      for (const [key, bytes] of metadata) {
        if (bytes === undefined) file.sql("DELETE FROM _raft_metadata WHERE key = ?").run(key);
        else file.sql("REPLACE INTO _raft_metadata VALUES (?, ?)").run(key, bytes);
      }
      file.commit();
    } catch (error) {
      // SQLite may have gone back to the last flush. No call may see that state before the node has stopped.
      file.close();
      throw error;
    }
    [this.hasUnflushed, this.#flushedRows] = [false, this.#changedRows()];

    const [former, name] = [this.#current, subfolderOf(file)];
    if (name === former) return;
    const next = join(this.#folder, "next");
    writeFileSync(next, `${name} ${this.#storageId}`);
    for (const path of [next, join(this.#folder, name), this.#folder]) sync(path);
    renameSync(next, join(this.#folder, "current"));
    sync(this.#folder);
    [this.#current, this.#isForeign] = [name, false];
    if (former !== undefined) await rm(join(this.#folder, former), { recursive: true });
  }

  readMetadata(): MetadataEntry[] {
    return this.file.sql("SELECT key, bytes FROM _raft_metadata").raw().all() as MetadataEntry[];
  }

  unflushedBytes(commandBytes: number): number {
    return commandBytes + (this.#changedRows() - this.#flushedRows) * BYTES_PER_ROW;
  }

  /** Empties the WAL that has grown during a snapshot. If it has filled the disk, writes are refused, so no flush would do this. */
  async reclaim(): Promise<void> {
    if (!this.hasUnflushed) this.file.commit();
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    const former = subfolderOf(this.file);
    this.#use(await SqliteFile.receive(this.#newPath(), chunks));
    if (former !== this.#current) await rm(join(this.#folder, former), { recursive: true, force: true });
  }

  async close(): Promise<void> {
    this.#file?.close();
  }

  /** Returns nothing if the database is missing, damaged or belongs to another log. The node then restores it. */
  #openCurrent(): SqliteFile | undefined {
    const pointer = join(this.#folder, "current");
    const [name, storageId] = existsSync(pointer) ? readFileSync(pointer, "utf8").split(" ") : [""];
    const path = join(this.#folder, name, "data.db");
    if (!existsSync(path)) return undefined;
    // It may be the only copy, so it stays until the next flush.
    if (storageId !== this.#storageId) {
      [this.#current, this.#isForeign] = [name, true];
      return undefined;
    }
    try {
      const file = new SqliteFile(path);
      this.#current = name;
      return file;
    } catch (error) {
      if (isDamage(error)) return undefined;
      throw error;
    }
  }

  #use(file: SqliteFile): void {
    this.#file?.close();
    [this.#file, this.hasUnflushed, this.#flushedRows] = [file, false, 0];
    try {
      this.#onFile();
    } catch (error) {
      file.close();
      throw error;
    }
  }

  #newPath(): string {
    return join(mkdtempSync(join(this.#folder, "db-")), "data.db");
  }

  #changedRows(): number {
    return Number(this.file.sql("SELECT total_changes()").pluck().get());
  }
}

const subfolderOf = (file: SqliteFile): string => basename(dirname(file.db.name));

function sync(path: string): void {
  const descriptor = openSync(path, "r");
  try {
    fsyncSync(descriptor);
  } finally {
    closeSync(descriptor);
  }
}
