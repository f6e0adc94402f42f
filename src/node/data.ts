/** Opens and closes the data of a member: its storage, and the state of a durable state machine. */

import type { LogIndex, StoredState } from "../core/types.ts";
import type { OpenedStorage } from "../interfaces/storage.ts";
import type { Settings } from "./options.ts";

type Data = Pick<Settings, "storage" | "stateMachine">;

export interface OpenedMember extends OpenedStorage {
  /** Log index of the state that a durable state machine has found, or 0. */
  readonly stateIndex: LogIndex;
}

/** Nothing stays open if this rejects. */
export async function openData({
  storage,
  stateMachine,
  clusterId,
  name,
  newStoreId,
  stateMachineName,
}: Data &
  Pick<Settings, "clusterId" | "name" | "newStoreId" | "stateMachineName">): Promise<OpenedMember> {
  // If this rejects, do not close the storage: another node may be using it.
  const opened = await storage.open({
    clusterId,
    name,
    stateMachine: stateMachineName,
    newStoreId,
  });
  if (stateMachine.durable === undefined) return { ...opened, stateIndex: 0 };
  try {
    const stateIndex = await stateMachine.durable.open(opened.storeId);
    return { ...opened, state: withCommit(opened.state, stateIndex), stateIndex };
  } catch (error) {
    await storage.close();
    throw error;
  }
}

/**
 * Only committed commands are flushed, but the log may not know yet that they are committed. If it did not learn that from the
 * state, a leader could have to wait for a follower that waits for a snapshot, which must not be older than the state.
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
