/** The metrics of queues, which are not made from events, but read from the store. */

import type { QueueStatus } from "../kv/protocol/jobs.ts";
import type { RaftNode } from "../node/node.ts";
import { sharedAtLeader } from "./leader.ts";
import type { StoreMember } from "./leader.ts";
import { Metric } from "./prometheus.ts";

/** Maximum number of queues that are reported. */
const MAX_QUEUES = 1000;

const STATES = ["waiting", "delayed", "running", "dead"] as const;

const shared = sharedAtLeader(readQueueMetrics);

/**
 * Returns the numbers of jobs of up to 1000 queues in the text format of Prometheus. Append them to `Metrics.text()`. `member` must run
 * `kvStore`. Only the leader reports them, so that a sum over all members counts each job once. Rejects like `RaftNode.read`.
 *
 * If calls take more than a twentieth of the member's time, they get an earlier result, for at most 5 seconds.
 */
export function queueMetrics(member: Pick<RaftNode, "status" | "read">): Promise<string> {
  return shared(member);
}

export async function readQueueMetrics(member: StoreMember): Promise<string> {
  const query = { type: "queues", after: undefined, limit: MAX_QUEUES } as const;
  const { answer } = await member.read(query, { consistency: "local" });
  const { queues } = answer as { readonly queues: readonly QueueStatus[] };
  const jobs = new Metric("gauge", "quorate_jobs", "Jobs of a queue that have not finished.");
  const finished = new Metric(
    "counter",
    "quorate_jobs_finished_total",
    "Jobs of a queue that have finished.",
  );
  const workers = new Metric("gauge", "quorate_workers", "Workers of a queue.");
  for (const queue of queues) {
    workers.set({ queue: queue.name }, queue.workers);
    for (const state of STATES) jobs.set({ queue: queue.name, state }, queue[state]);
    finished.set({ queue: queue.name }, queue.finished);
  }
  return `${jobs.toString()}${finished.toString()}${workers.toString()}`;
}
