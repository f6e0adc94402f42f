/** `quorate demo`: kills the leader of three processes under load, and checks that no acknowledged write is lost. */

import { mkdtemp } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import type { Command } from "commander";
import { RaftError } from "../../../raft/errors.ts";
import { systemClock } from "../../../raft/index.ts";
import { connect } from "../../../index.ts";
import { integerOption } from "../arguments.ts";
import { Exit } from "../failures.ts";
import { LocalCluster } from "../local-cluster/cluster.ts";
import { abortOn, overwrite, print, printError, styled } from "../terminal.ts";
import type { KvClient } from "../../../index.ts";
import { rm } from "../../../raft/util/folders.ts";

/** Maximum duration of each step. Steps take about a second, but a busy machine needs longer. */
const PATIENCE_MS = 30_000;

export function demo(command: Command): void {
  const duration =
    "duration of each of the three phases: before the kill, after it, and after the restart";
  command
    .description(
      `Starts three members in a temporary folder and writes to them continuously. Then it kills the leader with SIGKILL,
restarts it, and checks that every member has applied every acknowledged write exactly once. The exit code is 1 if
one has not.`,
    )
    .addOption(integerOption("--seconds <S>", duration, { min: 1, max: 3600 }).default(3))
    .action(({ seconds }) => inTemporaryCluster(seconds));
}

async function inTemporaryCluster(seconds: number): Promise<void> {
  const stop = abortOn("SIGINT", "SIGTERM", "SIGHUP");
  const folder = await mkdtemp(join(tmpdir(), "quorate-demo-"));
  let cluster: LocalCluster | undefined;
  try {
    cluster = await LocalCluster.startOnFreePorts({ folder }, stop);
    const at = cluster.endpoints.join(", ");
    print(`Started three members at ${at}. Their data is in ${folder}`);
    await perform(cluster, seconds * 1000, stop);
  } catch (error) {
    if (!stop.aborted) throw error;
    printError("The demo was interrupted.");
    throw new Exit(1);
  } finally {
    await cluster?.stop();
    await rm(folder, { recursive: true, force: true });
  }
}

async function perform(cluster: LocalCluster, phaseMs: number, stop: AbortSignal): Promise<void> {
  const first = await cluster.leaderAfter(0, PATIENCE_MS);
  print(`${first.id} leads (term ${first.term}).\n`);
  const load = new CounterLoad(cluster.endpoints, PATIENCE_MS);
  try {
    await phase(load, "all three members", phaseMs, stop);
    const killed = await killLeader(cluster, load);
    await phase(load, "two of three members", phaseMs, stop);
    await bringBack(cluster, killed, load);
    await phase(load, "all three members again", phaseMs, stop);
  } finally {
    await load.stop();
  }
  await check(cluster, load);
}

/** Lets the load run for a while and shows the number of writes. */
async function phase(
  load: CounterLoad,
  who: string,
  durationMs: number,
  stop: AbortSignal,
): Promise<void> {
  const before = load.acknowledged;
  const begun = systemClock.now();
  const line = (): string => {
    const written = load.acknowledged - before;
    const perSecond = (written / (systemClock.now() - begun)) * 1000;
    return `Writing to ${who}: ${count(written)} acknowledged writes, ${count(perSecond)} per second`;
  };
  const { isTTY } = process.stdout;
  const ticker = isTTY ? setInterval(() => overwrite(`${line()} `), 100) : undefined;
  try {
    await delay(durationMs, undefined, { signal: stop });
  } finally {
    clearInterval(ticker);
    if (isTTY) overwrite("");
    print(`${line()}.`);
  }
}

/** Kills the leader. Resolves with its id once a new leader has acknowledged a write. */
async function killLeader(cluster: LocalCluster, load: CounterLoad): Promise<string> {
  // On a busy machine, this may be another one than at the start.
  const { id, term } = await cluster.leaderAfter(0, PATIENCE_MS);
  const member = cluster.member(id);
  load.longestPauseMs = 0;
  await member.kill();
  const killed = styled("red", `Killed the leader ${id}`);
  print(`\n${killed} with SIGKILL (pid ${member.pid}), while clients were writing.`);
  const next = await cluster.leaderAfter(term, PATIENCE_MS);
  await load.increment("after-the-kill");
  const leads = styled("green", `${next.id} leads`);
  const pause = `No write was acknowledged for ${count(load.longestPauseMs)} ms`;
  print(`${leads} (term ${next.term}). ${pause}.\n`);
  return id;
}

