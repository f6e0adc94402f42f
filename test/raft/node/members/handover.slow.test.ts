/** A leader chooses the next leader, and calls end after their point of no return. */

import { expect, test } from "vitest";
import { Cluster } from "../../../support/cluster.ts";
import { Ledgers } from "../support/ledger.ts";
import { failureOf } from "../support/outcome.ts";

/** Starts a cluster in which n1 leads and `wrong` is in quarantine. */
async function withQuarantine(wrong: string): Promise<Cluster> {
  const ledgers = await Ledgers.start();
  const { cluster } = ledgers;
  await cluster.clock.settle((await cluster.leader()).transferLeadership("n1"));
  await ledgers.fork({ [wrong]: 5 });
  await ledgers.verify();
  return cluster;
}

test.each([
  ["stop", "n2", "n3"],
  ["stop", "n3", "n2"],
  ["transferLeadership", "n2", "n3"],
  ["transferLeadership", "n3", "n2"],
] as const)("%s passes over %s, which is in quarantine", async (method, wrong, right) => {
  const cluster = await withQuarantine(wrong);
  const term = cluster.node("n1").status().currentTerm;

  await cluster.clock.settle(cluster.node("n1")[method]());
  await cluster.clock.advance(10);

  expect(cluster.node(right).status()).toMatchObject({ role: "leader", currentTerm: term + 1 });
});

test.each([
  ["n2", "n3"],
  ["n3", "n2"],
])("a leader passes over %s as soon as a check has found it to differ", async (wrong, right) => {
  const ledgers = await Ledgers.start();
  const { cluster } = ledgers;
  await cluster.clock.settle((await cluster.leader()).transferLeadership("n1"));
  await ledgers.fork({ [wrong]: 5 });
  const leader = cluster.node("n1");

  await cluster.clock.settle(leader.verify().then(() => leader.transferLeadership()));

  expect(leader.status().leader).toBe(right);
});

test("a member in quarantine is refused as the target, and accepted right after its repair", async () => {
  const cluster = await withQuarantine("n2");
  const [{ clock }, leader] = [cluster, cluster.node("n1")];
  const refused = { code: "RAFT_TRANSFER_FAILED", outcome: "rejected" };
  expect(await clock.settle(failureOf(leader.transferLeadership("n2")))).toMatchObject(refused);

  await clock.settle(
    cluster
      .node("n2")
      .repair()
      .then(() => leader.transferLeadership("n2")),
  );

  expect(cluster.node("n2").isLeader).toBe(true);
});

test("a leader keeps its office if one voter is in quarantine and the other one is down", async () => {
  const cluster = await withQuarantine("n2");
  cluster.crash("n3");
  await cluster.clock.advance(1000);

  const error = await cluster.clock.settle(failureOf(cluster.node("n1").transferLeadership()));

  expect([error.outcome, cluster.node("n1").isLeader]).toEqual(["rejected", true]);
});

test("a removed leader steps down even if the only voter left is in quarantine", async () => {
  const cluster = await withQuarantine("n2");

  await cluster.clock.settle(cluster.node("n1").changeMembers({ remove: ["n1", "n3"] }));
  await cluster.clock.advance(100);

  expect(cluster.node("n2").isLeader).toBe(true);
});

test.each(["transferLeadership", "verify"] as const)(
  "%s has an unknown outcome if it is aborted after it has begun",
  async (method) => {
    const cluster = await Cluster.start({ policy: () => [5] });
    const leader = await cluster.leader();
    const aborter = new AbortController();
    const { signal } = aborter;
    const call = () =>
      failureOf(
        method === "verify"
          ? leader.verify({ signal })
          : leader.transferLeadership(undefined, { signal }),
      );
    const begun = call();
    await cluster.clock.advance(1);

    aborter.abort();

    expect(await begun).toMatchObject({ code: "RAFT_ABORTED", outcome: "unknown" });
    expect(await call()).toMatchObject({ outcome: "rejected" });
  },
);
