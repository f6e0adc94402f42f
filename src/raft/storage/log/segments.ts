/**
 * The segments of a log, oldest first. Records are written to the last one, while the next one is prepared. The file of a
 * segment whose entries are all compacted becomes a *spare* for a later segment. A file that has been written before is synced
 * much faster than one that grows, and filling a new one with zeros would write each byte of the log twice.
 */

import { codeOf } from "../../errors.ts";
import { decodeHeader, encodeHeader, HEADER_BYTES, seal, seedOf, VERSION } from "./format.ts";
import type { SegmentHeader } from "./format.ts";
import { publish, UNFINISHED, withFile, type LogFile, type LogFolder } from "./folder.ts";

const NAME = /^log\/segment-[0-9a-f]{14}$/;
/** If a record is too large for a normal segment, the size of its segment is rounded up to a multiple of this many bytes. */
const PAGE_BYTES = 4096;
/** Enough for the segments that one compaction retires with the default `snapshot` policy. */
const MAX_SPARES = 8;
/** A spare still has deleted data, so it goes if it has not been needed during this many measurements of the disk, about a minute. */
const SPARE_LIFE = 60;

export interface Segment {
  readonly number: number;
  /** Its format version. No record is added to a segment of an earlier version, so the build that wrote it cannot misread one. */
  readonly version: number;
  /** Size of its file in bytes. */
  readonly size: number;
  /** Start value for the checksums of its records. */
  readonly seed: number;
  /** Address of its first byte. Addresses continue from one segment to the next. */
  readonly base: number;
  /** Position after its last record. */
  end: number;
  /** Number of reads in progress. The file must not be reused before they end. */
  readers: number;
}

interface Spare extends Pick<Segment, "number" | "size"> {
  /** Number of measurements since it was retired. */
  age: number;
}

export interface SegmentSettings {
  /** Returns the size for a new segment. A segment is made larger if a record would not fit. */
  readonly segmentBytes: () => number;
  /** Returns whether the disk has so little room that one spare must do. */
  readonly isShort: () => boolean;
  /** Identifies the log in the header of each segment. */
  readonly log: Omit<SegmentHeader, "number">;
}

export class Segments {
  readonly #folder: LogFolder;
  readonly #settings: SegmentSettings;
  readonly #list: Segment[];
  #prepared: Promise<Segment> | undefined;
  /** Retired segments, oldest first. Their files count as unfinished, so the next start removes them. */
  #spares: Spare[] = [];
  /** The file of the current segment. All others are only open during a read, because a long log has many. */
  #file: LogFile | undefined;
  /** The chain of file operations, which run one after the other. After one operation has failed, no later operation runs. */
  #steps: Promise<unknown> = Promise.resolve();

