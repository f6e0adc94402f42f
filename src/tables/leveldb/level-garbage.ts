/**
 * Frees the space of deleted and overwritten records in a LevelDB database. LevelDB itself does so only when many nearby keys are written,
 * which may never happen.
 *
 * The keys are cut into slices where the files of the database begin. A probe compares the first records of a slice with the space that
 * they take on the disk. So nothing has to be remembered about deletes, also not across a restart. Slices are compacted one at a time,
 * because a compaction needs room for its result.
 */

import { readdir } from "node:fs/promises";
import { systemClock } from "../../raft/interfaces/clock.ts";
import type { ReclaimEffort } from "../../raft/interfaces/state-machine.ts";
import { iteratorOf, type Opened } from "./level-database.ts";
import { restAfter } from "../../raft/util/rest.ts";

const BINARY = { keyEncoding: "buffer" } as const;
/** A key that sorts after all real keys. Keys are UTF-8, so they never contain this byte. */
const END = Buffer.of(0xff);

/** Maximum size of the records of a probe. A single record can be larger. */
const PROBE_BYTES = 64 * 1024;
const PROBE_RECORDS = 1000;
/** Margin of error in bytes for LevelDB's size estimates, which are only accurate to one block per level. */
const TOLERANCE_BYTES = 32 * 1024;

/** A slice is compacted if this share of it is garbage. */
const MIN_SLICE_SHARE = 0.3;
/** Minimum total garbage in the selected slices before any is compacted: in bytes, and as a share of the database. Both must be reached. */
const MIN_GARBAGE_BYTES = 4 * 1024 * 1024;
const MIN_DATABASE_SHARE = 0.1;

/** The pause after a round of probes, as a multiple of the duration of that round, for each level of effort. */
const PAUSE_FACTORS = { usual: 20, urgent: 3, thorough: 0 } as const;
/** When the pause after a round of probes is computed, the round counts as at most this many milliseconds per slice, plus 250. */
const MAX_PROBE_MS = 2;
/** Maximum duration in milliseconds of one step of a sweep, which compacts all slices. Between steps, probes can find large deletes. */
const SWEEP_MS = 5000;

/** Maximum number of times that a compaction waits for open reads to end, and the milliseconds of each wait. */
const READER_ATTEMPTS = 20;
const READER_WAIT_MS = 10;

interface Slice {
  readonly start: Buffer;
  readonly end: Buffer;
}

export class Garbage {
  readonly #database: Opened["database"];
  /** Number of batches written so far. `#swept` holds this number as of the start of the last sweep. */
  #batches = 0;
  #swept = -1;
  /** The state at the last probes. A write buffer can become a file without another batch, and its garbage shows only then. */
  #probed = { batches: -1, files: "" };
  #probes = { endedAt: 0, durationMs: 0 };
  /** The slices that the current sweep has not compacted yet. */
  #unswept: Slice[] = [];
  /** The files that were in the folder at the end of the last collection, but not a part of the database. */
  #unlisted = new Set<string>();
  /** The open iterators. */
  readonly #readers = new Set<object>();
  #running: Promise<unknown> = Promise.resolve();
  #isClosed = false;

  constructor(database: Opened["database"]) {
    this.#database = database;
  }

  startsIn(start: string, end: string): readonly string[] {
    const keys = this.#slices().map((slice) => slice.start.toString());
    return keys.filter((key) => key > start && key < end);
  }

  onBatch(): void {
    this.#batches += 1;
  }

  onReading(iterator: object): void {
    this.#readers.add(iterator);
  }

  onRead(iterator: object): void {
    this.#readers.delete(iterator);
  }

