/**
 * The state of a log without its entries. It is computed from the records alone: at startup, the changes on the disk are applied again,
 * just as when they were written.
 *
 * It includes the places of the entries in the segments. Entries that were written together share a place.
 */

import type {
  Entry,
  EntryId,
  HardState,
  LoggedConfiguration,
  LogIndex,
  StoredState,
  Term,
  TermRun,
} from "../../../core/types.ts";
import type { BootstrapRecord } from "../../../core/bootstrap.ts";
import { emptySnapshot } from "../../../core/log.ts";
import type { EntryRange } from "../../interfaces/storage.ts";
import { decodeEntries, EntryHeads } from "../../codec/log-entries.ts";
import { assertContract } from "../checks.ts";
import type { Change, Checkpoint, SnapshotMark } from "./format.ts";

/** Size in bytes up to which adjacent entries share one `EntryPlace`. It limits how far before the wanted entry a read must start. */
const MAX_SHARED_BYTES = 64 * 1024;

/** The location of a run of adjacent entries in a segment. Some of these entries may have been replaced by later entries. */
export interface EntryPlace {
  /** Index of the first entry. */
  readonly index: LogIndex;
  /** Position of the first entry. Positions continue from one segment to the next. */
  readonly address: number;
  /** Size of the entries in bytes. */
  readonly length: number;
}

export class LogState implements Checkpoint {
  hardState: HardState = { currentTerm: 0, votedFor: undefined, commitIndex: 0, promiseMs: 0 };
  bootstrap: BootstrapRecord | undefined;
  snapshot: SnapshotMark = { meta: emptySnapshot, number: 0, chunks: 0 };
  compacted: EntryId = emptySnapshot.lastIncluded;
  lastIndex: LogIndex = 0;
  runs: readonly TermRun[] = [];
  configurations: readonly LoggedConfiguration[] = [];
  readonly places: EntryPlaces = new EntryPlaces();

  /** Returns the fields that a checkpoint stores: all except `places`. */
  get checkpoint(): Checkpoint {
    const { hardState, bootstrap, snapshot, compacted, lastIndex, runs, configurations } = this;
    return { hardState, bootstrap, snapshot, compacted, lastIndex, runs, configurations };
  }

  /** Returns the state for a core. It reads the last entry. */
  async storedState(read: (range: EntryRange) => Promise<readonly Entry[]>): Promise<StoredState> {
    const { hardState, compacted, lastIndex, runs } = this;
    const snapshot = this.snapshot.meta;
    const configurations = [snapshot.configuration, ...this.configurations];
    const [last] =
      lastIndex === compacted.index
        ? []
        : await read({ from: lastIndex, to: lastIndex, maxBytes: 1 });
    const lastTime = last?.time ?? snapshot.time;
    return { hardState, snapshot, compacted, lastIndex, lastTime, runs, configurations };
  }

  /** Applies the changes of a record, whose entries begin at `address`. Throws `RAFT_INTERNAL` if they contradict the state. */
  apply(changes: readonly Change[], address: number): void {
    let at = address;
    for (const change of changes) {
      const { checkpoint, bootstrap, truncateFrom, snapshot, entries, compactTo } = change;
      // Only the first checkpoint of a start brings anything new. The others repeat the state.
      if (checkpoint !== undefined) Object.assign(this, checkpoint);
      if (bootstrap !== undefined) this.bootstrap = bootstrap;
      if (truncateFrom !== undefined) this.#truncate(truncateFrom);
      if (snapshot !== undefined) this.#switchTo(snapshot);
      for (const piece of entries ?? []) {
        this.#append(piece, at);
        at += piece.length;
      }
      if (compactTo !== undefined) this.#compact(compactTo);
      if (change.hardState !== undefined) this.#setHardState(change.hardState);
    }
  }