  /** Creates the list from `found`, the segments that were read at startup. Only the last segment may be empty. */
  constructor(folder: LogFolder, settings: SegmentSettings, found: readonly Segment[]) {
    this.#folder = folder;
    this.#settings = settings;
    this.#list = found.filter(({ end }) => end > HEADER_BYTES);
    const prepared = found[this.#list.length];
    if (prepared !== undefined) this.#prepared = Promise.resolve(prepared);
  }

  /** The segment for the next record, or `undefined` before the first one. */
  get current(): Segment | undefined {
    return this.#list.at(-1);
  }

  /** Returns the segment that has the byte at `address`. */
  at(address: number): Segment | undefined {
    return this.#list.findLast(({ base }) => base <= address);
  }

  async read(segment: Segment, address: number, length: number): Promise<Uint8Array> {
    segment.readers += 1;
    try {
      const position = address - segment.base;
      return await withFile(this.#folder, nameOf(segment.number), (file) =>
        file.read(position, length),
      );
    } finally {
      segment.readers -= 1;
    }
  }

  /** Appends a record to the current segment. Resolves when it is durable. */
  async append(segment: Segment, record: Uint8Array): Promise<void> {
    seal(record, segment.seed);
    this.#file ??= await this.#folder.openFile(nameOf(segment.number));
    await this.#file.write(record, segment.end);
    segment.end += record.length;
  }

  /** Begins a segment that has room for a record of `bytes`. */
  async advance(bytes: number): Promise<Segment> {
    this.prepare();
    let segment = await this.#prepared;
    if (segment?.version !== VERSION || HEADER_BYTES + bytes > segment.size) {
      // Replaces the prepared segment, which has no records.
      const size = Math.ceil((HEADER_BYTES + bytes) / PAGE_BYTES) * PAGE_BYTES;
      segment = await this.#make(Math.max(size, this.#settings.segmentBytes()));
    }
    await this.#file?.close();
    this.#file = undefined;
    this.#prepared = undefined;
    this.#list.push(segment);
    return segment;
  }

  /**
   * Prepares the next segment, unless it already exists. Must not be called before the current segment has a record, because recovery
   * treats two empty segments in a row as lost data.
   */
  prepare(): void {
    this.#prepared ??= this.#make(this.#settings.segmentBytes());
  }

  /** Retires the segments that end before `address`, unless they are being read. */
  retire(address: number): void {
    for (;;) {
      const [first, next] = this.#list;
      if (next === undefined || next.base > address || first?.readers !== 0) return;
      this.#list.shift();
      const isSpare = this.#spares.length < (this.#settings.isShort() ? 1 : MAX_SPARES);
      if (isSpare) this.#spares.push({ number: first.number, size: first.size, age: 0 });
      void this.later(async () => {
        if (isSpare) await this.#moveIfThere(nameOf(first.number), unfinished(first));
        else await this.#folder.remove(nameOf(first.number));
        // A later segment must not disappear before an earlier one. And after a crash, a file must not have its former name and a new header.
        await this.#folder.sync();
      });
    }
  }

  /** Removes the spares that are old or take needed space, except for the newest usable one. */
  onMeasured(): void {
    this.#dropUnusable();
    const [isShort, newest] = [this.#settings.isShort(), this.#spares.at(-1)];
    for (const spare of this.#spares) spare.age += 1;
    this.#keepSpares((spare) => spare === newest || (!isShort && spare.age < SPARE_LIFE));
  }

  /** Runs a file operation after all earlier operations. If any operation fails, the next call of `advance` rejects. */
  later<Value>(change: () => Promise<Value>): Promise<Value> {
    const step = this.#steps.then(change);
    this.#steps = step;
    step.catch(() => undefined);
    return step;
  }

  /** Removes the spares, waits for changes in progress and closes the current file. */
  async close(): Promise<void> {
    this.#keepSpares(() => false);
    await this.#steps.catch(() => undefined);
    await this.#file?.close();
  }

  #make(size: number): Promise<Segment> {
    const { current } = this;
    const number = (current?.number ?? 0) + 1;
    const base = current === undefined ? 0 : current.base + current.size;
    this.#dropUnusable();
    const spare = size === this.#spares[0]?.size ? this.#spares.shift() : undefined;
    return this.later(async () => {
      const [name, path] = [nameOf(number), unfinished({ number })];
      const isReused = spare !== undefined && (await this.#moveIfThere(unfinished(spare), path));
      if (!isReused) await this.#folder.create(path, size);
      const header = encodeHeader({ ...this.#settings.log, number });
      await publish(this.#folder, name, header);
      const seed = seedOf(header);
      return { number, version: VERSION, size, seed, base, end: HEADER_BYTES, readers: 0 };
    });
  }

  /** A file is only reused for a segment of the usual size. */
  #dropUnusable(): void {
    const usual = this.#settings.segmentBytes();
    this.#keepSpares((spare) => spare.size === usual);
  }

  #keepSpares(isKept: (spare: Spare) => boolean): void {
    for (const spare of this.#spares)
      if (!isKept(spare)) void this.later(() => this.#folder.remove(unfinished(spare)));
    this.#spares = this.#spares.filter(isKept);
  }

  /** Renames a file that the log does not need. Returns `false` if someone has deleted it. */
  async #moveIfThere(from: string, to: string): Promise<boolean> {
    try {
      await this.#folder.rename(from, to);
      return true;
    } catch (error) {
      if (codeOf(error) === "ENOENT") return false;
      throw error;
    }
  }
}

function unfinished({ number }: Pick<Segment, "number">): string {
  return nameOf(number) + UNFINISHED;
}

/**
 * Rejects with `RAFT_FORMAT_VERSION` if this build cannot read the log among the files `names`. Call it before any file is changed. Resolves
 * with the version of the last segment, which is the highest one, or with `undefined` if there is no intact header.
 */
export async function verifyLogVersion(
  folder: LogFolder,
  names: readonly string[],
): Promise<number | undefined> {
  const last = segmentNumbers(names).at(-1);
  if (last === undefined) return undefined;
  const header = await withFile(folder, nameOf(last), (file) =>
    file.read(0, Math.min(file.size, HEADER_BYTES)),
  );
  return decodeHeader(header)?.version;
}

/** Returns the numbers of the segments among `names`, in ascending order. */
export function segmentNumbers(names: readonly string[]): readonly number[] {
  return names
    .filter((name) => NAME.test(name))
    .map((name) => Number.parseInt(name.slice(-14), 16))
    .toSorted((a, b) => a - b);
}

export function nameOf(number: number): string {
  return `log/segment-${number.toString(16).padStart(14, "0")}`;
}
