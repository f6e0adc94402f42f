/** Tests of a client whose cluster gets other members, and of the calls with which it changes them. */

import { describe, expect, test } from "vitest";
import { RaftError, rejection } from "../../../../src/raft/errors.ts";
import { failure, outcome, setUp, setUpBehindForwarding } from "../../support/client.ts";
import type { FakeCluster } from "../../support/fake-cluster.ts";

/** Replaces one host by another. The old one is gone afterwards. */
function replace(cluster: FakeCluster, old: string, next: string): void {
  cluster.setMembers(...cluster.members.filter((member) => member !== old), next);
  if (cluster.leader === old) cluster.leader = next;
}

function stop(cluster: FakeCluster, node: string): void {
  cluster.down.add(node);
  cluster.cut(node);
}

describe("members that change", () => {
  test("rule 94: a client keeps working when all hosts are replaced one by one", async () => {
    const { clock, cluster, client } = setUp();
    for (const [old, next] of [
      ["n1", "n4"],
      ["n2", "n5"],
      ["n3", "n6"],
      ["n4", "n7"],
    ] as const) {
      await outcome(clock, client.increment("n"));
      replace(cluster, old, next);
      await clock.settle();
      stop(cluster, old);
    }
    cluster.hints = false;

    expect((await outcome(clock, client.get("n"), 1000)).value).toBe(4);
  });

  test("rule 94: a client that makes no calls learns the new members while it is connected", async () => {
    const { clock, cluster, client } = setUp();
    await outcome(clock, client.put("k", "v"));

    for (const [old, next] of [
      ["n2", "n4"],
      ["n3", "n5"],
      ["n1", "n6"],
    ] as const)
      replace(cluster, old, next);
    await clock.settle();
    for (const node of ["n1", "n2", "n3"]) stop(cluster, node);

    expect((await outcome(clock, client.get("k"), 2000)).value).toBe("v");
  });

  test("a member that was cut off from the others for long does not make a client forget the new members", async () => {
    const { clock, cluster, client } = setUp({ endpoints: ["n1:1"] });
    await outcome(clock, client.put("k", "v"));
    cluster.setMembers("n4", "n5", "n6");
    await clock.settle();
    cluster.leader = "n4";
    cluster.hints = false;
    cluster.outdated.set("n1", ["n1", "n2", "n3"]);
    for (const node of ["n2", "n3", "n4", "n5", "n6"]) stop(cluster, node);
    cluster.cut("n1");

    const read = client.get("k");
    await clock.advance(2000);
    cluster.down.delete("n4");

    expect(cluster.dialled).toContain("n2");
    expect((await outcome(clock, read, 3000)).value).toBe("v");
  });

  test("former members that still answer do not keep a client from its other endpoints", async () => {
    const endpoints = ["n1:1", "n2:1", "n3:1", "n4:1"];
    const { clock, cluster, client } = setUp({ endpoints });
    cluster.setMembers("n1", "n2");
    await outcome(clock, client.put("k", "v"));
    cluster.leader = "n4";
    cluster.hints = false;
    for (const node of ["n1", "n2"]) cluster.outdated.set(node, ["n1", "n2"]);

    expect((await outcome(clock, client.get("k"), 5000)).value).toBe("v");
  });

  test("a client follows its only endpoint soon, although it has seen many members that are gone", async () => {
    const { clock, cluster, client } = setUp({ endpoints: ["name:1"], timeoutMs: 300_000 });
    await outcome(clock, client.put("k", "v"));
    for (let n = 4; n < 40; n += 1) {
      replace(cluster, cluster.members[0] ?? "", `n${n}`);
      await outcome(clock, client.get("k"));
    }
    // All addresses change, and the name server lists the old ones for a while.
    for (const node of ["name", ...Array.from({ length: 40 }, (_, n) => `n${n}`)]) {
      cluster.deaf.add(node);
      cluster.cut(node);
    }
    cluster.setMembers("m1", "m2", "m3");
    cluster.leader = "m1";
    const read = client.get("k");
    await clock.advance(20_000);

    cluster.deaf.delete("name");

    expect((await outcome(clock, read, 8_000)).value).toBe("v");
  });

  test("endpoints that no longer answer do not slow down a client that reaches the members", async () => {
    const { clock, cluster, client } = setUp();
    await outcome(clock, client.put("k", "v"));
    cluster.setMembers("n4", "n5", "n6");
    await clock.settle();
    for (const node of ["n1", "n2", "n3"]) cluster.deaf.add(node);
    cluster.leader = "n4";
    cluster.hints = false;
    cluster.cut("n1");
    cluster.dialled.length = 0;

    await outcome(clock, client.get("k"), 500);

    expect(cluster.dialled).not.toContain("n1");
  });

  test("a client that cannot reach the members' own addresses keeps using its endpoints", async () => {
    const { clock, cluster, client } = setUpBehindForwarding();
    cluster.hints = false;
    await outcome(clock, client.put("k", "v"));
    cluster.dialled.length = 0;
    for (const leader of ["n2", "n3", "n1"]) {
      cluster.leader = leader;
      await outcome(clock, client.get("k"), 1000);
    }
    expect(cluster.dialled.filter((node) => node.startsWith("inner"))).toEqual([]);
  });

  test("a client with one endpoint asks no other member for its status", async () => {
    const { clock, cluster, client } = setUp({ endpoints: ["n2:1"] });
    expect(await outcome(clock, client.status())).toMatchObject({ id: "n2" });
    stop(cluster, "n2");
    const error = await failure(clock, client.status({ timeoutMs: 1000 }));
    expect(error.code).toBe("RAFT_TIMEOUT");
    expect(new Set(cluster.dialled)).toEqual(new Set(["n2"]));
  });
});