  #truncate(from: LogIndex): void {
    if (from > this.lastIndex) return;
    const { lastIncluded } = this.snapshot.meta;
    assertContract(
      from > lastIncluded.index && from > this.compacted.index,
      `cannot truncate the log from entry ${from}: the snapshot includes entry ${lastIncluded.index}`,
    );
    this.lastIndex = from - 1;
    this.runs = this.runs.filter(({ firstIndex }) => firstIndex < from);
    this.configurations = this.configurations.filter(({ index }) => index < from);
    this.places.truncate(from);
  }

  #switchTo(snapshot: SnapshotMark): void {
    const { lastIncluded } = snapshot.meta;
    const former = this.snapshot.meta.lastIncluded;
    assertContract(
      lastIncluded.index >= former.index,
      `the new snapshot ends at entry ${lastIncluded.index}, the current one at ${former.index}`,
    );
    this.snapshot = snapshot;
    this.configurations = this.configurations.filter(({ index }) => index > lastIncluded.index);
    if (this.termAt(lastIncluded.index) === lastIncluded.term) return;
    assertContract(
      this.lastIndex <= lastIncluded.index,
      `the log conflicts with the snapshot at entry ${lastIncluded.index}, and continues after it`,
    );
    this.#restartAfter(lastIncluded);
  }

  /** Forgets all entries. The next one follows `id`. */
  #restartAfter(id: EntryId): void {
    this.compacted = id;
    this.lastIndex = id.index;
    this.runs = [];
    this.places.truncate(0);
  }

  #append(entries: Uint8Array, address: number): void {
    const heads = new EntryHeads(entries);
    while (heads.next()) {
      const { index, term, start, end } = heads;
      if (index !== this.lastIndex + 1)
        assertContract(false, `entry ${index} does not follow entry ${this.lastIndex}`);
      this.lastIndex = index;
      this.places.add(index, address + start, end - start);
      if (term !== this.runs.at(-1)?.term) this.#beginRun({ term, index });
      if (!heads.isConfiguration) continue;
      const [entry] = decodeEntries(entries.subarray(start, end));
      if (entry?.kind !== "configuration") continue;
      this.configurations = [...this.configurations, { index, configuration: entry.configuration }];
    }
  }

  #beginRun({ term, index }: EntryId): void {
    const before = this.runs.at(-1)?.term ?? this.compacted.term;
    assertContract(
      term >= before,
      `entry ${index} of term ${term} follows an entry of term ${before}`,
    );
    this.runs = [...this.runs, { term, firstIndex: index }];
  }

  #compact(id: EntryId): void {
    if (id.index <= this.compacted.index) return;
    assertContract(
      id.index <= this.snapshot.meta.lastIncluded.index && this.termAt(id.index) === id.term,
      `cannot compact up to entry ${id.index} of term ${id.term}: it must be in the log and in the snapshot`,
    );
    if (id.index === this.lastIndex) return this.#restartAfter(id);
    this.compacted = id;
    const first = id.index + 1;
    this.runs = this.runs
      .filter((_, nth) => (this.runs[nth + 1]?.firstIndex ?? Infinity) > first)
      .map(({ term, firstIndex }) => ({ term, firstIndex: Math.max(firstIndex, first) }));
    this.places.compact(first);
  }

  #setHardState(hardState: HardState): void {
    const { currentTerm, votedFor } = this.hardState;
    assertContract(
      hardState.currentTerm > currentTerm ||
        (hardState.currentTerm === currentTerm &&
          (votedFor === undefined || hardState.votedFor === votedFor)),
      `term ${hardState.currentTerm} with vote ${hardState.votedFor ?? "none"} must not replace ` +
        `term ${currentTerm} with vote ${votedFor ?? "none"}`,
    );
    this.hardState = hardState;
  }

  /** Returns the term of the entry at `index`, or `undefined` if the log does not have the entry. The last compacted entry counts, too. */
  termAt(index: LogIndex): Term | undefined {
    if (index === this.compacted.index) return this.compacted.term;
    if (index < this.compacted.index || index > this.lastIndex) return undefined;
    return this.runs.findLast(({ firstIndex }) => firstIndex <= index)?.term;
  }
}

/** The locations of all entries, in ascending order of index and address. A later entry replaces an earlier entry with the same index. */
class EntryPlaces {
  /** Index, address and length of each place. This takes 24 bytes, and an object would take four times as much. */
  readonly #fields: number[] = [];

  get count(): number {
    return this.#fields.length / 3;
  }

  /** Returns the `nth` place, counting from 0. The place must exist. */
  at(nth: number): EntryPlace {
    const [index = 0, address = 0, length = 0] = this.#fields.slice(3 * nth, 3 * nth + 3);
    return { index, address, length };
  }

  /** Returns the number of the place that has the entry, or -1 if the entry is before all places. */
  find(index: LogIndex): number {
    let low = 0;
    let high = this.count;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.#fields[3 * middle] ?? 0) <= index) low = middle + 1;
      else high = middle;
    }
    return low - 1;
  }

  /** Adds an entry after all others. */
  add(index: LogIndex, address: number, length: number): void {
    const fields = this.#fields;
    const before = fields.at(-1) ?? Infinity;
    const isAdjacent = (fields.at(-2) ?? 0) + before === address;
    if (isAdjacent && before < MAX_SHARED_BYTES) fields[fields.length - 1] = before + length;
    else fields.push(index, address, length);
  }

  /** Forgets the entries from `index` on. */
  truncate(index: LogIndex): void {
    this.#fields.length = 3 * (this.find(index - 1) + 1);
  }

  /** Forgets the places that only have entries before `index`. */
  compact(index: LogIndex): void {
    this.#fields.splice(0, 3 * Math.max(0, this.find(index)));
  }
}
