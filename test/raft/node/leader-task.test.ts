/** Tests of the option `whileLeading`. */

import { expect, test } from "vitest";
import type { LeaderTask, LedCluster } from "../../../src/raft/interfaces/state-machine.ts";
import { Cluster } from "../../support/cluster.ts";
import { Journal } from "../../support/journal.ts";
import { change, join, joining } from "./support/members.ts";
import { bytes } from "./support/outcome.ts";

const HEARTBEAT_MS = 50;

/** A state machine of a build that supports the format versions up to this one. */
class VersionedJournal extends Journal {
  readonly formatVersion: number;

  constructor(formatVersion: number) {
    super();
    this.formatVersion = formatVersion;
  }
}

interface Call extends LedCluster {
  readonly id: string;
}

/** Records the calls of `whileLeading` on all members. `task` returns the commands of a member. */
function recording(task: (id: string) => ReturnType<LeaderTask> = () => undefined) {
  const calls: Call[] = [];
  const node = (id: string) => ({
    whileLeading: (cluster: LedCluster) => {
      calls.push({ id, ...cluster });
      return task(id);
    },
  });
  return { calls, node };
}

test("whileLeading is called on the leader once per heartbeat interval, and on no other member", async () => {
  const { calls, node } = recording();
  const cluster = await Cluster.start({ node });
  const first = await cluster.leader();
  await cluster.clock.advance(1000);
  expect(new Set(calls.map(({ id }) => id))).toEqual(new Set([first.id]));
  expect(calls.length).toBeGreaterThan(0.4 * (1000 / HEARTBEAT_MS));
  expect(calls.length).toBeLessThanOrEqual(1 + 1000 / HEARTBEAT_MS);

  await cluster.clock.settle(first.transferLeadership());
  const second = await cluster.leader(first);
  calls.length = 0;
  await cluster.clock.advance(1000);
  expect(new Set(calls.map(({ id }) => id))).toEqual(new Set([second.id]));

  await cluster.stop();
  calls.length = 0;
  await cluster.clock.advance(1000);
  expect(calls).toEqual([]);
});

test("all members apply the command that whileLeading returns, with the time of the call or a later one", async () => {
  let due = true;
  const { calls, node } = recording((id) => {
    if (!due) return undefined;
    due = false;
    return bytes(`by ${id}`);
  });
  const cluster = await Cluster.start({ node });
  const leader = await cluster.leader();
  await cluster.clock.advance(1000);
  expect((await cluster.agreement()).map((text) => text.replace(/^\d+:/, ""))).toEqual([
    `by ${leader.id}`,
  ]);
  const times = calls.map(({ time }) => time);
  expect(times).toEqual(times.toSorted((a, b) => a - b));
  expect((times.at(-1) ?? 0) - (times[0] ?? 0)).toBeGreaterThan(800);
});

test("whileLeading is not called again before its last command was applied", async () => {
  const { calls, node } = recording(() => bytes("x"));
  const cluster = await Cluster.start({
    node,
    machine: (_, clock) => new Journal({ clock, applyMs: 400 }),
  });
  await cluster.leader();
  await cluster.clock.advance(4000);
  expect(calls.length).toBeGreaterThan(5);
  expect(calls.length).toBeLessThanOrEqual(1 + 4000 / 400);
});

test("whileLeading is called again after its command has failed", async () => {
  const { calls, node } = recording(() => new Uint8Array(100));
  const cluster = await Cluster.start({
    node: (id) => ({ ...node(id), limits: { maxCommandBytes: 99 } }),
  });
  await cluster.leader();
  await cluster.clock.advance(1000);
  expect(calls.length).toBeGreaterThan(5);
  expect(await cluster.agreement()).toEqual([]);
});