  /**
   * Compacts the slices in which probes find much garbage. With the effort `"thorough"`, it then compacts all slices, because probes can
   * miss garbage that is scattered.
   */
  collect(effort: ReclaimEffort): Promise<void> {
    const collecting = this.#running.then(async () => {
      const { endedAt, durationMs } = this.#probes;
      if (systemClock.now() >= endedAt + restAfter(durationMs, { factor: PAUSE_FACTORS[effort] }))
        await this.#compactWorst();
      if (effort === "thorough") await this.#sweep();
      if (!this.#isClosed) await this.#removeLeftovers();
    });
    this.#running = collecting.catch(() => undefined);
    return collecting;
  }

  /** Resolves when the current compaction has ended. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#running;
  }

  /** LevelDB's human-readable list of its table files. */
  get #files(): string {
    return this.#database.getProperty("leveldb.sstables");
  }

  /**
   * Waits until the open iterators are closed. Returns `false` if one stays open, for example during a backup. An iterator keeps the old
   * files of the database alive, so a compaction would only take more space.
   */
  async #awaitReaders(): Promise<boolean> {
    const open = [...this.#readers];
    for (let attempt = 0; open.some((iterator) => this.#readers.has(iterator)); attempt += 1) {
      if (attempt === READER_ATTEMPTS) return false;
      await new Promise<void>((resolve) => systemClock.setTimer(READER_WAIT_MS, resolve));
    }
    return true;
  }

  async #compactWorst(): Promise<void> {
    const seen = { batches: this.#batches, files: this.#files };
    if (this.#probed.batches === seen.batches && this.#probed.files === seen.files) return;
    const startedAt = systemClock.now();
    const worst: Slice[] = [];
    let garbageBytes = 0;
    let totalBytes = 0;
    const slices = this.#slices();
    for (const slice of slices) {
      if (this.#isClosed) return;
      const bytes = await this.#sizeOf(slice);
      const share = bytes > TOLERANCE_BYTES ? await this.#garbageShareOf(slice) : 0;
      totalBytes += bytes;
      if (share < MIN_SLICE_SHARE) continue;
      worst.push(slice);
      garbageBytes += share * bytes;
    }
    const now = systemClock.now();
    // A probe is slow once after many deletes, and on a busy host. That must not delay the next ones for minutes.
    const durationMs = Math.min(now - startedAt, MAX_PROBE_MS * slices.length + 250);
    this.#probes = { endedAt: now, durationMs };
    if (garbageBytes >= Math.max(MIN_GARBAGE_BYTES, MIN_DATABASE_SHARE * totalBytes)) {
      for (const slice of worst) if (!(await this.#compact(slice))) return;
      // The files of these compactions get no probes, because a wrong estimate would then cause one compaction after another.
      seen.files = this.#files;
    }
    this.#probed = seen;
  }

  async #sweep(): Promise<void> {
    if (this.#unswept.length === 0 && this.#swept < this.#batches) {
      this.#swept = this.#batches;
      this.#unswept = this.#slices().toReversed();
    }
    const deadline = systemClock.now() + SWEEP_MS;
    for (let slice = this.#unswept.at(-1); slice !== undefined; slice = this.#unswept.at(-1)) {
      if (systemClock.now() > deadline || !(await this.#compact(slice))) return;
      this.#unswept.pop();
    }
  }

  /**
   * Makes LevelDB remove files that it no longer uses. LevelDB removes files only at the end of a compaction, and skips any file that a
   * read is using. On a full disk, there may never be another compaction. A file counts as unused only if two checks in a row find it
   * unlisted, because it could be the output of a running compaction.
   */
  async #removeLeftovers(): Promise<void> {
    // `checkFiles` reports a folder that is gone.
    const names = await readdir(this.#database.location).catch(() => []);
    const listed = new Set(this.#files.match(/^ \d+(?=:)/gm)?.map(Number));
    const unlisted = names.filter(
      (name) => name.endsWith(".ldb") && !listed.has(parseInt(name, 10)),
    );
    const isLeft = unlisted.some((name) => this.#unlisted.has(name));
    this.#unlisted = new Set(unlisted);
    if (isLeft && (await this.#awaitReaders())) await this.#database.compactRange(END, END, BINARY);
  }

  /** Splits the keys into slices where the files begin. A misread key only shifts a slice. */
  #slices(): readonly Slice[] {
    const starts = [...this.#files.matchAll(/^ \d+:\d+\['(.*?)' @ \d+ : \d+ \.\. /gm)]
      .map(([, key = ""]) => key.replaceAll(/\\x([\da-f]{2})/g, (_, hex: string) => byteOf(hex)))
      .toSorted()
      .map((key) => Buffer.from(key, "latin1"));
    return starts.map((start, at) => ({ start, end: starts[at + 1] ?? END }));
  }

  #sizeOf({ start, end }: Slice): Promise<number> {
    return this.#database.approximateSize(start, end, BINARY);
  }

  async #garbageShareOf({ start, end }: Slice): Promise<number> {
    const range = { ...BINARY, gte: start, lt: end, highWaterMarkBytes: PROBE_BYTES };
    const iterator = iteratorOf<Buffer>(this.#database, range);
    try {
      const records = await iterator.nextv(PROBE_RECORDS);
      const [next] = await iterator.nextv(1);
      let liveBytes = TOLERANCE_BYTES;
      for (const [key, value] of records) liveBytes += key.length + value.length;
      const bytes = await this.#sizeOf({ start, end: next?.[0] ?? end });
      return Math.max(0, 1 - liveBytes / bytes);
    } finally {
      await iterator.close();
    }
  }

  /** Compacts a slice. Returns `false` if the database is closing or an open iterator prevents the compaction. */
  async #compact(slice: Slice): Promise<boolean> {
    if (this.#isClosed) return false;
    // The compaction of an earlier slice has often emptied this one, too.
    if ((await this.#sizeOf(slice)) <= TOLERANCE_BYTES) return true;
    if (!(await this.#awaitReaders())) return false;
    // LevelDB rewrites a file of its last level only if a newer file overlaps it. So this deletes a key that cannot exist.
    await this.#database.del(Buffer.concat([slice.start, Buffer.of(0), END]), BINARY);
    await this.#database.compactRange(slice.start, slice.end, BINARY);
    return true;
  }
}

function byteOf(hex: string): string {
  return String.fromCharCode(Number.parseInt(hex, 16));
}
