/**
 * Reads the segments of a log, when it is opened or inspected. Also reads entries, while later writes append, cut off or compact others.
 *
 * Records are written one at a time, so a crash can only interrupt the last one. It is left out, because it was never
 * acknowledged. Any other gap means that the disk has lost data, and is an error: without the entries after the gap, the member
 * would break promises that it has made.
 */

import { messageOf, RaftError } from "../../errors.ts";
import type { EntryRange, StorageIdentity } from "../../interfaces/storage.ts";
import { verify } from "../checks.ts";
import { withFile, type LogFolder } from "./folder.ts";
import {
  decodeHeader,
  HEADER_BYTES,
  nextHeaderAfter,
  recordAt,
  seedOf,
  VERSION,
} from "./format.ts";
import type { FoundRecord, SegmentHeader } from "./format.ts";
import { LogState, type EntryPlace } from "./log-state.ts";
import { nameOf, segmentNumbers, type Segment, type Segments } from "./segments.ts";
import type { Entry } from "../../../core/types.ts";
import { decodeEntries, encodedSize, verifyChecksums } from "../../codec/log-entries.ts";

export interface RecoveredLog extends Pick<LogReader, "segments" | "header" | "number"> {
  readonly state: LogState;
}

/** Reads all segments and rebuilds the state of the log. Throws `RAFT_CORRUPT` if a record is damaged or missing before the log's end. */
export async function recoverLog(
  folder: LogFolder,
  names: readonly string[],
  identity: StorageIdentity,
): Promise<RecoveredLog> {
  const state = new LogState();
  const reader = new LogReader({
    onRecord: ({ changes, entriesAt }, { base }) => state.apply(changes, base + entriesAt),
    onDamage: (error) => {
      throw error;
    },
  });
  await reader.read(folder, names);
  const { segments, header, number, last } = reader;
  if (header !== undefined) compareIdentity(header, identity);
  const { places, compacted, lastIndex } = state;
  const firstIndex = places.count === 0 ? lastIndex + 1 : places.at(0).index;
  verify(
    firstIndex <= compacted.index + 1,
    `the log must begin with entry ${compacted.index + 1}, but begins with entry ${firstIndex}`,
  );
  // Written again, not only synced: after a failed sync, the cache can have data that the disk does not have.
  if (last !== undefined)
    await withFile(folder, last.file, (file) => file.write(last.bytes, last.position));
  return { state, segments, header, number };
}

export function compareIdentity(
  { clusterName, name, stateMachine }: Omit<StorageIdentity, "newStorageId">,
  expected: StorageIdentity,
): void {
  if (clusterName !== expected.clusterName) {
    throw new RaftError(
      "RAFT_WRONG_CLUSTER",
      `this data belongs to cluster "${clusterName}", not to "${expected.clusterName}"`,
    );
  }
  if (name !== expected.name) {
    throw new RaftError(
      "RAFT_WRONG_NODE",
      `this data belongs to member ${JSON.stringify(name)}, not to ${JSON.stringify(expected.name)}`,
    );
  }
  if (stateMachine !== expected.stateMachine) {
    throw new RaftError(
      "RAFT_WRONG_CLUSTER",
      `this data belongs to the state machine "${stateMachine}", not to "${expected.stateMachine}": use the program that has written it, or another folder`,
    );
  }
}

/** Receives the content of the segments in order. */
export interface LogVisitor {
  /**
   * Called for each intact record. Throws if the record is invalid. At the time of the call, `segment.end` does not yet include the record.
   */
  readonly onRecord: (record: FoundRecord, segment: Segment) => void;
  /** Called for each damaged place. Reading continues with the next intact record, unless this function throws. */
  readonly onDamage: (error: unknown, file: string, position: number) => void;
}

export class LogReader {
  readonly segments: Segment[] = [];
  /** The first intact header. */
  header: SegmentHeader | undefined;
  /** Number of the last record, or 0 if there is none. */
  number = 0;
  /** The last record, which may only be in the cache of the operating system. */
  last: { file: string; position: number; bytes: Uint8Array } | undefined;
  readonly #visitor: LogVisitor;

  constructor(visitor: LogVisitor) {
    this.#visitor = visitor;
  }

  /** Reads all segments among the files `names`. */
  async read(folder: LogFolder, names: readonly string[]): Promise<void> {
    for (const number of segmentNumbers(names)) {
      const name = nameOf(number);
      const bytes = await withFile(folder, name, (file) => file.read(0, file.size)).catch(
        (error: unknown) => {
          this.#visitor.onDamage(error, name, 0);
          return undefined;
        },
      );
      if (bytes !== undefined) this.#add(number, bytes);
    }
  }

