/**
 * Kills members with SIGKILL again and again while clients write. The members are processes with a real storage and
 * TCP. No acknowledged write may be missing or applied twice on any member. This does not test fsync, because the
 * operating system keeps written data after SIGKILL.
 */

import { mkdtemp, readdir, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { MEMBER_IDS, type LocalCluster } from "../../../src/tools/cli/local-cluster/cluster.ts";
import { systemClock } from "../../../src/raft/interfaces/clock.ts";
import { connect, Workload } from "./workload.ts";
import { leaderAfter, LONG_TIMEOUT_MS, QUICK, runningCluster } from "../../tools/cli/support.ts";
import { seed } from "../../support/seed.ts";

/**
 * Members to kill, in turn. The last two are the same follower. It is killed, and again soon after it has restarted: "catching-up" while it
 * receives what it has missed, and "restoring" while it also replaces its state, which was deleted. It cannot rebuild this state, because
 * it missed so much before that its log begins after a state of the leader.
 */
const VICTIMS = ["leader", "leader", "all", "leader", "catching-up", "restoring"] as const;
const MIN_ROUNDS: number = VICTIMS.length;
/** If that follower leads by then, another one is killed, which may rebuild its state. Then the kills go on, until a state is lost. */
const MAX_ROUNDS: number = 4 * MIN_ROUNDS;

/** Each writer waits this many milliseconds after a write, so that members restart sooner. Before a kill, writers do not wait. */
const REST_MS = 150;

/** Number of log entries between two flushes of the state. So small that many kills hit a flush. */
const FLUSH_ENTRIES = 10;

/** Number of writers of a client. Their puts can share one log entry. */
const WRITERS = 12;

/**
 * `SEED=... npx vitest run test/system/process` repeats the writes and the order of the kills, but not the timing of the
 * processes. With `MINUTES=...`, the kills go on for so long.
 */
const longMs = 60_000 * Number(process.env["MINUTES"] ?? 0);

let folder: string;
let started: LocalCluster | undefined;

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), "quorate-kill-"));
});

afterEach(async () => {
  await started?.stop();
  await rm(folder, { recursive: true, force: true });
}, 60_000);

async function leaderOf(cluster: LocalCluster): Promise<string> {
  return (await leaderAfter(cluster, 0, LONG_TIMEOUT_MS)).id;
}

/** Deletes the data of the key-value store of a member, but not its log. */
async function deleteState(id: string): Promise<void> {
  for (const attempt of await readdir(folder))
    await rm(join(folder, attempt, id, "state"), { recursive: true, force: true });
}

/**
 * Waits until a member that has just started no longer has the snapshot that it receives, from which it could rebuild its state. Its
 * snapshot changes when it has received it, and at each flush. The first flush deletes the received one in the background.
 */
async function untilFlushed(cluster: LocalCluster, id: string): Promise<void> {
  const client = connect([cluster.addresses.get(id) ?? ""], LONG_TIMEOUT_MS);
  const snapshotIndex = async (): Promise<number> => (await client.status()).snapshotIndex;
  for (let changes = 0; changes < 4; changes += 1)
    await expect.poll(snapshotIndex).toBeGreaterThan(await snapshotIndex());
  await client.close();
}

/**
 * Kills the members of one round. Returns their ids, so that the caller can restart them. `former` are the members of the round before.
 * `onKill` is called for each kill, and `pause` waits for a moment.
 */
async function killMembers(
  cluster: LocalCluster,
  victim: (typeof VICTIMS)[number],
  former: readonly string[],
  onKill: () => void,
  pause: () => Promise<void>,
): Promise<readonly string[]> {
  const kill = async (id: string): Promise<void> => {
    await cluster.member(id).kill();
    expect(await cluster.member(id).exited).toMatchObject({ reason: "SIGKILL" });
    onKill();
  };
  const leading = await leaderOf(cluster);
  const followers = MEMBER_IDS.filter((id) => id !== leading);
  const again = victim === "restoring" ? followers.filter((id) => former.includes(id)) : [];
  const killed =
    victim === "all"
      ? MEMBER_IDS
      : victim === "leader"
        ? [leading]
        : [...again, ...followers].slice(0, 1);
  await Promise.all(killed.map(kill));
  if (victim !== "catching-up" && victim !== "restoring") return killed;
  if (victim === "restoring") await Promise.all(killed.map(deleteState));
  await Promise.all(killed.map((id) => cluster.launch(id)));
  await pause();
  await Promise.all(killed.map(kill));
  return killed;
}

/** Starts a cluster whose logs are so short that a member that was down needs the state of another one. */
async function start(): Promise<LocalCluster> {
  const options = [...QUICK, "--snapshot-entries", `${FLUSH_ENTRIES}`];
  started = await runningCluster(folder, options);
  return started;
}

const timeout = 360_000 + 2 * longMs;

test(
  `SIGKILL under load neither loses nor repeats a write (seed ${seed})`,
  { timeout },
  async () => {
    const running = await start();
    const load = new Workload({
      endpoints: running.endpoints,
      writersPerClient: WRITERS,
      seed,
      // One client retries for longer than each outage lasts, so its writes are sent again and must not be applied
      // twice. The other one gives up earlier, so some of its writes have an unknown outcome.
      deadlinesMs: [LONG_TIMEOUT_MS, 700],
      restMs: REST_MS,
    });
    const { ledger } = load;
    const progress = async (least = 25, range = 100): Promise<void> => {
      const more = least + ((seed + ledger.count("acknowledged")) % range);
      await load.untilAcknowledged(ledger.count("acknowledged") + more, LONG_TIMEOUT_MS);
    };
    /** Makes all writers write without a rest, so that the next kill interrupts many writes. */
    const speedUp = async (least: number): Promise<void> => {
      load.restMs = 0;
      await progress(least, 50);
    };
    const end = systemClock.now() + longMs;
    let kills = 0;
    const onKill = (): void => {
      kills += 1;
      load.restMs = REST_MS;
    };
    let lostStates = 0;
    running.on("log", (_, line) => {
      if (line.includes("the state of this member is lost")) lostStates += 1;
    });

    const isOver = (round: number): boolean =>
      round >= MIN_ROUNDS && systemClock.now() >= end && (lostStates > 0 || round >= MAX_ROUNDS);
    let killed: readonly string[] = [];
    load.start();
    try {
      for (let round = 0; !isOver(round); round += 1) {
        await progress();
        const victim = VICTIMS[round % VICTIMS.length] ?? "leader";
        if (victim === "restoring") for (const id of killed) await untilFlushed(running, id);
        await speedUp(100);
        killed = await killMembers(running, victim, killed, onKill, () => speedUp(0));
        // After a flush, the leader no longer has the commands that a follower has missed.
        if (victim === "catching-up") await progress(2 * FLUSH_ENTRIES * WRITERS);
        else if (victim !== "all") await progress();
        await Promise.all(killed.map((id) => running.launch(id)));
      }
      await progress();
    } finally {
      await load.stop();
    }

    expect(kills).toBeGreaterThanOrEqual(10);
    expect(lostStates).toBeGreaterThanOrEqual(1);
    for (const [id, endpoint] of running.addresses) {
      const state = await load.stateAt(endpoint, LONG_TIMEOUT_MS);
      expect({ id, problems: ledger.problemsOf(state) }).toEqual({ id, problems: [] });
    }
    if (longMs > 0)
      process.stdout.write(
        `seed ${seed}: ${kills} kills, ${lostStates} lost states, ${ledger.count("acknowledged")} acknowledged, ` +
          `${ledger.count("unknown")} unknown, ${ledger.count("rejected")} rejected\n`,
      );
  },
);
