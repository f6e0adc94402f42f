/**
 * The durable content of a disk, decoded from its records when they become durable. It is independent of the node's own
 * recovery, so that the checks need not trust the node.
 */

import { damages, type Damage } from "../engine/trace.ts";
import type { Entry, EntryId, HardState, LogIndex, Term } from "../../../src/core/types.ts";
import type { BootstrapRecord } from "../../../src/core/bootstrap.ts";
import type { Change, Checkpoint, SnapshotMark } from "../../../src/raft/storage/log/format.ts";
import { decodeEntries, EntryHeads } from "../../../src/raft/codec/log-entries.ts";

/** The effect of a record on the durable entries. */
export interface DurableChange {
  /** Durable entries that are new or have replaced other entries, in ascending order. */
  readonly written: readonly Entry[];
  /** Index of the first entry that is no longer durable or was replaced. `undefined` if all are still durable. */
  readonly lostFrom: LogIndex | undefined;
}

/** The entries before a change. */
interface Former {
  readonly terms: readonly (Term | undefined)[];
  readonly lastIndex: LogIndex;
  readonly snapshotIndex: LogIndex;
}

export class DurableState {
  hardState: HardState = NOTHING.hardState;
  lastIndex: LogIndex = 0;
  compacted: EntryId = NOTHING.compacted;
  snapshot: SnapshotMark | undefined;
  /** `""` until a process has opened the disk. */
  storageId: string = "";
  /** The bootstrap record. */
  bootstrap: BootstrapRecord | undefined;
  /** The uids of the clusters whose configurations were ever on this disk. */
  readonly clusters: Set<string> = new Set();
  /** Damage by a fault that was not overwritten since, by the name of the damaged part. */
  readonly damaged: Map<string, Damage> = new Map();
  /** Terms of the entries by index. Only valid above `compacted`, and not in gaps. */
  #terms: (Term | undefined)[] = [];
  /** The entries up to this index are known from a checkpoint, but were in segments that do not exist any more. */
  #missingTo: LogIndex = 0;

  /** Index of the last entry in the snapshot, or 0 if there is no snapshot. */
  get snapshotIndex(): LogIndex {
    return this.snapshot?.meta.lastIncluded.index ?? 0;
  }

  /** Returns the term of a durable entry, or `undefined` if no entry has this index. */
  termAt(index: LogIndex): Term | undefined {
    if (index === this.compacted.index) return this.compacted.term;
    if (index < this.compacted.index || index > this.lastIndex) return undefined;
    return this.#terms[index];
  }

  /** Returns whether the entry is durable, in the log or in the snapshot, and can be read. */
  holds(id: EntryId): boolean {
    return this.#wasWritten(id) && (this.damaged.size === 0 || this.damageTo(id) === undefined);
  }

  /** Returns the damage because of which a durable entry cannot be read, if there is any. */
  damageTo(id: EntryId): Damage | undefined {
    if (this.damaged.size === 0 || !this.#wasWritten(id)) return undefined;
    return [...this.damaged.values()].find((damage) => damages(damage, id));
  }

  #wasWritten({ term, index }: EntryId): boolean {
    const isInLog = index > this.#missingTo && this.termAt(index) === term;
    return isInLog || index <= this.snapshotIndex;
  }

