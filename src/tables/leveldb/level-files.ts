/**
 * Copies a LevelDB database to an empty member as files. That is several times faster than reading and inserting each record.
 *
 * The stream is one block with the format and the names and sizes of the files, and then their bytes. The receiver writes them to a
 * subfolder that is named after the snapshot, and checks them before its log may refer to that snapshot. So after a crash, the log says
 * whether the subfolder is needed. The restore only moves the files.
 */

import { createHash } from "node:crypto";
import { createReadStream, statSync } from "node:fs";
import { mkdir, open, readdir, readFile, truncate, type FileHandle } from "node:fs/promises";
import { join } from "node:path";
import { PassThrough } from "node:stream";
import { crc32 } from "node:zlib";
import { BlockReader, encodeBlock } from "../../raft/codec/blocks.ts";
import { decode, encode } from "../../raft/codec/msgpack.ts";
import { anyText, arrayOf, fields, natural, pack, unpackChecked } from "../../raft/codec/rules.ts";
import type { LogIndex } from "../../core/types.ts";
import type { IncomingFiles, Pace, StateFiles } from "../../raft/interfaces/state-files.ts";
import { verify } from "../../raft/storage/checks.ts";
import { codeOf, isRaftError, messageOf } from "../../raft/errors.ts";
import {
  isFolder,
  PRIVATE_FILE,
  PRIVATE_FOLDER,
  rm,
  syncAndClose,
  syncFolder,
} from "../../raft/util/folders.ts";
import { Database, isIntact, METADATA } from "../database.ts";
import { checkManifest, checkTableFile, DamagedFile, type RecordCheck } from "./level-check.ts";
import { isLog } from "./level-database.ts";
import { unseal } from "../records.ts";
import type { FileOwner, ReceivedFiles, TableChange, TableStore } from "../records.ts";
import { emptyStage } from "../stage.ts";

/** The operations of a store in LevelDB that a copy needs. */
export interface FileStore extends TableStore {
  /** Changes when the database is closed or replaced. */
  readonly opening: unknown;
  /** Returns the table files of this moment. */
  tableFiles(): readonly FileSize[];
  /** Keeps LevelDB from deleting those files, until the result is called. */
  pin(): () => Promise<void>;
  /** Turns the write buffer into a table file. Never rejects. */
  emptyBuffer(): Promise<unknown>;
  /** Replaces the database with the one in a subfolder. */
  moveIn(folder: string): Promise<void>;
}

export interface FileSize {
  readonly name: string;
  readonly size: number;
}

/** Minimum size for a copy as files. A smaller state is sent as records, which takes under a second and leaves out deleted data. */
const MIN_BYTES = 4 * 1024 * 1024;
const SAMPLED_FILES = 8;
const PART_BYTES = 256 * 1024;
const MAX_HEADER_BYTES = 16 * 1024 * 1024;

const SENT = /^(CURRENT|MANIFEST-\d+|\d+\.(log|ldb))$/;
const TABLE = /^\d+\.ldb$/;
const RECEIVED = /^received-[\da-f]{16}$/;

const headerRule = fields({
  format: anyText,
  files: arrayOf(fields({ name: anyText, size: natural })),
});

export class LevelFiles implements StateFiles {
  readonly #path: string;
  readonly #store: FileStore;
  readonly #owner: FileOwner;
  readonly #storeAt: (path: string) => FileStore;

  constructor(
    path: string,
    store: FileStore,
    owner: FileOwner,
    storeAt: (path: string) => FileStore,
  ) {
    this.#path = path;
    this.#store = store;
    this.#owner = owner;
    this.#storeAt = storeAt;
  }

