/** The metrics of two-phase commit, which are read from the store. */

import type { StoreCalls } from "../kv/client/calls.ts";
import { readDecided } from "../kv/client/two-phase/records.ts";
import { MAX_RANGE_BYTES } from "../kv/protocol/keys.ts";
import type { RangeQuery } from "../kv/protocol/keys.ts";
import type { KvRangeAnswer } from "../kv/protocol/results.ts";
import { lengthOf } from "../kv/protocol/values.ts";
import type { RaftNode } from "../node/node.ts";
import { sharedAtLeader } from "./leader.ts";
import type { StoreMember } from "./leader.ts";
import { Metric } from "./prometheus.ts";

/** Maximum number of transactions that are counted. */
const MAX_TRANSACTIONS = 10_000;

/** Maximum size of the records that are read, and maximum number of sources that are reported. Applications can write any number of records. */
const MAX_BYTES = 8 * 2 ** 20;
const MAX_SOURCES = 1000;

const shared = sharedAtLeader(readTwoPhaseMetrics);

/**
 * Returns the number of transactions of `twoPhase` that are decided but not finished, up to 10,000, and the sources that they wait for. The
 * result has the text format of Prometheus: append it to `Metrics.text()`. `member` must run `kvStore`. Only the leader reports them. Rejects
 * like `RaftNode.read`. Frequent calls share their results, like those of `queueMetrics`.
 */
export function twoPhaseMetrics(member: Pick<RaftNode, "status" | "read">): Promise<string> {
  return shared(member);
}

export async function readTwoPhaseMetrics(member: StoreMember): Promise<string> {
  let bytes = 0;
  const ask = async (query: RangeQuery) => {
    const { answer } = await member.read(query, { consistency: "local" });
    const { entries, more } = answer as KvRangeAnswer;
    // Only a page with a single entry can be larger.
    bytes += Math.max(MAX_RANGE_BYTES, lengthOf(entries[0]?.value ?? ""));
    return { answer: { entries, more: more && bytes < MAX_BYTES } };
  };
  const all = await readDecided({ ask: ask as StoreCalls["ask"] }, { limit: MAX_TRANSACTIONS });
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
  const oldestFirst = all
    .map(({ decision }) => decision)
    .toSorted((a, b) => a.decidedAt - b.decidedAt);
  const reported = new Set<string>();
  for (const { name, pending, decidedAt } of oldestFirst) {
    for (const source of pending) {
      const pair = `${name}\0${source}`;
      if (reported.size === MAX_SOURCES || reported.has(pair)) continue;
      reported.add(pair);
      oldest.set({ name, source }, decidedAt / 1000);
    }
  }
  return `${unfinished.toString()}${oldest.toString()}`;
}