  /** Applies the changes of a record that has become durable. */
  apply(changes: readonly Change[]): DurableChange {
    // Most records only append entries, which is much faster to check.
    const former = this.#isAppend(changes) ? undefined : this.#former();
    const written = changes.flatMap((change) => this.#apply(change));
    if (former === undefined) return { written, lostFrom: undefined };
    return this.#difference(former, written);
  }

  /** Replaces the whole state by that of these records, and returns the difference. */
  replace(records: readonly (readonly Change[])[]): DurableChange {
    const former = this.#former();
    const { hardState, compacted } = NOTHING;
    Object.assign(this, { hardState, compacted, lastIndex: 0, snapshot: undefined });
    this.bootstrap = undefined;
    this.#terms = [];
    this.#missingTo = 0;
    const written: Entry[] = [];
    const first = records[0]?.[0]?.checkpoint;
    if (first !== undefined) this.#begin(first);
    for (const change of records.flat()) written.push(...this.#apply(change));
    return this.#difference(former, written);
  }

  #isAppend(changes: readonly Change[]): boolean {
    let next = this.lastIndex + 1;
    return changes.every(({ entries, ...others }) => {
      const isSimple = Object.entries(others).every(
        ([name, value]) => name === "hardState" || value === undefined,
      );
      if (!isSimple) return false;
      for (const piece of entries ?? []) {
        const heads = new EntryHeads(piece);
        if (!heads.next() || heads.index !== next) return false;
        do next = heads.index + 1;
        while (heads.next());
      }
      return true;
    });
  }

  #former(): Former {
    const { lastIndex, snapshotIndex } = this;
    return { terms: [...this.#terms], lastIndex, snapshotIndex };
  }

  #difference(former: Former, written: readonly Entry[]): DurableChange {
    let lostFrom: LogIndex | undefined;
    for (let index = 1; index <= former.lastIndex && lostFrom === undefined; index += 1) {
      const term = former.terms[index];
      const wasThere = index <= former.snapshotIndex || term !== undefined;
      if (wasThere && !this.#wasWritten({ term: term ?? 0, index })) lostFrom = index;
    }
    const added = written.filter(
      ({ term, index }) => former.terms[index] !== term && this.#terms[index] === term,
    );
    return { written: added, lostFrom };
  }

  /** Takes the state from the checkpoint at the start of the log. */
  #begin({ hardState, bootstrap, snapshot, compacted, lastIndex, runs }: Checkpoint): void {
    Object.assign(this, { hardState, bootstrap, compacted, lastIndex });
    if (snapshot.meta.id !== "") this.snapshot = snapshot;
    for (const { term, firstIndex } of runs)
      for (let index = firstIndex; index <= lastIndex; index += 1) this.#terms[index] = term;
    this.#missingTo = lastIndex;
  }

  /** Returns the entries of the change. */
  #apply(change: Change): readonly Entry[] {
    const { bootstrap, truncateFrom, snapshot, entries, compactTo, hardState } = change;
    if (bootstrap !== undefined) this.bootstrap = bootstrap;
    if (truncateFrom !== undefined) this.#truncate(truncateFrom);
    if (snapshot !== undefined) this.#switchTo(snapshot);
    const written = entries?.flatMap((piece) => this.#append(piece)) ?? [];
    if (compactTo !== undefined && compactTo.index > this.compacted.index)
      this.compacted = compactTo;
    if (hardState !== undefined) this.hardState = hardState;
    return written;
  }

  #append(bytes: Uint8Array): readonly Entry[] {
    // A copy, because the file can be overwritten while the checks still use the entries.
    const entries = decodeEntries(Buffer.from(bytes));
    for (const entry of entries) {
      this.#terms[entry.index] = entry.term;
      this.lastIndex = entry.index;
      if (entry.kind === "configuration") this.clusters.add(entry.configuration.clusterUid);
    }
    return entries;
  }

  #truncate(from: LogIndex): void {
    if (from > this.lastIndex) return;
    this.lastIndex = from - 1;
    this.#terms.length = Math.min(this.#terms.length, from);
    this.#missingTo = Math.min(this.#missingTo, from - 1);
  }

  #switchTo(snapshot: SnapshotMark): void {
    const { lastIncluded, configuration } = snapshot.meta;
    const isInLog = this.termAt(lastIncluded.index) === lastIncluded.term;
    this.snapshot = snapshot;
    this.clusters.add(configuration.configuration.clusterUid);
    if (isInLog) return;
    this.compacted = lastIncluded;
    this.lastIndex = lastIncluded.index;
    this.#terms = [];
  }
}

const NOTHING = {
  hardState: { currentTerm: 0, votedFor: undefined, commitIndex: 0, promiseMs: 0 },
  compacted: { term: 0, index: 0 },
} as const;
