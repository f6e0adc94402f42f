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
  /** `host:port` at which members and clients reach it. */
  readonly address: string;
}

/**
 * Writes a state, such as that of `readBackup`, to an empty storage and closes the storage. A node that is started with it is the only
 * member of a new cluster, which refuses the members of the old one. Rejects with `RAFT_RECOVERY_REFUSED` if the storage has data, which
 * stays as it is, or with an error of the storage or of the chunks.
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
  /** The name of its state machine, or "unnamed". */
  readonly stateMachine: string;
}

/** The opened storage of a stopped member whose cluster has lost its majority. */
export class Survivor {
  /** The id of the member. */
  readonly id: string;
  readonly #clusterId: string;
  readonly #storage: Storage;
  readonly #opened: OpenedStorage;

  /** Opens the storage. Rejects like `Storage.open`, for example with `RAFT_LOCKED` if the member still runs. */
  static async open(storage: Storage, identity: SurvivorIdentity): Promise<Survivor> {
    const { id: name, ...others } = identity;
    const opened = await storage.open({ ...others, name, newStoreId: randomId(systemRandom) });
    return new Survivor(storage, identity, opened);
  }

  /**
   * Returns the survivor that has every committed entry that is left. There must be at least one. `lost` has the ids of all other
   * members, or is `"all"` if the storages are older copies. Throws `RAFT_RECOVERY_REFUSED` if the survivors belong to different
   * clusters, and unless they are copies, if they can still elect a leader or a member is neither given nor lost.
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
   * `machine` as for a start of the member: with `withClients`, pass its `stateMachine`. `target` must be empty. Rejects with
   * `RAFT_RECOVERY_REFUSED` if the state is lost.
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
