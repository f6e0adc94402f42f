/** Opens and closes the data of a member: its storage, and the state of a durable state machine. */

import { activeConfiguration, membersOf } from "../../core/membership.ts";
import type { LogIndex, StoredState } from "../../core/types.ts";
import type { DurableState } from "../interfaces/state-machine.ts";
import type { OpenedStorage } from "../interfaces/storage.ts";
import { storageError } from "./failures.ts";
import { refuseForeignState } from "../cluster/bootstrap.ts";
import { idOf } from "../cluster/peer-addresses.ts";
import type { Settings } from "./options.ts";

/** The data that a member has found at its start. */
export interface OpenedMember extends OpenedStorage {
  /** Log index of the state that a durable state machine has found, or 0. */
  readonly stateIndex: LogIndex;
  /** The metadata that was saved with that state, by key. */
  readonly metadata: ReadonlyMap<string, Uint8Array>;
}

type Data = Pick<Settings, "storage" | "stateMachine">;

/** Opens the storage, and the state of a durable state machine. Nothing stays open if this rejects. */
export async function openData({
  storage,
  stateMachine,
  hooks,
  clusterName,
  name,
  newStorageId,
  stateMachineName,
  addresses,
}: Settings): Promise<OpenedMember> {
  // If this rejects, do not close the storage: another node may be using it.
  const opened = await storage
    .open({ clusterName, name, stateMachine: stateMachineName, newStorageId })
    .catch((error: unknown) => Promise.reject(storageError(error)));
  const { durable } = stateMachine;
  if (durable === undefined) return { ...opened, stateIndex: 0, metadata: new Map() };
  let stateIndex: LogIndex | undefined;
  try {
    stateIndex = await durable.open(opened.storageId);
    const members = membersOf(activeConfiguration(opened.state.configurations));
    const hasOthers = members.some(({ id }) => id !== idOf(name, opened.storageId));
    if (members.length > 0 ? !hasOthers : addresses.size === 1)
      refuseForeignState({ stateMachine });
    await hooks.files?.dropOthers(opened.state.snapshot.id);
    const metadata = await metadataIn(durable);
    return { ...opened, state: withCommit(opened.state, stateIndex), stateIndex, metadata };
  } catch (error) {
    await (stateIndex === undefined ? storage.close() : closeData({ storage, stateMachine }));
    throw error;
  }
}

async function metadataIn(durable: DurableState): Promise<OpenedMember["metadata"]> {
  try {
    return new Map(await durable.readMetadata());
  } catch (error) {
    if (durable.damage?.() === undefined) throw error;
    return new Map();
  }
}

/**
 * Raises the stored commit index to `stateIndex`. This is safe because only committed commands are flushed. Without it, a leader and a
 * follower could wait for each other: the follower needs a snapshot, and a snapshot must not be older than the leader's state.
 */
function withCommit(state: StoredState, stateIndex: LogIndex): StoredState {
  const { hardState } = state;
  const commitIndex = Math.max(hardState.commitIndex, stateIndex);
  return { ...state, hardState: { ...hardState, commitIndex } };
}

export async function closeData({ storage, stateMachine }: Data): Promise<void> {
  try {
    await stateMachine.durable?.close();
  } finally {
    await storage.close();
  }
}
