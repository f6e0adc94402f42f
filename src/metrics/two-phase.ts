/** The metrics of two-phase commit, which are read from the store. */

import type { StoreCalls } from "../kv/client/calls.ts";
import { readDecided } from "../kv/client/two-phase/records.ts";
import type { RaftNode } from "../node/node.ts";
import { Metric } from "./prometheus.ts";

/** Maximum number of transactions that are counted. */
const MAX_TRANSACTIONS = 10_000;

/**
 * Returns the number of transactions of `twoPhase` that are decided but not finished, up to 10,000, and the sources that they wait for. The
 * result has the text format of Prometheus: append it to `Metrics.text()`. `member` must run `kvStore`. Only the leader reports them. Rejects
 * like `RaftNode.read`.
 */
export async function twoPhaseMetrics(member: Pick<RaftNode, "status" | "read">): Promise<string> {
  if (member.status().role !== "leader") return "";
  const ask = ((query) => member.read(query, { consistency: "local" })) as StoreCalls["ask"];
  const all = await readDecided({ ask }, { limit: MAX_TRANSACTIONS });
  const unfinished = new Metric(
    "gauge",
    "quorate_two_phase_unfinished",
    "Transactions that are decided, but not yet committed in all of their sources.",
  );
  const oldest = new Metric(
    "gauge",
    "quorate_two_phase_oldest_timestamp_seconds",
    "Time of the oldest decision that waits for a source, in seconds since 1970.",
  );
  unfinished.set({}, all.length);
  const newestFirst = all
    .map(({ decision }) => decision)
    .toSorted((a, b) => b.decidedAt - a.decidedAt);
  for (const { name, pending, decidedAt } of newestFirst)
    for (const source of pending) oldest.set({ name, source }, decidedAt / 1000);
  return `${unfinished.toString()}${oldest.toString()}`;
}
