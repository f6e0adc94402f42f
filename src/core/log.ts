/**
 * The log (section 5.3). The terms of all entries are in memory; complete entries are only in memory at the end of the
 * log, the tail. The other ones are read from the storage.
 *
 * ```
 *       compacted                on disk                on disk and in memory     in memory, being written
 * |----------------------|------------------------|----------------------------|--------------------------|
 *          compacted.index ^                 tailFirst ^              durableIndex ^              lastIndex ^
 * ```
 *
 * Consecutive entries with the same term are stored as one run, so the memory for terms grows with the number of
 * elections, not with the length of the log.
 */

import { assert } from "./assert.ts";
import type {
  Entry,
  EntryId,
  HardState,
  LogIndex,
  SnapshotMeta,
  StoredState,
  Term,
  TermRun,
} from "./types.ts";

/** The log of one server. */
export interface Log {
  /** The last entry that has been compacted. */
  compacted: EntryId;
  lastIndex: LogIndex;
  /** Cluster time of the last entry in milliseconds, or of the snapshot if the log is empty. */
  lastTime: number;
  /** The terms of all entries after `compacted`. */
  runs: TermRun[];
  /** The last entries of the log, up to `lastIndex`. */
  tail: Entry[];
  /** The index of `tail[0]`; `lastIndex + 1` if the tail is empty. */
  tailFirst: LogIndex;
  tailBytes: number;
  /** Index up to which the log on this server's disk matches this log in memory. */
  durableIndex: LogIndex;
}

/** Bytes that are added to the payload size of each entry, so that empty entries also count toward size limits. */
const ENTRY_OVERHEAD_BYTES = 64;

/** Returns the size of an entry in bytes, as the limits in `RaftOptions` count it. */
export function sizeOf(entry: Entry): number {
  return (entry.kind === "command" ? entry.payload.length : 0) + ENTRY_OVERHEAD_BYTES;
}

export function createLog(stored: StoredState): Log {
  return {
    compacted: stored.compacted,
    lastIndex: stored.lastIndex,
    lastTime: stored.lastTime,
    runs: [...stored.runs],
    tail: [],
    tailFirst: stored.lastIndex + 1,
    tailBytes: 0,
    durableIndex: stored.lastIndex,
  };
}

/**
 * Returns the term of the entry at `index`, also for the last compacted entry. Returns `undefined`, never 0, if
 * the log does not contain the entry.
 */
export function termAt(log: Log, index: LogIndex): Term | undefined {
  if (index === log.compacted.index) return log.compacted.term;
  if (index < log.compacted.index || index > log.lastIndex) return undefined;
  return log.runs[runOf(log, index)]?.term;
}

export function lastEntryId(log: Log): EntryId {
  return { term: lastTerm(log), index: log.lastIndex };
}

function lastTerm({ runs, compacted }: Log): Term {
  return runs[runs.length - 1]?.term ?? compacted.term;
}

/** Whether a log whose last entry is `a` is at least as up-to-date as one whose last entry is `b` (section 5.4.1). */
export function isUpToDate(a: EntryId, b: EntryId): boolean {
  return a.term > b.term || (a.term === b.term && a.index >= b.index);
}

export function append(log: Log, entry: Entry): void {
  assert(entry.index === log.lastIndex + 1, "the index of a new entry is the last index plus one");
  const term = lastTerm(log);
  assert(entry.term >= term, "terms never decrease along the log");
  assert(entry.time >= log.lastTime, "cluster time never decreases along the log", "any server");
  if (entry.term !== term || log.runs.length === 0) {
    log.runs.push({ term: entry.term, firstIndex: entry.index });
  }
  log.tail.push(entry);
  log.tailBytes += sizeOf(entry);
  log.lastIndex = entry.index;
  log.lastTime = entry.time;
}

/** Removes the entries at `index` and above. The caller then appends the entry that replaces the first of them. */
export function truncateFrom(log: Log, index: LogIndex): void {
  assert(
    index > log.compacted.index && index <= log.lastIndex,
    "a truncation starts at an entry of the log",
  );
  while ((log.runs.at(-1)?.firstIndex ?? 0) >= index) log.runs.pop();
  const removed = log.tail.splice(Math.max(0, index - log.tailFirst));
  for (const entry of removed) log.tailBytes -= sizeOf(entry);
  log.lastIndex = index - 1;
  // The time of an entry that is only on disk is not known here. The next append sets it.
  log.lastTime = log.tail.at(-1)?.time ?? 0;
  log.tailFirst = Math.min(log.tailFirst, index);
  log.durableIndex = Math.min(log.durableIndex, log.lastIndex);
}

/** Removes the entries up to and including `index`. The log still knows the term of the entry at `index`. */
export function compactTo(log: Log, index: LogIndex): void {
  const term = termAt(log, index);
  assert(term !== undefined, "the log is compacted up to one of its entries");
  log.compacted = { term, index };
  const first = runOf(log, index + 1);
  log.runs.splice(0, index === log.lastIndex ? log.runs.length : first);
  const head = log.runs[0];
  if (head !== undefined)
    log.runs[0] = { term: head.term, firstIndex: Math.max(head.firstIndex, index + 1) };
  dropFromTail(log, index);
}

