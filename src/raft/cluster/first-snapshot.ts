/**
 * Makes a backup the first snapshot of a new cluster.
 *
 * The new cluster has another uid, so it refuses the members of the old one. Its terms and log indexes begin at a number that grows with
 * the wall clock, faster than any log. So they exceed the terms and indexes of the old cluster, including its lost entries, and of any
 * cluster that was created from the same data earlier. Otherwise, a fencing token could be issued twice.
 */

import type { Member, SnapshotMeta } from "../../core/types.ts";
import { RaftError } from "../errors.ts";
import type { CapturedState, FirstState } from "../interfaces/state-machine.ts";
import { inChunks, type Storage } from "../interfaces/storage.ts";
import { randomHex, randomId } from "../util/random.ts";
import { idOf } from "./peer-addresses.ts";

/** Upper bound on the number of entries that any cluster can commit per millisecond. */
const MAX_ENTRIES_PER_MS = 1024;

/** Minimum distance between the log indexes of the old cluster and those of the new one if the wall clock is wrong. */
const DISTANCE = 2 ** 32;

/** The id of a first snapshot ends with this text and its `logBytes`, so that storages need not know about them. */
const LOG_MARK = "-log";

/** The first member of a new cluster. */
interface FirstMember {
  readonly clusterName: string;
  readonly name: string;
  readonly address: string;
}

/**
 * Writes the state to a new storage and closes it. A node that is started with this storage is the only member of a new
 * cluster. `wallTime` is the current time in milliseconds since 1970.
 */
export async function bootstrapFrom(
  storage: Storage,
  { clusterName, name, address }: FirstMember,
  captured: CapturedState,
  { wallTime, random }: { readonly wallTime: number; readonly random: () => number },
): Promise<void> {
  try {
    const { stateMachine } = captured;
    const { storageId, state } = await storage.open({
      clusterName,
      name,
      stateMachine,
      newStorageId: randomId(random),
    });
    if (state.lastIndex > 0 || state.hardState.currentTerm > 0)
      throw new RaftError(
        "RAFT_CHANGE_UNSAFE",
        `the storage for the new cluster already has data of ${name}: use an empty one`,
      );
    const snapshot = firstSnapshot(
      { id: idOf(name, storageId), address },
      captured,
      wallTime,
      random,
    );
    const { index, term } = snapshot.lastIncluded;
    let chunk = 0;
    for await (const bytes of inChunks(captured.chunks))
      await storage.stageChunk(snapshot.id, chunk++, bytes);
    await storage.write({
      sequence: 1,
      hardState: { currentTerm: term, votedFor: undefined, commitIndex: index, promiseMs: 0 },
      truncateFrom: undefined,
      entries: [],
      snapshot,
      compactTo: undefined,
    });
  } finally {
    await storage.close();
  }
}

/** Returns the number at which the log indexes and the terms of a new cluster begin. `last` is the highest one of the old cluster. */
export function firstIndexAfter(last: number, wallTime: number, random: () => number): number {
  const index = MAX_ENTRIES_PER_MS * Math.floor(wallTime);
  if (index > last) return index;
  // The clock is wrong, or was wrong when the old cluster was created. A random distance makes it unlikely that two clusters from this data
  // use the same numbers.
  return last + DISTANCE + Math.floor(DISTANCE * random());
}

/** Describes the snapshot with which a new cluster of one voter begins. */
export function firstSnapshot(
  voter: Member,
  captured: FirstState,
  wallTime: number,
  random: () => number,
): SnapshotMeta {
  const index = firstIndexAfter(Math.max(captured.index, captured.term), wallTime, random);
  const lastIncluded = { index, term: index };
  const configuration = {
    clusterUid: randomId(random),
    voters: [voter],
    votersOutgoing: [],
    learners: [],
  };
  const id = snapshotId(index, { random }, captured.logBytes);
  return { id, lastIncluded, time: captured.time, configuration: { index, configuration } };
}

/** Returns a unique id for a snapshot at `index`. `logBytes` is the size of the entries with which the snapshot of a backup begins. */
export function snapshotId(
  index: number,
  { random }: { readonly random: () => number },
  logBytes = 0,
): string {
  return `${index}-${randomHex(random)}${logBytes ? LOG_MARK + logBytes : ""}`;
}

export function logBytesOf(id: string): number {
  return Number(id.split(LOG_MARK)[1] ?? 0);
}
