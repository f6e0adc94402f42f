/** A member of the section `snapshots`: it has many rows, and reports its longest calls while the members save, compare or copy them. */

import { subscribe } from "node:diagnostics_channel";
import { monitorEventLoopDelay } from "node:perf_hooks";
import { setTimeout as sleep } from "node:timers/promises";
import type { Replicated } from "../../src/raft/index.ts";
import type { LargeStateJob, LoadResult } from "../load/job.ts";
import { serveJobs, tellParent } from "../load/serve-jobs.ts";

interface State {
  readonly rows: Map<string, object>;
  /** Number of times that a member has finished its part of a job. */
  finished: number;
}

interface Member extends Pick<Replicated<{ initial: State }>, "node" | "ready"> {
  readonly propose: (name: string, input: Change) => Promise<unknown>;
  readonly read: (select: (state: object) => unknown) => Promise<unknown>;
}

type Change = { readonly rows?: number; readonly finished?: number };

const MEMBERS = 3;
const ROWS_PER_COMMAND = 10_000;

/** Time in milliseconds between two calls of one caller. */
const PAUSE_MS = 10;

/** Maximum duration of a job in milliseconds. */
const TIMEOUT_MS = 120_000;

/** The callers need a few seconds for these entries. */
const OPTIONS = { snapshot: { everyEntries: 1000 }, verifyEveryMs: 0, timeoutMs: TIMEOUT_MS };

/** Number of jobs whose calls this member has measured. */
let jobs = 0;

function change(state: State, { rows = 0, finished = 0 }: Change): number {
  for (let left = rows, n = state.rows.size; left > 0; left -= 1, n += 1)
    state.rows.set(`account-${n}`, { owner: `user-${n}`, balance: n, isOpen: true });
  return (state.finished += finished);
}

export async function serveLargeState(start: (options: object) => Promise<Member>): Promise<void> {
  const initial: State = { rows: new Map(), finished: 0 };
  const member = await start({ name: "rows", initial, commands: { change }, ...OPTIONS });
  member.node.on("role", ({ role }) => tellParent({ type: "role", role }));
  serveJobs(
    (job) => run(member, job),
    () => process.exit(0),
  );
  tellParent({ type: "ready" });
}

async function run(member: Member, job: LargeStateJob): Promise<LoadResult> {
  const { node, propose } = member;
  const result = { count: 0, elapsedMs: 0, latency: [], failed: 0 };
  await member.ready();
  if (job.large !== "fill")
    return {
      ...result,
      longestMs: await longestDuring(member, workOf(node, job), (jobs += 1) * MEMBERS),
    };
  for (let left = node.isLeader ? job.rows : 0; left > 0; left -= ROWS_PER_COMMAND)
    await propose("change", { rows: Math.min(left, ROWS_PER_COMMAND) });
  return result;
}

/** Each member saves a snapshot by itself. The leader does the other work. */
async function workOf(node: Member["node"], job: LargeStateJob): Promise<void> {
  if (job.large === "snapshots")
    await new Promise((resolve) => subscribe("quorate:snapshot", resolve));
  if (!node.isLeader) return;
  if (job.large === "comparison") await node.verify();
  if (job.large === "backup") for await (const _ of (await node.capture()).chunks);
  if (job.large === "copy") await node.changeMembers({ add: [job.to] });
}

/** Makes commands and reads until `work` has ended on each member, which brings `State.finished` to `total`. */
async function longestDuring({ propose, read }: Member, work: Promise<unknown>, total: number) {
  const signal = AbortSignal.timeout(TIMEOUT_MS);
  const longestOf = async (call: () => Promise<unknown>): Promise<number> => {
    let longestMs = 0;
    for (let finished = 0; finished < total; await sleep(PAUSE_MS, undefined, { signal })) {
      const startedAt = performance.now();
      finished = (await call()) as number;
      longestMs = Math.max(longestMs, performance.now() - startedAt);
    }
    return longestMs;
  };
  const delays = monitorEventLoopDelay();
  delays.enable();
  const [command, readMs] = await Promise.all([
    longestOf(() => propose("change", {})),
    longestOf(() => read((state) => (state as State).finished)),
    work.then(() => propose("change", { finished: 1 })),
  ]);
  delays.disable();
  return { command, read: readMs, "turn of the event loop": delays.max / 1e6 };
}
