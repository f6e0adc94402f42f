/** Creates a new cluster from a backup, or from the storages that are left of an old one. */

import { membersOf } from "../../raft/core/membership.ts";
import type { CapturedState, StateMachine } from "../../raft/interfaces/state-machine.ts";
import type { OpenedStorage, Storage } from "../../raft/interfaces/storage.ts";
import { idOf } from "../../raft/node/members/members.ts";
import {
  foundFrom,
  mostRecent,
  mostRecentCopy,
  stateAtEnd,
} from "../../raft/node/members/recovery.ts";
import { randomId, systemRandom } from "../../raft/util/random.ts";

/** The first member of a new cluster. */
export interface Founder {
  /** The option `clusterId` of the member, which is "quorate" by default. */
  readonly clusterId: string;
  /** The option `id` of the member. */
  readonly id: string;
  /** The address (`host:port`) at which other members and clients reach this member. */
  readonly address: string;
}

/**
 * Writes a state (for example from `readBackup`) to an empty storage, and closes the storage. A node started with this storage is the only
 * member of a new cluster, and refuses members of the old cluster. If the storage has data, rejects with `RAFT_CHANGE_UNSAFE` and
 * changes nothing. Also rejects if the storage or the chunks fail.
 */
export async function foundCluster(
  storage: Storage,
  { id, ...others }: Founder,
  state: CapturedState,
): Promise<void> {
  const founder = { ...others, name: id };
  await foundFrom(storage, founder, state, { wallTime: Date.now(), random: systemRandom });
}

/** The member to which a storage belongs. */
export interface SurvivorIdentity extends Omit<Founder, "address"> {
  /** The name of the member's state machine, or "unnamed". */
  readonly stateMachine: string;
}

/** The opened storage of a stopped member whose cluster has lost its majority. */
export class Survivor {
  /** The id of the member. */
  readonly id: string;
  readonly #clusterId: string;
  readonly #storage: Storage;
  readonly #opened: OpenedStorage;

  /** Opens the storage. Rejects like `Storage.open`, for example with `RAFT_DATA_IN_USE` if the member still runs. */
  static async open(storage: Storage, identity: SurvivorIdentity): Promise<Survivor> {
    const { id: name, ...others } = identity;
    const opened = await storage.open({ ...others, name, newStoreId: randomId(systemRandom) });
    return new Survivor(storage, identity, opened);
  }

  /**
   * Returns the survivor whose log has all committed entries that still exist. `survivors` must not be empty. As `lost`, pass the ids of
   * all other members, or `"all"` if the storages are older copies. Throws `RAFT_CHANGE_UNSAFE` if the survivors belong to different
   * clusters. If `lost` is a list, it also throws when the survivors can still elect a leader, or when a member is in neither list.
   */
  static mostRecent(survivors: readonly Survivor[], lost: readonly string[] | "all"): Survivor {
    const all = survivors.map((survivor) => ({
      survivor,
      id: survivor.#nodeId,
      state: survivor.#opened.state,
    }));
    return (lost === "all" ? mostRecentCopy(all) : mostRecent(all, lost)).survivor;
  }

  private constructor(
    storage: Storage,
    { clusterId, id }: SurvivorIdentity,
    opened: OpenedStorage,
  ) {
    this.id = id;
    this.#clusterId = clusterId;
    this.#storage = storage;
    this.#opened = opened;
  }

  /**
   * Applies the whole log to `machine`, and passes the state to `foundCluster`, with the id and the address of this member. Create
   * `machine` as you would to start the member. If you use `withClients`, pass the `stateMachine` that it returns. `target` must be empty.
   * Rejects with `RAFT_CHANGE_UNSAFE` if the state is lost. A state with `readsFlushedState` is flushed with entries that may not be
   * committed, so never start the old member again.
   */
  async recoverTo(target: Storage, machine: StateMachine): Promise<void> {
    const { state, storeId } = this.#opened;
    const members = state.configurations.flatMap(({ configuration }) => membersOf(configuration));
    const address = members.findLast(({ id }) => id === this.#nodeId)?.address ?? "";
    const stateIndex = (await machine.durable?.open(storeId)) ?? 0;
    try {
      const captured = await stateAtEnd(this.#storage, state, machine, stateIndex);
      await foundCluster(target, { clusterId: this.#clusterId, id: this.id, address }, captured);
    } finally {
      await machine.durable?.close();
    }
  }

  /** Closes the storage. */
  async close(): Promise<void> {
    await this.#storage.close();
  }

  get #nodeId(): string {
    return idOf(this.id, this.#opened.storeId);
  }
}