describe("another cluster", () => {
  test("a client refuses a member that has started a cluster of its own, and uses the others", async () => {
    const { clock, cluster, client } = setUp({ endpoints: ["n1:1"] });
    await outcome(clock, client.put("k", "v"));
    cluster.strays.add("n1");
    cluster.leader = "n2";
    cluster.cut("n1");
    cluster.frames.length = 0;

    expect((await outcome(clock, client.get("k"), 1000)).value).toBe("v");
    expect(cluster.frames.filter(({ node }) => node === "n1")).toEqual([]);
  });

  test("a call fails with both cluster uids while only the other cluster answers", async () => {
    const { clock, cluster, client } = setUp({ endpoints: ["n1:1"] });
    await outcome(clock, client.put("k", "v"));
    cluster.strays.add("n1");
    stop(cluster, "n2");
    stop(cluster, "n3");
    cluster.cut("n1");

    const error = await failure(clock, client.put("k", "w", { timeoutMs: 2000 }));

    expect(error).toMatchObject({ code: "RAFT_TIMEOUT", outcome: "rejected" });
    expect(error.message).toContain("n1:1 belongs to another cluster (stray n1) than the one");
    expect(error.message).toContain("(first, with members at n1:1, n2:1, n3:1)");
  });

  test("a client that first meets another cluster without a leader uses the one that answers", async () => {
    const { clock, cluster, client } = setUp({ endpoints: ["n1:1", "n2:1"], random: () => 0 });
    cluster.strays.add("n1");
    cluster.outdated.set("n2", ["n2", "n3"]);
    cluster.leader = "n2";

    expect((await outcome(clock, client.put("k", "v"), 3000)).status).toBe("ok");
    expect(cluster.dialled[0]).toBe("n1");
  });

  test("a call rejects at once if all members belong to other clusters", async () => {
    const { clock, cluster, client } = setUp();
    await outcome(clock, client.put("k", "v"));
    for (const node of cluster.members) {
      cluster.strays.add(node);
      cluster.cut(node);
    }
    const error = await failure(clock, client.get("k"), 1000);
    expect(error).toMatchObject({ code: "RAFT_WRONG_CLUSTER" });
    expect(error.message).toContain("if this is intended, create a new client");
  });

  test("a client uses the new cluster if all members have lost their data", async () => {
    const { clock, cluster, client } = setUp();
    await outcome(clock, client.put("k", "v"));
    cluster.replace();
    expect((await outcome(clock, client.get("k"), 500)).value).toBeUndefined();
  });
});

