/** Section `elections`: how often the members replace a leader that is only busy, or pauses for a moment. */

import { setTimeout as sleep } from "node:timers/promises";
import type { Clusters } from "../clusters.ts";
import type { QuorateSystem } from "../quorate/cluster.ts";
import type { Run } from "../run.ts";

const WRITERS = 1000;
const PAUSE_MS = 230;
const BETWEEN_PAUSES_MS = 1000;

export async function measureElections(run: Run, clusters: Clusters): Promise<void> {
  const { measureMs, rounds, pauses } = run.plan;
  run.progress.step("writing");
  for (const system of await clusters.quorate()) {
    const job = { concurrency: WRITERS, measureMs: 2 * rounds * measureMs };
    const elections = await electionsDuring(system, () => run.measure(system, job));
    run.record(system, { what: "elections", load: { count: WRITERS, unit: "clients" } }, elections);
  }
  // Windows cannot freeze a process.
  if (process.platform === "win32") return;

  // The load may have made the followers patient.
  await clusters.stop();
  const load = { count: pauses, unit: `pauses of ${PAUSE_MS} ms` };
  run.progress.step("pausing the leader");
  // The clusters are almost idle, so they do not disturb each other.
  await Promise.all(
    (await clusters.quorate()).map(async (system) => {
      const elections = await electionsDuring(system, () => pauseLeader(system, pauses));
      run.record(system, { what: "elections", load }, elections);
    }),
  );
}

async function pauseLeader(system: QuorateSystem, pauses: number): Promise<void> {
  for (let count = 0; count < pauses; count += 1) {
    await using leader = await system.findLeader();
    await sleep(BETWEEN_PAUSES_MS * (1 + Math.random() / 10));
    process.kill(leader.pid, "SIGSTOP");
    await sleep(PAUSE_MS);
    process.kill(leader.pid, "SIGCONT");
    await leader.write();
  }
}

/** Each election raises the term, also one that fails. */
async function electionsDuring(
  system: QuorateSystem,
  action: () => Promise<unknown>,
): Promise<number> {
  const termNow = async (): Promise<number> => {
    await using client = system.connect();
    await client.put("trial", "value");
    return (await client.status()).currentTerm;
  };
  const before = await termNow();
  await action();
  return (await termNow()) - before;
}
