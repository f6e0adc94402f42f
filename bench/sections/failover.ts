/**
 * Section `failover`: the time from killing the leader until the next write of a client is acknowledged. The killed member is
 * restarted before the next trial.
 */

import { setTimeout as sleep } from "node:timers/promises";
import { defaultRaftOptions } from "../../src/core/index.ts";
import type { KvClient } from "../../src/kv/client/client.ts";
import type { Child } from "../child.ts";
import { QuorateCluster } from "../quorate/cluster.ts";

export interface FailoverRow {
  /** For each trial, the time from the kill to the next leader. */
  readonly electedMs: readonly number[];
  /** For each trial, the time from the kill to the acknowledgement of the next write. */
  readonly writableMs: readonly number[];
  /** Minimum election timeout. The maximum is twice as long. */
  readonly electionTimeoutMs: number;
}

const { electionTimeoutMs, heartbeatIntervalMs } = defaultRaftOptions;

export async function measureFailover(
  kills: number,
  onTrial: (trial: number, writableMs: number) => void,
): Promise<FailoverRow> {
  const cluster = await QuorateCluster.start(3, { machine: "store" });
  const client = await cluster.connect();
  const electedMs: number[] = [];
  const writableMs: number[] = [];
  try {
    for (let trial = 0; trial < kills; trial += 1) {
      const times = await kill(cluster, client);
      electedMs.push(times.electedMs);
      writableMs.push(times.writableMs);
      onTrial(trial, times.writableMs);
    }
  } finally {
    await client.close();
    await cluster.stop();
  }
  return { electedMs, writableMs, electionTimeoutMs };
}

async function kill(
  cluster: QuorateCluster,
  client: KvClient,
): Promise<{ electedMs: number; writableMs: number }> {
  const leader = await cluster.leader();
  const [id = ""] = [...cluster.members].find(([, member]) => member === leader) ?? [];
  await client.put("trial", "before");
  // A random moment between two heartbeats.
  await sleep(Math.random() * heartbeatIntervalMs);

  cluster.members.delete(id);
  const killedAt = performance.now();
  const gone = leader.kill();
  const elected = untilNextLeader([...cluster.members.values()]);
  await client.put("trial", "after");
  const writableMs = performance.now() - killedAt;
  const electedMs = (await elected) - killedAt;
  await gone;

  const again = await cluster.launch(id);
  await again.untilApplied();
  // Until all members follow the new leader.
  await sleep(4 * heartbeatIntervalMs);
  return { electedMs, writableMs };
}

async function untilNextLeader(members: readonly Child[]): Promise<number> {
  await Promise.race(members.map((member) => member.untilLeader()));
  return performance.now();
}
