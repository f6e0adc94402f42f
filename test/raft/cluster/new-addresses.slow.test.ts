/** Only an address that works enters the log (rule 93). */

import { expect, test } from "vitest";
import { membersOf } from "../../../src/core/membership.ts";
import { configurationOf } from "../../../src/core/state.ts";
import { start } from "../../store/embed/members.ts";
import { Cluster } from "../../support/cluster.ts";
import { freePorts, temporaryFolder } from "../../tools/cli/support.ts";

/** Restarts n3, which listens at `listen` and claims `address`. Then lets `leader` change the members, and returns n3's address in the log. */
async function loggedAfter(leader: string, address: string, listen: string): Promise<unknown> {
  const cluster = await Cluster.start();
  await cluster.agreement();
  await cluster.shutDown("n3");
  const members = cluster.ids.map((id) => ({ id, address: id === "n3" ? address : `${id}:1` }));
  await cluster.boot("n3", undefined, { members, transport: cluster.network.transport(listen) });
  await cluster.clock.settle(cluster.node("n3").ready());
  const former = await cluster.leader();
  if (former.id !== leader) await cluster.clock.settle(former.transferLeadership(leader));
  const node = cluster.node(leader);
  await cluster.clock.settle(node.ready());

  await cluster.clock.settle(node.changeMembers({ remove: ["n2"] }));

  const logged = membersOf(configurationOf(node.state)).find(({ id }) => id.startsWith("n3/"));
  await cluster.stop();
  return logged?.address;
}

test.each(["n1", "n3"])(
  "rule 93: the leader %s keeps an address if the new one is wrong",
  async (leader) => {
    expect(await loggedAfter(leader, "typo:1", "n3:1")).toBe("n3:1");
  },
);

test.each(["n1", "n3"])("rule 93: the leader %s takes a new address that works", async (leader) => {
  expect(await loggedAfter(leader, "n3:2", "n3:2")).toBe("n3:2");
});

test("rule 93: a loopback address replaces no other one while members are on other hosts", async () => {
  expect(await loggedAfter("n3", "localhost:1", "localhost:1")).toBe("n3:1");
});

test.each(["0.0.0.0:7000", "[::]:7000", "0:7000", "[::ffff:0.0.0.0]:7000"])(
  "%s is refused as the address of a member, with a hint at listen",
  async (address) => {
    const refusal = {
      code: "RAFT_INVALID_OPTION",
      message: expect.stringContaining("option listen"),
    };
    const cluster = await Cluster.start();
    const leader = await cluster.leader();

    const adding = leader.changeMembers({ add: [{ id: "n4", address }] });

    await expect(adding).rejects.toMatchObject(refusal);
    await cluster.stop();
  },
);

test("embed refuses a wildcard as its address, and starts with it as listen", async () => {
  const [data, port] = [await temporaryFolder(), await freePorts()];
  const options = { id: "n1", data, secret: "a-secret-with-at-least-32-characters" };
  const refusal = {
    code: "RAFT_INVALID_OPTION",
    message: expect.stringContaining("option listen"),
  };
  const [all, own] = [`0.0.0.0:${port}`, `127.0.0.1:${port}`];

  await expect(start({ ...options, peers: `n1=${all}` })).rejects.toMatchObject(refusal);
  await expect(start({ ...options, peers: `n1=${own}`, address: all })).rejects.toMatchObject(
    refusal,
  );

  const db = await start({ ...options, peers: `n1=${own}`, listen: all });
  expect(await db.put("key", 1)).toMatchObject({ status: "ok" });
});
