/** The metrics of queues and of two-phase commit, which are not made from events, but read from the store. */

import { STORE_BOUNDS } from "../protocol/bounds.ts";
import type { QueueReport } from "../jobs/protocol/jobs.ts";
import type { RaftNode } from "../../raft/node/node.ts";
import { Metric } from "../../raft/util/metrics.ts";
import type { StoreCalls } from "../client/calls.ts";
import { readDecided } from "../../integrations/two-phase/records.ts";
import type { RangeQuery } from "../keys/protocol/keys.ts";
import type { GetAnswer, RangeAnswer } from "../protocol/results.ts";
import { lengthOf } from "../protocol/values.ts";
import { systemClock } from "../../raft/interfaces/clock.ts";
import { sharedWork } from "../util/shared-work.ts";

/** Maximum number of queues that are reported. */
const MAX_QUEUES = 1000;

const STATES = ["waiting", "delayed", "running", "parked", "dead"] as const;

/**
 * Returns the job counts of up to 1000 queues in the Prometheus text format. Append the result to `Metrics.text()`. `member` must run
 * `kvStore`. Members other than the leader return an empty string, so that a sum over all members counts each job once. Rejects like
 * `RaftNode.read`.
 *
 * If calls would take more than 5% of the member's time, they return a cached result instead. A result is cached for at most 5 seconds.
 */
export const queueMetrics: MetricsReader = sharedAtLeader(readQueueMetrics);

export async function readQueueMetrics(member: StoreMember): Promise<string> {
  const query = { type: "queues", after: undefined, limit: MAX_QUEUES } as const;
  const { answer } = await member.read(query, { consistency: "local" });
  const { queues } = answer as { readonly queues: readonly QueueReport[] };
  const jobs = new Metric("gauge", "quorate_jobs", "Jobs of a queue that have not finished.");
  const finished = new Metric(
    "counter",
    "quorate_jobs_finished_total",
    "Jobs of a queue that have finished.",
  );
  const undone = new Metric(
    "counter",
    "quorate_jobs_undone_total",
    "Workflows of a queue that were undone.",
  );
  const workers = new Metric("gauge", "quorate_workers", "Workers of a queue.");
  for (const queue of queues) {
    workers.set({ queue: queue.name }, queue.workers);
    for (const state of STATES) jobs.set({ queue: queue.name, state }, queue[state]);
    finished.set({ queue: queue.name }, queue.finished);
    undone.set({ queue: queue.name }, queue.undone);
  }
  return [jobs, finished, undone, workers].map(String).join("");
}

/** Returns the metric for the time of the last backup, which `quorate backup` and `db.backup` record in the store. The value is 0 if there was none. */
export async function readBackupMetric(member: StoreMember): Promise<string> {
  const { answer } = await member.read({ type: "get", key: "_backup" }, { consistency: "local" });
  const { value } = (answer as GetAnswer).found ?? {};
  const help = "Time of the last backup, in seconds since 1970. 0 if there was none.";
  const time = new Metric("gauge", "quorate_backup_timestamp_seconds", help);
  time.set({}, typeof value === "number" ? value / 1000 : 0);
  return time.toString();
}

/** Maximum number of transactions that are counted. */
const MAX_TRANSACTIONS = 10_000;

/**
 * Maximum total size of the records that are read. This limit and `MAX_PARTICIPANTS` are needed because applications can write any number of
 * records.
 */
const MAX_BYTES = 8 * 2 ** 20;
const MAX_PARTICIPANTS = 1000;

/**
 * Returns the number of transactions of `twoPhase` that are decided but not finished, up to 10,000, and the participants that they wait for. The
 * result has the text format of Prometheus: append it to `Metrics.text()`. `member` must run `kvStore`. Members other than the leader
 * return an empty string. Rejects like `RaftNode.read`. Frequent calls share their results, like those of `queueMetrics`.
 */
export const twoPhaseMetrics: MetricsReader = sharedAtLeader(readTwoPhaseMetrics);

export async function readTwoPhaseMetrics(member: StoreMember): Promise<string> {
  let bytes = 0;
  const ask = async (query: RangeQuery) => {
    const { answer } = await member.read(query, { consistency: "local" });
    const { entries, more } = answer as RangeAnswer;
    // Only a page with a single entry can be larger.
    bytes += Math.max(STORE_BOUNDS.rangeBytes, lengthOf(entries[0]?.value ?? ""));
    return { answer: { entries, more: more && bytes < MAX_BYTES } };
  };
  const all = await readDecided(
    { ask: ask as StoreCalls["ask"], bounds: STORE_BOUNDS },
    { limit: MAX_TRANSACTIONS },
  );
  const unfinished = new Metric(
    "gauge",
    "quorate_two_phase_unfinished",
    "Transactions that are decided, but not yet committed in all of their participants.",
  );
  const oldest = new Metric(
    "gauge",
    "quorate_two_phase_oldest_timestamp_seconds",
    "Time of the oldest decision that waits for a participant, in seconds since 1970.",
  );
  unfinished.set({}, all.length);
  const oldestFirst = all
    .map(({ decision }) => decision)
    .toSorted((a, b) => a.decidedAt - b.decidedAt);
  const reported = new Set<string>();
  for (const { name, pending, decidedAt } of oldestFirst) {
    for (const participant of pending) {
      const pair = `${name}\0${participant}`;
      if (reported.size === MAX_PARTICIPANTS || reported.has(pair)) continue;
      reported.add(pair);
      oldest.set({ name, participant }, decidedAt / 1000);
    }
  }
  return `${unfinished.toString()}${oldest.toString()}`;
}

type StoreMember = Pick<RaftNode, "status" | "read">;

type MetricsReader = (member: StoreMember) => Promise<string>;

/** Returns a function that calls `read` through `sharedWork` if the member leads, and otherwise resolves with the empty text. */
function sharedAtLeader(read: MetricsReader): MetricsReader {
  const byMember = new WeakMap<StoreMember, () => Promise<string>>();
  return async (member) => {
    if (member.status().role !== "leader") return "";
    const shared = byMember.getOrInsertComputed(member, () =>
      sharedWork(systemClock, () => read(member)),
    );
    return shared();
  };
}
