/**
 * Tests elections and locks with processes that are killed and paused. Several applications elect one of them, which runs a job every
 * second, and all of them increment a counter under a lock. Meanwhile, the test kills or pauses the elected process or the holder of
 * the lock, and sometimes kills the leader of the cluster, too.
 */

import { setTimeout as delay } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import type { LocalCluster } from "../../../src/tools/cli/local-cluster/cluster.ts";
import { systemClock } from "../../../src/raft/interfaces/clock.ts";
import {
  leaderAfter,
  quorate,
  runningCluster,
  temporaryFolder,
  TIMING,
} from "../../tools/cli/support.ts";
import { seededRandom } from "../../support/random.ts";
import { Applications } from "./applications.ts";
import { FileServer } from "./file-server.ts";
import { serve } from "./serve.ts";
import { seed } from "../../support/seed.ts";

/**
 * `MINUTES=10 npm run tool -- acceptance` runs for 10 minutes. `SEED=...` repeats the order of the faults, but not the timing of the processes.
 */
const longMs = 60_000 * Number(process.env["MINUTES"] ?? 0);
const isLong = longMs > 0;

const PROGRAM = new URL("application.mjs", import.meta.url);
const APPLICATIONS = isLong ? [1, 2, 3, 4] : [1, 2, 3];
const TTL_MS = isLong ? 3000 : 2000;
/** Minimum time between two faults. */
const ROUND_MS = isLong ? 10_000 : 0;
/** Time that a paused process stays paused after another one has taken over. */
const LATE_MS = 1000;
/** Maximum duration of each step, also on a busy host. */
const LONG_TIMEOUT_MS = 60_000;
/** Maximum time until another process continues. In a short run, other tests can keep the host busy. */
const TAKEOVER_MS = isLong ? TTL_MS + 2000 : LONG_TIMEOUT_MS;

/** The process is disturbed after a request with this method: it has run a job, or is about to write the counter. */
const FAULTS = [
  { file: "jobs", after: "POST", type: "killed" },
  { file: "jobs", after: "POST", type: "paused" },
  { file: "counter", after: "GET", type: "killed" },
  { file: "counter", after: "GET", type: "paused" },
] as const;

type Fault = (typeof FAULTS)[number] & {
  /** Whether the leader of the cluster is killed at the same time. */
  readonly killsLeader: boolean;
};

/** Returns all faults in random order, again and again until the time is over. */
function* faults(): Generator<Fault> {
  const random = seededRandom(seed);
  const end = systemClock.now() + longMs;
  do {
    const left = [...FAULTS];
    while (left.length > 0) {
      const [next] = left.splice(Math.floor(random() * left.length), 1);
      if (next !== undefined) yield { ...next, killsLeader: left.length === 0 };
    }
  } while (systemClock.now() < end);
}

interface World {
  readonly cluster: LocalCluster;
  readonly files: FileServer;
  readonly applications: Applications;
}

async function start(): Promise<World> {
  const folder = await temporaryFolder();
  const cluster = await runningCluster(folder, TIMING);
  onTestFinished(() => cluster.stop());
  const files = new FileServer(folder);
  const server = await serve(files.listener);
  const { endpoints } = cluster;
  const applications = new Applications(PROGRAM, { server, ttlMs: TTL_MS, endpoints });
  for (const application of APPLICATIONS) applications.start(application);
  return { cluster, files, applications };
}

/** Disturbs a process that has a lock. Returns the time until another one had it, without the time in which no member led. */
async function disturb(world: World, { file, after, type, killsLeader }: Fault): Promise<number> {
  const { applications, cluster, files } = world;
  const { application, token } = await files[file].next(after, LONG_TIMEOUT_MS);
  applications.signal(application, type === "killed" ? "SIGKILL" : "SIGSTOP");
  const replaced = killsLeader ? replaceLeader(cluster) : undefined;

  const begun = systemClock.now();
  let ledMs = 0;
  for (let last = begun; files[file].token <= token;) {
    if (last - begun > LONG_TIMEOUT_MS) throw new Error(`no other application uses the ${file}`);
    await delay(10);
    const now = systemClock.now();
    if (cluster.leadership !== undefined) ledMs += now - last;
    last = now;
  }
  if (type === "paused") {
    await delay(LATE_MS);
    applications.signal(application, "SIGCONT");
  }
  await replaced;
  const leader = killsLeader ? " when the leader of the cluster was killed" : "";
  const progress = `${file}: application ${application} was ${type}${leader}; another one continued after`;
  if (isLong) process.stdout.write(`${progress} ${Math.round(ledMs)} ms\n`);
  return Math.round(ledMs);
}

/** Kills the leader of the cluster and starts it again when another member leads. */
async function replaceLeader(cluster: LocalCluster): Promise<void> {
  const { id, term } = await leaderAfter(cluster, 0, LONG_TIMEOUT_MS);
  await cluster.member(id).kill();
  await leaderAfter(cluster, term, LONG_TIMEOUT_MS);
  await cluster.launch(id);
}

test(
  `a job and a counter survive processes that are killed or paused (seed ${seed})`,
  { timeout: 5 * LONG_TIMEOUT_MS + 2 * longMs },
  async () => {
    const world = await start();
    const { applications, files } = world;
    const done: Fault[] = [];
    let longestMs = 0;
    for (const fault of faults()) {
      const round = delay(ROUND_MS);
      longestMs = Math.max(longestMs, await disturb(world, fault));
      done.push(fault);
      expect(applications.problems).toEqual([]);
      await round;
    }
    await applications.stop(LONG_TIMEOUT_MS);

    const { jobs, counter } = files;
    const killed = done.filter(({ type }) => type === "killed").length;
    const leaders = done.filter(({ killsLeader }) => killsLeader).length;
    if (isLong)
      process.stdout.write(
        `seed ${seed}: ${killed} processes killed, ${done.length - killed} paused, ${leaders} leaders of the cluster killed; ` +
          `another process continued after at most ${longestMs} ms; ${jobs.writes} jobs, ${counter.writes} increments, ` +
          `${jobs.rejected + counter.rejected} outdated tokens rejected\n`,
      );
    expect(applications.problems).toEqual([]);
    expect(Number(counter.read())).toBe(counter.writes);
    const tokens = jobs.read().trimEnd().split("\n").map(Number);
    expect(tokens).toEqual(tokens.toSorted((a, b) => a - b));
    expect(longestMs).toBeLessThanOrEqual(TAKEOVER_MS);
    // A paused process tries to write the counter when it continues.
    expect(counter.rejected).toBeGreaterThan(0);
    const { endpoints } = world.cluster;
    const locks = await quorate("locks", "--json", "--endpoints", endpoints.join(","));
    expect(locks).toEqual({ code: 0, stdout: "[]\n", stderr: "" });
  },
);