  get isLarge(): boolean {
    return bytesIn(this.#store.tableFiles()) >= MIN_BYTES;
  }

  async *read(onSize: (bytes: number) => void): AsyncGenerator<Uint8Array> {
    const handles = new Map<string, FileHandle>();
    const pins: (() => Promise<void>)[] = [];
    try {
      const files = await this.#owner.betweenBatches(() => this.#capture(handles, pins));
      // The pin keeps the current write buffer in memory. Switch to a new buffer now, while the pinned one is still small.
      void this.#store.emptyBuffer();
      const header = encodeBlock(encode(pack(headerRule, { format: this.#owner.format(), files })));
      onSize(header.length + bytesIn(files));
      yield header;
      const buffer = Buffer.allocUnsafeSlow(PART_BYTES);
      for (const { name, size } of files) {
        const file = handles.get(name) ?? (await open(join(this.#path, name)));
        handles.set(name, file);
        for (let at = 0; at < size; at += PART_BYTES) {
          const length = Math.min(PART_BYTES, size - at);
          // If the file was cut off, the receiver reports it as damaged.
          yield buffer
            .fill(0, (await file.read(buffer, 0, length, at)).bytesRead)
            .subarray(0, length);
        }
        handles.delete(name);
        await file.close();
      }
    } finally {
      for (const release of pins) await release();
      for (const file of handles.values()) await file.close();
    }
  }

  async estimateSnapshot(): Promise<number> {
    const all = this.#store.tableFiles();
    const sample = all.filter((_, at) => (at + 1) % Math.ceil(all.length / SAMPLED_FILES) === 0);
    let [plain, stored] = [0, 1];
    const count: RecordCheck = (key, value) => (plain += key.length + value.length) > 0;
    // A compaction can delete a file meanwhile.
    for (const { name, size } of sample)
      stored += await checkTableFile(join(this.#path, name), count).then(
        () => size,
        () => 0,
      );
    return Math.round((plain / stored) * bytesIn(all));
  }

  async checkOwn(name: string): Promise<boolean> {
    const error = TABLE.test(name) && (await this.#errorIn(name));
    // A missing file counts as damaged, too. A compaction has moved its data to another file, whose new checksums would hide the damage.
    const isDamaged = error instanceof DamagedFile || codeOf(error) === "ENOENT";
    if (isDamaged) this.#owner.onDamage(new DamagedFile(join(this.#path, name), error));
    return isDamaged;
  }

  async checkAll(pace?: Pace): Promise<void> {
    const { opening } = this.#store;
    for (const { name } of this.#store.tableFiles()) {
      // A file that a compaction has removed only causes `ENOENT`.
      const error = await this.#errorIn(name, pace);
      if (opening !== this.#store.opening) return;
      if (error instanceof DamagedFile) return this.#owner.onDamage(error);
    }
  }

  #errorIn(name: string, pace?: Pace): Promise<unknown> {
    return checkTableFile(join(this.#path, name), isIntact, pace).catch((error) => error);
  }

  receive(id: string, index: LogIndex): IncomingFiles | undefined {
    if (!this.#owner.isEmpty()) return undefined;
    const stream = new PassThrough({ objectMode: true, highWaterMark: 4 });
    const result = this.#receive(this.#folderOf(id), index, stream).then(
      () => undefined,
      (error: unknown) => ({
        reason: messageOf(error),
        damaged: error instanceof DamagedFile ? error.file : undefined,
      }),
    );
    return {
      write: (bytes, isLast) =>
        new Promise((resolve) => {
          void result.then(resolve);
          if (isLast) stream.end(bytes);
          else stream.write(bytes, () => resolve(undefined));
        }),
      async cancel() {
        stream.end();
        await result;
      },
    };
  }

  async find(id: string): Promise<ReceivedFiles | undefined> {
    const folder = this.#folderOf(id);
    if (!(await isFolder(folder))) return undefined;
    return { moveIn: () => this.#store.moveIn(folder), async *[Symbol.asyncIterator]() {} };
  }

  drop(id: string): Promise<void> {
    return rm(this.#folderOf(id), { recursive: true, force: true });
  }

  async dropOthers(id: string): Promise<void> {
    for (const name of await readdir(this.#path)) {
      const folder = join(this.#path, name);
      if (RECEIVED.test(name) && folder !== this.#folderOf(id))
        await rm(folder, { recursive: true });
    }
  }

  #folderOf(id: string): string {
    return join(
      this.#path,
      `received-${createHash("sha256").update(id).digest("hex").slice(0, 16)}`,
    );
  }

  /** Table files never change, and the others only grow. So their sizes capture one moment, if the files stay readable. */
  async #capture(
    handles: Map<string, FileHandle>,
    pins: (() => Promise<void>)[],
  ): Promise<readonly FileSize[]> {
    // Empty the write buffer first. Otherwise the pin would keep it in memory, and the receiver would have to replay LevelDB's log.
    await this.#store.emptyBuffer();
    const manifest = (await readFile(join(this.#path, "CURRENT"), "utf8")).trimEnd();
    const others: FileSize[] = [];
    for (const name of ["CURRENT", ...(await readdir(this.#path)).filter(isLog)]) {
      // A log may have become a table meanwhile.
      const file = await open(join(this.#path, name)).catch((error: unknown) => {
        if (codeOf(error) !== "ENOENT") throw error;
      });
      if (file === undefined) continue;
      handles.set(name, file);
      others.push({ name, size: (await file.stat()).size });
    }
    // Compactions go on in another thread. So repeat until the list of files is the same before and after the pin.
    for (;;) {
      const tables = this.#store.tableFiles();
      pins.push(this.#store.pin());
      const { size } = statSync(join(this.#path, manifest));
      if (JSON.stringify(tables) === JSON.stringify(this.#store.tableFiles()))
        return [{ name: manifest, size }, ...others, ...tables];
    }
  }

  async #receive(
    folder: string,
    index: LogIndex,
    chunks: AsyncIterable<Uint8Array>,
  ): Promise<void> {
    const reader = new BlockReader(chunks, "the copy of the files", MAX_HEADER_BYTES);
    const { format, files } = unpackChecked(
      headerRule,
      "list of files",
      decode(await reader.read()),
    );
    const [manifest] = files;
    const isKnown = format === this.#owner.format() && files.every(({ name }) => SENT.test(name));
    verify(isKnown && manifest !== undefined, "they have another format, or other tables");
    await mkdir(folder, { mode: PRIVATE_FOLDER });
    await this.#write(folder, files, reader.rest());
    const copy = this.#storeAt(folder);
    try {
      await copy.open({ isNew: false }).catch(async (error: unknown) => {
        if (!messageOf(error).includes("missing files")) throw error;
        // The last record of the manifest may name the result of a compaction that had not quite ended. LevelDB ignores a cut record.
        await truncate(join(folder, manifest.name), manifest.size - 1);
        await copy.open({ isNew: false });
      });
      await takeOver(new Database(copy), this.#owner.storageId(), index);
    } catch (error) {
      throw isRaftError(error, "RAFT_CORRUPT")
        ? new DamagedFile("MANIFEST-* or *.log", error)
        : error;
    } finally {
      await copy.close();
    }
    for (const each of [folder, this.#path]) await syncFolder(each);
  }

  /** Each file is synced and checked while the next one arrives. LevelDB itself verifies the logs. */
  async #write(
    folder: string,
    files: readonly FileSize[],
    chunks: AsyncIterator<Uint8Array>,
  ): Promise<void> {
    let rest: Uint8Array = new Uint8Array();
    let former: readonly Promise<void>[] = [];
    let unfinished: FileHandle | undefined;
    try {
      for (const { name, size } of files) {
        const path = join(folder, name);
        const file = (unfinished = await open(path, "wx", PRIVATE_FILE));
        let crc = 0;
        for (let left = size; left > 0;) {
          const next = rest.length > 0 ? { done: false, value: rest } : await chunks.next();
          verify(next.done !== true, "they are incomplete");
          const part = next.value.subarray(0, left);
          crc = crc32(part, crc);
          await file.writeFile(part);
          [rest, left] = [next.value.subarray(part.length), left - part.length];
        }
        await Promise.all(former);
        unfinished = undefined;
        former = [syncAndClose(file), this.#checkReceived(path, name, crc)];
        void Promise.allSettled(former);
      }
      verify(rest.length === 0 && (await chunks.next()).done === true, "they are too long");
      await Promise.all(former);
    } finally {
      await Promise.allSettled([...former, unfinished?.close()]);
    }
  }

  /** `crc` is the checksum of the bytes as they arrived. It shows whose disk has damaged the file. */
  async #checkReceived(path: string, name: string, crc: number): Promise<void> {
    try {
      if (TABLE.test(name)) await checkTableFile(path, isIntact);
      else if (name.startsWith("MANIFEST")) await checkManifest(path);
    } catch (error) {
      let stored = 0;
      for await (const bytes of createReadStream(path)) stored = crc32(bytes, stored);
      verify(stored === crc, `the disk of this member has changed ${path}`);
      throw error;
    }
  }
}

export function bytesIn(files: readonly FileSize[]): number {
  return files.reduce((sum, { size }) => sum + size, 0);
}

/** Gives a copy of another member's store to the log `storageId`, without that member's metadata. Rejects unless it has the complete state at `index`. */
async function takeOver(copy: Database, storageId: string, index: LogIndex): Promise<void> {
  verify((await copy.readMeta()) && copy.meta.index === index, "batches are missing in the files");
  await emptyStage(copy);
  const metadata = await copy.recordsIn(copy.prefix + METADATA);
  for (const [key, record] of metadata) unseal(key.slice(copy.prefix.length), record);
  const deletions = metadata.map(([key]): TableChange => [key, undefined]);
  await copy.write({ ...copy.meta, storageId }, deletions, { sync: true });
}
