/** A storage on an abstract-level database. It uses only names that `quorate/raft` exports, so it is also an example. */

import { constants, existsSync, writeSync } from "node:fs";
import { chmod, open, type FileHandle } from "node:fs/promises";
import { join } from "node:path";
import { RaftError } from "../errors.ts";
import type { Storage } from "../interfaces/storage.ts";
import { keyValueStorage } from "./key-value.ts";

/** The part of an abstract-level database or sublevel that `levelStorage` uses. */
interface LevelDatabase {
  /** The prefix of a sublevel's keys in the root database. */
  readonly prefix?: string;
  open(): Promise<void>;
  close(): Promise<void>;
  getMany(keys: string[], options: object): Promise<unknown[]>;
  batch(): {
    put(key: string, value: Uint8Array, options: object): unknown;
    del(key: string, options: object): unknown;
    write(options: object): Promise<void>;
  };
}

interface RootDatabase extends LevelDatabase {
  readonly supports?: { readonly permanence?: boolean };
  readonly location?: unknown;
}

const ENCODINGS = { keyEncoding: "utf8", valueEncoding: "view" };

/** The key of the number of writes so far. */
const WRITES = "writes";

/** The prefixes in use in each root database. The lock of LevelDB does not notice two members that share one. */
const inUse = new WeakMap<object, Set<string>>();

/**
 * Returns a storage in an abstract-level database or sublevel, which it opens and closes. Nothing else may write there. Throws `RAFT_INVALID_OPTION`.
 *
 * It takes `classic-level` and `level` in Node, which sync and lock, and databases that keep nothing, such as `memory-level`. With any other
 * database, the start fails with `RAFT_INVALID_OPTION`. See `keyValueStorage` for the differences from `fileStorage`.
 *
 * LevelDB silently drops a damaged part of its log, so a member could forget its vote. A file `guard` in its folder therefore counts the
 * writes, and the start fails with `RAFT_CORRUPT` if the database has fewer.
 *
 * The start gives the folder of the database the mode 700, so that only its owner can read the log.
 *
 * If a worker thread creates the database, import `level` in the main thread, too. Otherwise Node unloads LevelDB when the worker ends,
 * although its compaction thread may still run.
 */
export function levelStorage(db: LevelDatabase): Storage {
  if (typeof db?.getMany !== "function")
    throw new RaftError(
      "RAFT_INVALID_OPTION",
      "levelStorage takes an abstract-level database, such as new Level(folder)",
    );
  const { prefix = "" } = db;
  // Sublevels have no `parent` before level 9, but all have `db`.
  const root = ("prefix" in db && "db" in db ? db.db : db) as RootDatabase;
  const prefixes = inUse.getOrInsertComputed(root, () => new Set());
  let guard: FileHandle | undefined;
  let writes = 0;

  const get = (keys: string[]) =>
    db.getMany(keys, ENCODINGS) as Promise<(Uint8Array | undefined)[]>;

  async function checkGuard(): Promise<void> {
    writes = countIn((await get([WRITES]))[0]);
    if (root.supports?.permanence === false) return;
    const folder = folderOf(root);
    // LevelDB creates its files with the umask, so the folder must keep other users out. Only its owner can change it, and not on each file system.
    await chmod(folder, 0o700).catch(() => undefined);
    const path = join(folder, `guard${Buffer.from(prefix).toString("hex")}`);
    guard = await open(path, constants.O_RDWR | constants.O_CREAT, 0o600);
    const acknowledged = countIn(await guard.readFile());
    if (Number.isNaN(acknowledged))
      throw new RaftError("RAFT_CORRUPT", `${path} is damaged, or belongs to another storage`);
    if (writes < acknowledged)
      throw new RaftError(
        "RAFT_CORRUPT",
        `the database has only ${writes} of ${acknowledged} acknowledged writes. To replace this member's disk, clear its data, and then delete ${path}`,
      );
  }

  async function close(): Promise<void> {
    await Promise.all([guard?.close(), db.close()]).finally(() => prefixes.delete(prefix));
  }

  return keyValueStorage({
    async open() {
      const taken = new RaftError("RAFT_DATA_IN_USE", "another member uses this database");
      // A sublevel does not say why its root has failed to open.
      await root.open().catch((error: Error & { cause?: Error & { code?: string } }) => {
        throw error.cause?.code === "LEVEL_LOCKED" ? taken : (error.cause ?? error);
      });
      await db.open();
      if (prefixes.has(prefix)) throw taken;
      prefixes.add(prefix);
      await checkGuard().catch(async (error: unknown) => {
        await close();
        throw error;
      });
    },
    get,
    async write(changes) {
      const count = Buffer.from(String((writes += 1)));
      const batch = db.batch();
      batch.put(WRITES, count, ENCODINGS);
      for (const [key, value] of changes) {
        if (value === undefined) batch.del(key, ENCODINGS);
        else batch.put(key, value, ENCODINGS);
      }
      await batch.write({ sync: true });
      // The guard needs no sync: it can fall behind the database, but is never ahead.
      if (guard) writeSync(guard.fd, count, 0, count.length, 0);
    },
    close,
  });
}

/** Returns the folder of a local LevelDB. Throws `RAFT_INVALID_OPTION` for any other database. */
function folderOf(root: RootDatabase): string {
  // A client of a remote LevelDB can know its folder, but has no `compactRange`.
  const location = "compactRange" in root ? root.location : undefined;
  if (typeof location !== "string" || !existsSync(join(location, "CURRENT")))
    throw new RaftError(
      "RAFT_INVALID_OPTION",
      "levelStorage cannot tell whether this database syncs its writes and locks its data. Pass a database of level or classic-level, or use keyValueStorage",
    );
  return location;
}

/** A loss of power can leave the guard empty, or filled with zeros. */
function countIn(bytes: Uint8Array | undefined): number {
  return Number(String(Buffer.from(bytes ?? [])).replaceAll("\0", ""));
}
