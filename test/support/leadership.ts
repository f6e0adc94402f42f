/** Chooses the leader of a cluster that runs in real time. */

import { isRaftError } from "../../src/raft/errors.ts";

const MAX_ATTEMPTS = 20;

/**
 * Makes `target` the leader. A leader abandons a transfer after an election timeout (thesis 3.10), and a busy host can hold a member for
 * that long. Only such a transfer is repeated: a refusal and all other errors reject at once.
 */
export async function makeLeader(
  client: { transferLeadership(target: string): Promise<void> },
  target: string,
): Promise<void> {
  for (let attempt = 1; ; attempt += 1) {
    try {
      return await client.transferLeadership(target);
    } catch (error) {
      const isLate = isRaftError(error, "RAFT_TRANSFER_FAILED") && error.outcome === "unknown";
      if (!isLate || attempt === MAX_ATTEMPTS) throw error;
    }
  }
}
