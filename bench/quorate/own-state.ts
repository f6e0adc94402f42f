/** The jobs of a member that runs the file of `--state-machine`, apart from plain loads. */

import { monitorEventLoopDelay } from "node:perf_hooks";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { isRaftError } from "../../src/raft/errors.ts";
import type { RaftNode } from "../../src/raft/index.ts";
import { Histogram } from "../load/histogram.ts";
import type { Job, LoadResult, OwnStateJob } from "../load/job.ts";
import { runLoad } from "../load/serve-jobs.ts";
import type { Target } from "../load/target.ts";

export interface OwnMember {
  readonly node: Pick<RaftNode, "isLeader" | "capture" | "verify">;
  readonly target: Target;
  ready(): Promise<void>;
  setUp(): unknown;
}

const NOTHING: LoadResult = { count: 0, elapsedMs: 0, latency: [], failed: 0 };

/** The load during a walk is repeated until the walk has ended. Without a rate, it has one caller. */
const SLICE: Job = {
  operation: "put",
  concurrency: 1,
  connections: 1,
  valueBytes: 0,
  warmUpMs: 0,
  measureMs: 500,
};

const delays = monitorEventLoopDelay({ resolution: 5 });

export async function runOwnJob(member: OwnMember, job: OwnStateJob): Promise<LoadResult> {
  await member.ready();
  if (job.own === "walk") return await walk(member, job.perSecond);
  if (job.own === "report") return report();
  if (job.own === "set up") await member.setUp();
  else delays.enable();
  return NOTHING;
}

/** Saves the state as for a snapshot. The leader then compares the states, and sends the load all the time. */
async function walk({ node, target }: OwnMember, perSecond?: number): Promise<LoadResult> {
  const { isLeader } = node;
  const progress = { isOver: false };
  const lost: LoadResult[] = [];
  const work = async (): Promise<void> => {
    try {
      for await (const _ of (await node.capture()).chunks);
      if (isLeader) await node.verify();
    } catch (error) {
      if (!isRaftError(error, "RAFT_NOT_LEADER")) throw error;
      const failure = "saving or comparing the state has cost the leader its role";
      lost.push({ ...NOTHING, failed: 1, failure });
    }
  };
  const load = async (): Promise<LoadResult[]> => {
    const results: LoadResult[] = [];
    const job = perSecond === undefined ? SLICE : { ...SLICE, perSecond, isUnbounded: true };
    while (!progress.isOver) results.push(await runLoad(target, job));
    return results;
  };
  const [loads] = await Promise.all([
    isLeader ? load() : [],
    // The load must have begun when a short walk blocks the member.
    new Promise((resolve) => setTimeout(resolve, 50))
      .then(work)
      .finally(() => (progress.isOver = true)),
  ]);
  const results = [...lost, ...loads];
  return {
    ...NOTHING,
    latency: Histogram.of(...results.map(({ latency }) => latency)).counts,
    failed: results.reduce((sum, { failed }) => sum + failed, 0),
    failure: results.find(({ failure }) => failure !== undefined)?.failure,
  };
}

/** The stall is read first, because the collection is one, too. */
function report(): LoadResult {
  delays.disable();
  const longestMs = { stall: delays.max / 1e6 };
  setFlagsFromString("--expose-gc");
  (runInNewContext("gc") as () => void)();
  const { heapUsed, external } = process.memoryUsage();
  const peakBytes = 1024 * process.resourceUsage().maxRSS;
  return { ...NOTHING, longestMs, heapBytes: heapUsed + external, peakBytes };
}
