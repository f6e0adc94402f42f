/** Creates writes, entries and identities for tests of storages. */

import type { BootstrapRecord } from "../../../src/core/bootstrap.ts";
import type {
  CommandEntry,
  ConfigurationEntry,
  HardState,
  SnapshotMeta,
  Write,
} from "../../../src/core/types.ts";
import { emptySnapshot } from "../../../src/core/log.ts";
import type { StorageIdentity } from "../../../src/raft/interfaces/storage.ts";

export const identity: StorageIdentity = {
  clusterName: "cluster",
  name: "a",
  stateMachine: "quorate/kv",
  newStorageId: "store-1",
};

export const bootstrapRecord: BootstrapRecord = {
  clusterUid: "uid",
  attempt: 1,
  members: [{ id: "a/1", address: "localhost:1" }],
};

export function command(index: number, term = 1, payload = `command ${index}`): CommandEntry {
  return {
    index,
    term,
    time: index * 10,
    kind: "command",
    payload: Buffer.from(payload),
    encoded: undefined,
  };
}

export function commands(from: number, to: number, term = 1, payload?: string): CommandEntry[] {
  return Array.from({ length: to - from + 1 }, (_, n) => command(from + n, term, payload));
}

export function configuration(index: number, term: number, voters: string[]): ConfigurationEntry {
  return {
    index,
    term,
    time: index * 10,
    kind: "configuration",
    configuration: {
      clusterUid: "uid",
      voters: voters.map((id) => ({ id, address: `${id}:1` })),
      votersOutgoing: [],
      learners: [],
    },
    encoded: undefined,
  };
}

export function hard(currentTerm: number, votedFor?: string, commitIndex = 0): HardState {
  return { currentTerm, votedFor, commitIndex, promiseMs: 0 };
}

export function snapshotAt(index: number, term: number, id = `snapshot-${index}`): SnapshotMeta {
  return {
    id,
    lastIncluded: { term, index },
    time: index * 10,
    configuration: emptySnapshot.configuration,
  };
}

export function write(sequence: number, fields: Partial<Omit<Write, "sequence">>): Write {
  return {
    sequence,
    hardState: undefined,
    truncateFrom: undefined,
    entries: [],
    snapshot: undefined,
    compactTo: undefined,
    ...fields,
  };
}