describe("changing the members", () => {
  const add = [{ id: "n4", address: "n4:1", learner: true }];

  test("changeMembers, cancelMemberChange and transferLeadership find the leader", async () => {
    const { clock, cluster, client } = setUp();
    cluster.leader = "n2";

    const changed = await outcome(clock, client.changeMembers({ add, remove: ["n3"] }));
    expect(changed.index).toBe(1);
    expect(changed.members.map(({ id }) => id)).toEqual(["n1", "n2", "n4"]);
    expect((await outcome(clock, client.cancelMemberChange())).index).toBe(2);
    await outcome(clock, client.transferLeadership("n1"));
    expect(cluster.leader).toBe("n1");
    await outcome(clock, client.transferLeadership());
    expect(cluster.leader).toBe("n2");

    expect(cluster.changes).toEqual([
      { add, remove: ["n3"] },
      "cancel",
      { transfer: "n1" },
      { transfer: undefined },
    ]);
  });

  test("a change is repeated if the connection is lost or the leadership ends", async () => {
    const { clock, cluster, client } = setUp();
    const repeated = true;
    cluster.changeScript.push(
      () => {
        cluster.cut("n1");
        return new Promise(() => undefined);
      },
      () => {
        cluster.leader = "n3";
        const error = new RaftError("RAFT_LEADERSHIP_LOST", "over", { outcome: "unknown" });
        return Promise.reject(error);
      },
    );
    await outcome(clock, client.changeMembers({ add }));
    // A repeated change does not undo a cancellation.
    expect(cluster.changes).toEqual([{ add }, { add, repeated }, { add, repeated }]);
  });

  test("a long change is started once, and does not disturb other calls", async () => {
    const { clock, cluster, client } = setUp();
    let end: (() => void) | undefined;
    cluster.changeScript.push(() => new Promise((resolve) => (end = resolve)));
    const change = client.changeMembers({ add }, { timeoutMs: 60_000 });
    await clock.advance(10_000);
    expect((await outcome(clock, client.put("k", "v"), 50)).status).toBe("ok");
    end?.();
    expect((await outcome(clock, change)).members).toHaveLength(4);
    expect(cluster.changes).toHaveLength(1);
    expect(cluster.dialled).toEqual(["n1"]);
  });

  test("the timeout error of a change says that it goes on, and what it waits for", async () => {
    const { clock, cluster, client } = setUp();
    cluster.waitingFor = "n4 must first receive the log";
    cluster.leader = "n2";
    cluster.hints = false;
    cluster.changeScript.push(() => new Promise(() => undefined));
    const error = await failure(clock, client.changeMembers({ add }, { timeoutMs: 3000 }));
    expect(error).toMatchObject({ code: "RAFT_TIMEOUT", outcome: "unknown" });
    expect(error.message).toBe(
      "the change goes on, but has not ended within 3000 ms: n4 must first receive the log",
    );
    // The first node that the client has asked did not lead. That does not explain why the change takes so long.
    expect(error.cause).toBeUndefined();
  });

  test("a change without a leader is rejected at its deadline", async () => {
    const { clock, cluster, client } = setUp();
    cluster.leader = undefined;
    const error = await failure(clock, client.changeMembers({ add }, { timeoutMs: 1000 }));
    expect(error).toMatchObject({ code: "RAFT_TIMEOUT", outcome: "rejected" });
  });

  test.each([
    "RAFT_PROPOSAL_DROPPED",
    "RAFT_CHANGE_PENDING",
    "RAFT_CHANGE_UNSAFE",
    "RAFT_INVALID_OPTION",
    "RAFT_WRONG_NODE",
    "RAFT_WRONG_CLUSTER",
    "RAFT_TRANSFER_FAILED",
  ] as const)("a change that ends with %s is not repeated", async (code) => {
    const { clock, cluster, client } = setUp();
    cluster.changeScript.push(() => Promise.reject(rejection(code, "no")));
    expect(await failure(clock, client.changeMembers({ add }))).toMatchObject({ code });
    expect(cluster.changes).toHaveLength(1);
  });
});
