/** Bootstraps a cluster from a backup, and decides whether it runs the jobs in that backup. */

import type { CapturedState } from "../../raft/interfaces/state-machine.ts";
import type { Storage } from "../../raft/interfaces/storage.ts";
import { bootstrapFrom } from "../../raft/cluster/first-snapshot.ts";
import { withEntries } from "../../raft/node/backup-log.ts";
import { encodeSessionCommand } from "../../raft/codec/sessions.ts";
import { oneOf, throwIfInvalid } from "../../raft/util/check-options.ts";
import { systemRandom } from "../../raft/util/random.ts";
import { partsOf, type Client } from "../../store/client/client.ts";
import { encodeCommand, STORE_NAME } from "../../store/protocol/commands.ts";

/** The first member of a new cluster. */
export interface FirstMember {
  /** The option `clusterName` of the member, which is "quorate" by default. */
  readonly clusterName: string;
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
export async function bootstrapCluster(
  storage: Storage,
  { id, ...others }: FirstMember,
  state: CapturedState,
): Promise<void> {
  const firstMember = { ...others, name: id };
  await bootstrapFrom(storage, firstMember, state, { wallTime: Date.now(), random: systemRandom });
}

/**
 * Returns a backup whose new cluster runs its jobs, or starts no job and no schedule until `resumeJobs`. Queues that were paused stay
 * paused in both cases. Rejects with `RAFT_INVALID_OPTION` if this is not a backup of the store.
 */
export async function withJobs(
  backup: CapturedState,
  jobs: "run" | "pause",
): Promise<CapturedState> {
  const { stateMachine, index, term, time } = backup;
  throwIfInvalid(oneOf("run", "pause")("jobs", jobs));
  throwIfInvalid(oneOf(STORE_NAME)("the state machine of a backup with jobs", stateMachine));
  const command = encodeCommand({ type: "pause-jobs", isPaused: jobs === "pause" });
  const payload = encodeSessionCommand({ type: "plain", payload: command });
  const entry = { index: index + 1, term, time, payload, encoded: undefined };
  return await withEntries(backup, () => [[{ kind: "command", ...entry }]]);
}

/** Lifts the pause of `withJobs`, if there is one. The client needs the operator role. Rejects like a write. */
export async function resumeJobs(db: Client): Promise<void> {
  await partsOf(db).leases.calls.call({ type: "pause-jobs", isPaused: false }, undefined);
}
