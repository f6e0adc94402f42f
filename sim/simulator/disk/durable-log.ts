/**
 * The durable records of a log, found in the durable bytes of its segments. Usually only a new record is decoded. All segments
 * are decoded again after a crash, and after any change of the names other than a new last segment or the removal of a first
 * segment without needed entries.
 */

import {
  decodeHeader,
  HEADER_BYTES,
  recordAt,
  seedOf,
  type FoundRecord,
} from "../../../src/raft/storage/log/format.ts";
import { DurableState, type DurableChange } from "./durable-state.ts";
import type { Content, Names } from "./files.ts";

/** A segment with a valid header. */
interface DurableSegment {
  readonly name: string;
  readonly content: Content;
  /** Start value for the checksums of its records. */
  readonly seed: number;
  readonly storageId: string;
  /** Index after the last entry that was durable before its first record. */
  firstIndex: number;
}

export interface DurableRecord extends FoundRecord {
  readonly segment: DurableSegment;
  /** Position in the segment. */
  readonly position: number;
}

export class DurableLog {
  readonly state: DurableState = new DurableState();
  #number = 0;
  #segments: readonly DurableSegment[] = [];

  /** Number of the last record before the first gap. */
  get number(): number {
    return this.#number;
  }

  get segments(): readonly DurableSegment[] {
    return this.#segments;
  }

  /** Must be called after each write to a file. */
  onWritten(content: Content, position: number): DurableChange | undefined {
    const segment = this.#segments.find((each) => each.content === content);
    if (segment === undefined || position < HEADER_BYTES) return undefined;
    const record = recordAt(content.disk, position, segment.seed);
    // A start writes the last record again.
    if (record?.number === this.#number) return undefined;
    if (record?.number !== this.#number + 1) return this.#readAll();
    this.#number = record.number;
    this.state.storageId = segment.storageId;
    recordStart(segment, record);
    return this.state.apply(record.changes);
  }

  /** Must be called after the durable names have changed. */
  onNames(files: Names): DurableChange | undefined {
    const before = this.#segments;
    const segments = segmentsIn(files);
    const isKept = (each: DurableSegment): boolean =>
      segments.some(({ content }) => content === each.content);
    const removed = before.filter((each) => !isKept(each));
    const kept = before.slice(removed.length);
    const isSimple =
      kept.every((each, nth) => each.content === segments[nth]?.content) &&
      (removed.length === 0 || (kept[0]?.firstIndex ?? Infinity) <= this.state.compacted.index + 1);
    this.#segments = isSimple ? [...kept, ...segments.slice(kept.length)] : segments;
    return isSimple ? undefined : this.#readAll();
  }

  /** Decodes all files again. */
  readAll(files: Names): DurableChange {
    this.#segments = segmentsIn(files);
    return this.#readAll();
  }

  /** Returns all records up to the first gap. */
  records(): readonly DurableRecord[] {
    return [...recordsIn(this.#segments)];
  }

  #readAll(): DurableChange {
    const records = this.records();
    this.#number = records.at(-1)?.number ?? 0;
    this.state.storageId = records[0]?.segment.storageId ?? "";
    for (const record of records) recordStart(record.segment, record);
    return this.state.replace(records.map(({ changes }) => changes));
  }
}

/** The first record of a segment also tells which entries are in earlier segments. */
function recordStart(segment: DurableSegment, { changes: [first] }: FoundRecord): void {
  if (first?.checkpoint !== undefined) segment.firstIndex = first.checkpoint.lastIndex + 1;
}

export function isSegment(name: string): boolean {
  return name.startsWith("log/segment-") && !name.endsWith(".new");
}

/** Returns the segments up to the first one with an invalid header. */
function segmentsIn(files: Names): readonly DurableSegment[] {
  const segments: DurableSegment[] = [];
  for (const [name, content] of [...files].toSorted(([a], [b]) => (a < b ? -1 : 1))) {
    if (!isSegment(name)) continue;
    const header = decodeHeader(content.disk);
    if (header === undefined) break;
    const { storageId } = header;
    const seed = seedOf(content.disk);
    segments.push({ name, content, seed, storageId, firstIndex: Infinity });
  }
  return segments;
}

/** Yields the records up to the first gap. */
function* recordsIn(segments: readonly DurableSegment[]): Generator<DurableRecord> {
  let number: number | undefined;
  for (const segment of segments) {
    for (let position = HEADER_BYTES; ;) {
      const record = recordAt(segment.content.disk, position, segment.seed);
      if (record === undefined) break;
      if (number !== undefined && record.number !== number + 1) return;
      ({ number } = record);
      yield { ...record, segment, position };
      position = record.next;
    }
  }
}