  #add(number: number, bytes: Uint8Array): void {
    const before = this.segments.at(-1);
    if (before !== undefined && number !== before.number + 1)
      this.#report(number, 0, `segment ${number - 1} of the log is missing`);
    if (before?.end === HEADER_BYTES)
      this.#report(before.number, before.end, `segment ${before.number} has lost its records`);
    const header = decodeHeader(bytes);
    this.header ??= header;
    if (header?.number !== number || header.storageId !== this.header?.storageId)
      this.#report(number, 0, `the header of segment ${number} of the log is damaged`);
    const base = before === undefined ? 0 : before.base + before.size;
    const seed = seedOf(bytes);
    const [size, version] = [bytes.length, header?.version ?? VERSION];
    const segment = { number, version, size, seed, base, end: HEADER_BYTES, readers: 0 };
    this.segments.push(segment);
    this.#readRecords(segment, bytes);
  }

  #readRecords(segment: Segment, bytes: Uint8Array): void {
    const { number: file, seed } = segment;
    let position: number | undefined = segment.end;
    while (position !== undefined) {
      const record = recordAt(bytes, position, seed);
      if (record === undefined) {
        position = nextHeaderAfter(bytes, position, { seed, last: this.number });
        if (position !== undefined) this.#reportGap(segment);
        continue;
      }
      const { number, next } = record;
      if (this.number !== 0 && number !== this.number + 1) this.#reportGap(segment);
      try {
        this.#visitor.onRecord(record, segment);
      } catch (cause) {
        this.#report(file, position, `record ${number} of the log is invalid: ${messageOf(cause)}`);
      }
      this.last = { file: nameOf(file), position, bytes: bytes.subarray(position, next) };
      this.number = number;
      segment.end = next;
      position = next;
    }
  }

  /** Reports a gap in the log: the next record is damaged or missing, but a later record exists. */
  #reportGap({ number, end }: Segment): void {
    const text = `record ${this.number + 1} of the log is damaged or missing, and more records follow`;
    this.number = 0;
    this.#report(number, end, text);
  }

  #report(segment: number, position: number, text: string): void {
    this.#visitor.onDamage(new RaftError("RAFT_CORRUPT", text), nameOf(segment), position);
  }
}

/**
 * Returns the first entries of a range, from a single segment. It looks up all locations before it reads, so concurrent writes do not
 * affect the result. Throws `RAFT_COMPACTED` if the first entry is not in the log or is being replaced, and `RAFT_CORRUPT` if an entry is
 * damaged or missing.
 */
export async function readEntries(
  segments: Segments,
  { places, runs, compacted, lastIndex }: LogState,
  { from, to, maxBytes }: EntryRange,
): Promise<readonly Entry[]> {
  const first = places.find(from);
  const start = places.at(first).address;
  const segment = segments.at(start);
  const isBeingWritten = segment !== undefined && start >= segment.base + segment.end;
  if (from <= compacted.index || from > lastIndex || isBeingWritten) {
    throw new RaftError(
      "RAFT_COMPACTED",
      `entry ${from} is not in the log, which has entries ${compacted.index + 1} to ${lastIndex}`,
    );
  }
  verify(first >= 0 && segment !== undefined, `entry ${from} is missing from the log`);
  const end = Math.min(to, lastIndex);
  const pieces: EntryPlace[] = [];
  let length = 0;
  for (let nth = first; nth < places.count; nth += 1) {
    const place = places.at(nth);
    if (place.index > end || place.address >= segment.base + segment.end) break;
    // The next read begins with the piece that has no room, so no piece is decoded twice.
    if (nth > first && length + place.length > maxBytes) break;
    pieces.push(place);
    length += place.length;
  }
  const last = pieces.at(-1) ?? places.at(first);
  const bytes = await segments.read(segment, start, last.address + last.length - start);

  const entries: Entry[] = [];
  let size = 0;
  for (const place of pieces) {
    const at = place.address - start;
    for (const entry of entriesIn(bytes.subarray(at, at + place.length))) {
      const { index, term } = entry;
      if (index !== from + entries.length || index > end) continue;
      // An entry that was replaced has another term than the log has at its index.
      if (term !== runs.findLast(({ firstIndex }) => firstIndex <= index)?.term) continue;
      size += encodedSize(entry);
      if (size > maxBytes && entries.length > 0) return entries;
      entries.push(entry);
    }
  }
  verify(entries.length > 0, `entry ${from} is missing from the log`);
  return entries;
}

/** Decodes entries from a disk. Throws `RAFT_CORRUPT` if one of them is damaged. */
export function entriesIn(bytes: Uint8Array): readonly Entry[] {
  try {
    const entries = decodeEntries(bytes);
    verifyChecksums(entries);
    return entries;
  } catch (cause) {
    throw new RaftError("RAFT_CORRUPT", `an entry of the log is damaged: ${messageOf(cause)}`, {
      cause,
    });
  }
}
