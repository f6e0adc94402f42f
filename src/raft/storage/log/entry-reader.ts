/** Reads entries from the segments, while later writes append, cut off or compact entries. */

import type { Entry } from "../../core/types.ts";
import { messageOf, RaftError } from "../../errors.ts";
import type { EntryRange } from "../../interfaces/storage.ts";
import { decodeEntries, encodedSize, verifyChecksums } from "../../codec/log-entries.ts";
import { verify } from "../checks.ts";
import type { EntryPlace, LogState } from "./log-state.ts";
import type { Segments } from "./segments.ts";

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