/** Removes all entries. The log continues after the last entry that the snapshot includes. */
export function resetTo(
  log: Log,
  { lastIncluded, time }: Pick<SnapshotMeta, "lastIncluded" | "time">,
): void {
  log.compacted = lastIncluded;
  log.lastIndex = lastIncluded.index;
  log.lastTime = time;
  log.runs = [];
  log.tail = [];
  log.tailFirst = lastIncluded.index + 1;
  log.tailBytes = 0;
}

/**
 * Returns entries from `from` to at most `to`, both included: as many as fit into `maxBytes`, but at least one. Returns
 * `undefined` if the first one is no longer in memory.
 */
export function tailEntries(
  log: Log,
  from: LogIndex,
  to: LogIndex,
  maxBytes: number,
): readonly Entry[] | undefined {
  if (from < log.tailFirst) return undefined;
  const begin = from - log.tailFirst;
  const limit = to + 1 - log.tailFirst;
  let bytes = 0;
  let end = begin;
  while (end < limit) {
    const entry = log.tail[end];
    assert(entry !== undefined, "the tail contains each entry from tailFirst to lastIndex");
    bytes += sizeOf(entry);
    if (bytes > maxBytes && end > begin) break;
    end += 1;
  }
  return log.tail.slice(begin, end);
}

/** Removes the entries up to `index` from the tail. Dropping them early saves work for the garbage collector. */
export function dropFromTail(log: Log, index: LogIndex): void {
  const count = index + 1 - log.tailFirst;
  if (count <= 0) return;
  for (const entry of log.tail.splice(0, count)) log.tailBytes -= sizeOf(entry);
  log.tailFirst = log.tail.length === 0 ? log.lastIndex + 1 : index + 1;
}

/** Removes the oldest entries from the tail, at most up to the index `floor`, if the tail is larger than `maxBytes`. */
export function shrinkTail(log: Log, floor: LogIndex, maxBytes: number): void {
  if (log.tailBytes <= maxBytes) return;
  // Down to half of the limit, because each removal has to move the rest of the tail.
  let index = log.tailFirst;
  let bytes = log.tailBytes;
  for (; bytes > maxBytes / 2 && index <= floor; index += 1) {
    const entry = log.tail[index - log.tailFirst];
    if (entry === undefined) break;
    bytes -= sizeOf(entry);
  }
  dropFromTail(log, index - 1);
}

/**
 * Returns the last entry at or below `index` whose term is at most `term`. If another log has an entry with `term` at
 * `index`, this is the last entry that the two logs can have in common (end of section 5.3). Returns the last
 * compacted entry if no entry matches.
 */
export function lastAtMost(log: Log, index: LogIndex, term: Term): EntryId {
  let end = Math.min(index, log.lastIndex);
  for (let position = runOf(log, end); position >= 0; position -= 1) {
    const run = log.runs[position];
    assert(run !== undefined, "the position is one in runs");
    if (run.term <= term) return { term: run.term, index: end };
    end = run.firstIndex - 1;
  }
  return log.compacted;
}

/** Returns the position in `runs` of the run that contains `index`; -1 if `index` is before the first run. */
function runOf(log: Log, index: LogIndex): number {
  let low = 0;
  let high = log.runs.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((log.runs[middle]?.firstIndex ?? Infinity) <= index) low = middle + 1;
    else high = middle;
  }
  return low - 1;
}

/** The first snapshot of every log: an empty state at index 0, without members. */
export const emptySnapshot: SnapshotMeta = {
  id: "",
  lastIncluded: { term: 0, index: 0 },
  time: 0,
  configuration: {
    index: 0,
    configuration: { clusterUid: "", voters: [], votersOutgoing: [], learners: [] },
  },
};

/** The parts of a stored log, for `storedStateOf`. */
export interface StoredParts {
  /** The last `hardState` that was written. */
  readonly hardState?: HardState | undefined;
  readonly snapshot?: SnapshotMeta | undefined;
  /** The entries in order. Those that the snapshot includes are ignored. */
  readonly entries?: Iterable<Entry> | undefined;
}

/** Returns the state for `Raft.open`: that of a new server, or that of the parts which its writes have stored. */
export function storedStateOf({
  hardState = { currentTerm: 0, votedFor: undefined, commitIndex: 0, promiseMs: 0 },
  snapshot = emptySnapshot,
  entries = [],
}: StoredParts = {}): StoredState {
  const compacted = snapshot.lastIncluded;
  const runs: TermRun[] = [];
  const configurations = [snapshot.configuration];
  let [lastIndex, lastTime] = [compacted.index, snapshot.time];
  for (const entry of entries) {
    const { index, term, time } = entry;
    if (index <= compacted.index) continue;
    assert(index === lastIndex + 1, "the stored entries follow the snapshot without a gap");
    if (term !== runs.at(-1)?.term) runs.push({ term, firstIndex: index });
    if (entry.kind === "configuration")
      configurations.push({ index, configuration: entry.configuration });
    [lastIndex, lastTime] = [index, time];
  }
  return { hardState, snapshot, compacted, lastIndex, lastTime, runs, configurations };
}