async function bringBack(cluster: LocalCluster, id: string, load: CounterLoad): Promise<void> {
  const begun = systemClock.now();
  await cluster.launch(id);
  await load.countersAt(cluster.addresses.get(id) ?? "");
  const tookMs = systemClock.now() - begun;
  print(`\n${id} was restarted, and has caught up after ${count(tookMs)} ms.\n`);
}

/** Checks each member on its own. Rejects if a write is missing or was applied twice. */
async function check(cluster: LocalCluster, load: CounterLoad): Promise<void> {
  print("\nThe clients have stopped. State of each member:\n");
  const all = `has applied all ${count(load.acknowledged)} acknowledged writes exactly once`;
  const problems: string[] = [];
  for (const [id, address] of cluster.addresses) {
    const found = await load.countersAt(address);
    const wrong = [...load.counters].filter(([key, value]) => found.get(key) !== value);
    for (const [key, value] of wrong) {
      problems.push(`${key} of ${id} is ${String(found.get(key))}, expected ${value}`);
    }
    const isRight = wrong.length === 0;
    print(
      `  ${id}  ${isRight ? styled("green", all) : styled("red", `has ${wrong.length} wrong counters`)}`,
    );
  }
  if (problems.length > 0) throw new RaftError("RAFT_INTERNAL", problems.join("\n"));
  print(`\n${styled("green", "No acknowledged write was lost or applied twice.")}`);
}

/** Formats a number with separators and without decimals. */
function count(value: number): string {
  return Math.round(value).toLocaleString("en-US");
}

// The load of `quorate demo`: writers that each increment a counter of their own.

const WRITERS = 64;

export class CounterLoad {
  /** Longest time between two acknowledged increments, in milliseconds. The caller can set it back to 0. */
  longestPauseMs = 0;
  /** Number of acknowledged increments of each counter. */
  readonly counters: Map<string, number> = new Map();
  readonly #timeoutMs: number;
  readonly #client: KvClient;
  readonly #writing: Promise<unknown>;
  #isStopping = false;
  #lastIndex = 0;
  #lastTimeMs = systemClock.now();

  /** Starts the writers. `timeoutMs` limits every increment and every check. */
  constructor(endpoints: readonly string[], timeoutMs: number) {
    this.#timeoutMs = timeoutMs;
    // The retries are short, so that the measured pause is that of the cluster.
    this.#client = connect({ endpoints, timeoutMs, retryMaxMs: 50 });
    this.#writing = Promise.all(
      Array.from({ length: WRITERS }, (_, writer) => this.#write(`counter-${writer}`)),
    );
    // `stop` rejects with the error.
    this.#writing.catch(() => undefined);
  }

  /** Waits for the running increments. Rejects if one has failed. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    try {
      await this.#writing;
    } finally {
      await this.#client.close();
    }
  }

  /** Number of all acknowledged increments. */
  get acknowledged(): number {
    return [...this.counters.values()].reduce((sum, value) => sum + value, 0);
  }

  async increment(key: string): Promise<void> {
    const { index } = await this.#client.increment(key);
    const now = systemClock.now();
    this.counters.set(key, (this.counters.get(key) ?? 0) + 1);
    this.longestPauseMs = Math.max(this.longestPauseMs, now - this.#lastTimeMs);
    this.#lastTimeMs = now;
    this.#lastIndex = Math.max(this.#lastIndex, index);
  }

  /** Returns the counters of the member at `endpoint` once it has applied all acknowledged increments. */
  async countersAt(endpoint: string): Promise<ReadonlyMap<string, unknown>> {
    const index = this.#lastIndex;
    const signal = AbortSignal.timeout(this.#timeoutMs);
    const client = connect([endpoint]);
    try {
      for (;;) {
        const found = await client.range({ limit: 1000 }, { consistency: "local", signal });
        if (found.index >= index)
          return new Map(found.entries.map(({ key, value }) => [key, value]));
        await delay(5);
      }
    } finally {
      await client.close();
    }
  }

  async #write(key: string): Promise<void> {
    while (!this.#isStopping) await this.increment(key);
  }
}