test("a new leader calls whileLeading when its state machine has applied all earlier commands", async () => {
  const applied = new Map<string, number>();
  const cluster = await Cluster.start({
    machine: (_, clock) => new Journal({ clock, applyMs: 3000 }),
    node: (id) => ({
      whileLeading: () =>
        applied.has(id)
          ? undefined
          : void applied.set(id, cluster.server(id).machine.commands.length),
    }),
  });
  const first = await cluster.leader();
  first.submit(bytes("x"), { completed: () => undefined, failed: () => undefined }, 0);
  const { lastIndex } = first.status();
  const followers = cluster.followersOf(first);
  await cluster.clock.until(() => followers.every(({ state }) => state.commitIndex > lastIndex));
  cluster.crash(first.id);
  const second = await cluster.leader(first);
  await cluster.clock.until(() => applied.has(second.id));
  expect(applied.get(second.id)).toBe(1);
});

test.each<[string, () => unknown, string]>([
  [
    "throws an error",
    () => {
      throw new Error("oops");
    },
    "oops",
  ],
  ["returns a promise", () => Promise.resolve(bytes("x")), "not Promise"],
])(
  "a leader whose function whileLeading %s stops with RAFT_APPLY_FAILED",
  async (_, task, text) => {
    let isBroken = false;
    const whileLeading = (() => (isBroken ? task() : undefined)) as LeaderTask;
    const cluster = await Cluster.start({ node: { whileLeading } });
    const leader = await cluster.leader();
    isBroken = true;
    await cluster.clock.until(() => leader.failure !== undefined);
    expect(leader.failure).toMatchObject({ code: "RAFT_APPLY_FAILED" });
    expect(leader.failure?.message).toMatch(/^the function whileLeading has failed: /);
    expect(leader.failure?.message).toContain(text);
  },
);

test("whileLeading gets the lowest format version of all members as soon as each has introduced itself", async () => {
  const { calls, node } = recording();
  const versions = new Map([
    ["n1", 3],
    ["n2", 2],
    ["n3", 4],
    ["n4", 5],
  ]);
  const machine = (id: string): Journal => new VersionedJournal(versions.get(id) ?? 1);
  const cluster = await Cluster.start({ node, machine });
  await cluster.leader();
  const latest = async (): Promise<number | undefined> => {
    calls.length = 0;
    await cluster.clock.until(() => calls.length > 1);
    return calls.at(-1)?.formatVersion;
  };
  expect(await latest()).toBe(2);

  // The new processes of n1 and n2 know nothing about n3.
  for (const id of ["n3", "n2", "n1"]) await cluster.shutDown(id);
  versions.set("n2", 3);
  for (const id of ["n1", "n2"]) await cluster.boot(id);
  await cluster.leader();
  expect(await latest()).toBeUndefined();
  await cluster.boot("n3");
  await cluster.clock.advance(1000);
  expect(await latest()).toBe(3);

  // An added learner counts, too.
  await join(cluster, "n4");
  await change(cluster, { add: [{ id: "n4", address: "n4:1", learner: true }] });
  expect(await latest()).toBe(3);
  await cluster.shutDown("n4");
  versions.set("n4", 1);
  await cluster.boot("n4", undefined, joining("n4"));
  await cluster.clock.advance(1000);
  expect(await latest()).toBe(1);
});

test("the lowest format version includes a removed member as long as it can still receive commands", async () => {
  const { calls, node } = recording();
  const old = new Set<string>();
  const machine = (id: string): Journal => new VersionedJournal(old.has(id) ? 1 : 2);
  const cluster = await Cluster.start({ node, machine });
  const leader = await cluster.leader();
  const [follower] = cluster.followersOf(leader);
  if (follower === undefined) throw new Error("there is no follower");
  old.add(follower.id);
  await cluster.shutDown(follower.id);
  await cluster.boot(follower.id);
  await cluster.clock.settle(cluster.node(follower.id).ready());

  calls.length = 0;
  await change(cluster, { remove: [follower.id] });
  await cluster.clock.until(() => calls.length > 2);
  expect(new Set(calls.map(({ formatVersion }) => formatVersion))).toEqual(new Set([1]));
  await cluster.clock.advance(1000);
  expect(calls.at(-1)?.formatVersion).toBe(2);
});
