/** A new member that never catches up must not block later changes of the members. */

import { expect, onTestFinished, test } from "vitest";
import { Cluster } from "../../../support/cluster.ts";
import { Journal } from "../../../support/journal.ts";
import { change, join, membersNamed, namesIn } from "../support/members.ts";
import { bytes, failureOf, Wire } from "../support/outcome.ts";

/** A little more than 20 election timeouts. */
const LONG_MS = 12_000;

/** Begins a change that adds n4, which responds but gets no entries. n5 waits to be added. */
async function withStuckChange(removesFollower = false) {
  const wire = new Wire();
  wire.fate = (message, _from, to) => (to === "n4" && message.type === "AppendEntries" ? [] : [0]);
  const cluster = await Cluster.start({ policy: wire.policy });
  onTestFinished(() => cluster.stop());
  const leader = await cluster.leader();
  await join(cluster, "n4", "n5");
  const remove = cluster.ids.filter((id) => removesFollower && id !== leader.id).slice(0, 1);
  const stuck = failureOf(leader.changeMembers({ add: membersNamed("n4"), remove }));
  await cluster.clock.advance(200);
  return { cluster, wire, stuck };
}

test.each(["has died", "stores nothing"])(
  "rule 113: the next change cancels the addition of a member that %s, but not at once",
  async (fault) => {
    const { cluster, stuck } = await withStuckChange();
    if (fault === "has died") cluster.crash("n4");
    const next = { add: membersNamed("n5") };

    await cluster.clock.advance(LONG_MS / 2);
    await expect(change(cluster, next)).rejects.toMatchObject({ code: "RAFT_CHANGE_PENDING" });
    await cluster.clock.advance(LONG_MS / 2);

    expect(await change(cluster, next)).toEqual(["n1", "n2", "n3", "n5"]);
    expect(await stuck).toMatchObject({ code: "RAFT_REPLACED" });
    expect(cluster.log.join()).toContain("cancels a change of the members (add n4)");
  },
);

test("rule 113: a new member that has died can come back with an empty disk", async () => {
  const { cluster, wire } = await withStuckChange();
  cluster.crash("n4");
  wire.fate = () => [0];
  await join(cluster, "n4");

  await cluster.clock.advance(LONG_MS);

  expect(await change(cluster, { add: membersNamed("n4") })).toEqual(["n1", "n2", "n3", "n4"]);
});

test("rule 113: a change that also removes a member is only cancelled on request", async () => {
  const { cluster } = await withStuckChange(true);
  cluster.crash("n4");

  await cluster.clock.advance(LONG_MS);

  await expect(change(cluster, { add: membersNamed("n5") })).rejects.toMatchObject({
    code: "RAFT_CHANGE_PENDING",
  });
});

test.each([
  ["n9", "RAFT_INVALID_OPTION"],
  ["n4", "RAFT_CHANGE_PENDING"],
])("rule 113: a request to remove %s rejects with %s, and cancels nothing", async (name, code) => {
  const { cluster } = await withStuckChange();
  cluster.crash("n4");

  await cluster.clock.advance(LONG_MS);

  await expect(change(cluster, { remove: [name] })).rejects.toMatchObject({ code });
  expect(namesIn(await cluster.leader())).toContain("n4");
});

test.each([
  ["no voter", (leader: string, [a = "", b = ""]: string[]) => [leader, a, b]],
  ["too few voters that respond", (_: string, [, b = ""]: string[]) => [b]],
])("rule 113: a request that would leave %s cancels nothing", async (_, removed) => {
  const { cluster } = await withStuckChange();
  const leader = await cluster.leader();
  const followers = ["n1", "n2", "n3"].filter((id) => id !== leader.id);
  for (const id of ["n4", followers[0] ?? ""]) cluster.crash(id);

  await cluster.clock.advance(LONG_MS);

  const refused = change(cluster, { remove: removed(leader.id, followers) });
  await expect(refused).rejects.toMatchObject({ code: "RAFT_CHANGE_UNSAFE" });
  expect(namesIn(leader)).toContain("n4");
});

test("rule 113: a new member keeps its place while it receives a snapshot slowly", async () => {
  const cluster = await Cluster.start({
    policy: (message) => [message.type === "SnapshotChunk" ? 400 : 0],
    node: { snapshot: { everyEntries: 10, keepEntries: 2 } },
    machine: () => new Journal({ ballastBytes: 5_000_000 }),
  });
  onTestFinished(() => cluster.stop());
  const leader = await cluster.leader();
  for (let n = 0; n < 12; n += 1) await cluster.clock.settle(leader.propose(bytes("x")));
  await cluster.clock.until(() => leader.status().firstIndex > 2);
  await join(cluster, "n4", "n5");
  const slow = leader.changeMembers({ add: membersNamed("n4") });

  await cluster.clock.advance(LONG_MS);

  await expect(change(cluster, { add: membersNamed("n5") })).rejects.toMatchObject({
    code: "RAFT_CHANGE_PENDING",
  });
  expect((await cluster.clock.settle(slow)).members).toHaveLength(4);
});
