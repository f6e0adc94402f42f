/** Tests of two-phase commit with real members, whose cluster is replaced in each documented way. The participants are fakes. */

import { cpSync, rmSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { freeBasePort } from "../../../bench/ports.ts";
import { connect, embed } from "../../../src/index.ts";
import { createSecret, createToken } from "../../../src/raft/transport/tokens.ts";
import { LONG_TIMEOUT_MS, quorate, temporaryFolder } from "../../tools/cli/support.ts";
import { FakeParticipant, Gate, refuse } from "../../store/support/fake-participant.ts";
import { loggerFor, order } from "../../integrations/two-phase/shop.ts";
import { comeBack, Hosts } from "./hosts.ts";
import { listTwoPhase, twoPhase } from "../../../src/integrations/two-phase/index.ts";

const LONG_TIMEOUT = { timeout: LONG_TIMEOUT_MS, interval: 20 };

async function succeed(...args: readonly string[]): Promise<void> {
  expect(await quorate(...args)).toMatchObject({ code: 0 });
}

/** Each way saves the state in a path, and returns a function that turns it into the data of a new cluster. */
const WAYS: Record<string, (hosts: Hosts, path: string) => Promise<() => Promise<void>>> = {
  async restore(hosts, path) {
    const address = hosts.address("n1");
    await succeed("backup", path, "--endpoints", address);
    return () =>
      succeed(
        "bootstrap",
        "--backup",
        path,
        "--id",
        "n1",
        "--address",
        address,
        "--data",
        hosts.folder("n1"),
      );
  },
  async "a rescue from a copy"(hosts, path) {
    const folder = hosts.folder("n1");
    await hosts.member("n1").frozen(() => cpSync(folder, path, { recursive: true }));
    return async () => {
      await comeBack(hosts, "n1", "--data", path, "--copies");
    };
  },
};

test.each(Object.entries(WAYS))(
  "after %s, recovery finishes the decisions that are left, and only reports other changes",
  async (_, save) => {
    const hosts = await Hosts.cluster(["n1"], { killable: ["n1"] });
    const warnings: string[] = [];
    const logger = loggerFor(warnings);
    const client = connect({ endpoints: [hosts.address("n1")], timeoutMs: 100_000, logger });
    onTestFinished(() => client.close());
    const [a, b, gate] = [new FakeParticipant(), new FakeParticipant(), new Gate()];
    const orders = twoPhase(client, "orders", { a, b });
    b.before.commit = refuse;
    await orders.run(order);
    const undecided = orders.run((tx) => order(tx).then(gate.wait));
    await expect.poll(() => gate.isReached, LONG_TIMEOUT).toBe(true);
    const restore = await save(hosts, join(await temporaryFolder(), "saved"));
    const lost = await orders.run(order);
    await hosts.member("n1").kill();
    rmSync(hosts.folder("n1"), { recursive: true });
    await restore();
    await hosts.start("n1", "n1");
    await client.get("orders");

    gate.open();
    await expect(undecided).rejects.toMatchObject({
      code: "RAFT_OWNERSHIP_LOST",
      outcome: "rejected",
    });
    b.before = {};
    void orders.recover({ intervalMs: 20 });

    await expect.poll(() => listTwoPhase(client), LONG_TIMEOUT).toEqual([]);
    await expect.poll(() => warnings, LONG_TIMEOUT).toHaveLength(1);
    expect(warnings[0]).toMatch(`participant.commit("${lost.id}")`);
    expect([a.rows.length, b.rows.length, ...b.changes.keys()]).toEqual([2, 1, lost.id]);
    await orders.run(order);
  },
);

test("after a rescue, a decision that may never have been committed is only finished if no participant has aborted it", async () => {
  const hosts = await Hosts.cluster(["n1"], { killable: ["n1"] });
  const warnings: string[] = [];
  const endpoints = [hosts.address("n1")];
  await using client = connect({ endpoints, timeoutMs: 100_000, logger: loggerFor(warnings) });
  const [a, b] = [new FakeParticipant(), new FakeParticipant()];
  const orders = twoPhase(client, "orders", { a, b });
  a.before.commit = b.before.commit = refuse;
  await orders.run(order);
  const { id } = await orders.run(order);
  await hosts.member("n1").kill();
  // Other members would have done this if only n1 had stored the decision.
  await a.abort(id);
  await comeBack(hosts, "n1", "--data", hosts.folder("n1"), "--copies");
  await hosts.start("n1", "n1");
  await client.get("orders");
  [a.before, b.before] = [{}, {}];

  void orders.recover({ intervalMs: 20 });

  await expect.poll(() => listTwoPhase(client), LONG_TIMEOUT).toMatchObject([{ id }]);
  await expect
    .poll(() => warnings, LONG_TIMEOUT)
    .toEqual([expect.stringContaining(`abort("${id}")`)]);
  expect([a.rows, b.rows, ...b.changes.keys()]).toEqual([["row"], ["row"], id]);
  await b.abort(id);
  await expect.poll(() => listTwoPhase(client), LONG_TIMEOUT).toEqual([]);
});

test("after the loss of a majority, recovery only reports a change whose decision is lost", async () => {
  const hosts = await Hosts.cluster(["n1", "n2", "n3"]);
  const [a, b] = [new FakeParticipant(), new FakeParticipant()];
  await hosts.member("n3").until(({ lastApplied }) => lastApplied > 0);
  await hosts.member("n3").end();
  const endpoints = [hosts.address("n1"), hosts.address("n2")];
  await using old = connect({ endpoints, timeoutMs: LONG_TIMEOUT_MS });
  b.before.commit = refuse;
  const { id } = await twoPhase(old, "orders", { a, b }).run(order);
  await Promise.all(["n1", "n2"].map((name) => hosts.member(name).end()));
  await comeBack(hosts, "n3", "--data", hosts.folder("n3"), "--lost", "n1,n2");
  await hosts.start("n3", "n1", "n2", "n3");
  const warnings: string[] = [];
  const logger = loggerFor(warnings);
  await using client = connect({
    endpoints: [hosts.address("n3")],
    timeoutMs: LONG_TIMEOUT_MS,
    logger,
  });
  const manual = Object.assign(b, { manualCommands: (each: string) => `RESOLVE ${each}` });

  void twoPhase(client, "orders", { a, b: manual }).recover();

  await expect
    .poll(() => warnings, LONG_TIMEOUT)
    .toEqual([expect.stringContaining(`RESOLVE ${id}`)]);
  expect([...b.changes.keys()]).toEqual([id]);
});

test("an application with a token recovers the transaction of an embedded member", async () => {
  const [secret, address] = [createSecret(), `127.0.0.1:${await freeBasePort(1)}`];
  const data = await temporaryFolder();
  await using member = await embed({
    data,
    address,
    secret,
    timeoutMs: LONG_TIMEOUT_MS,
    logger: loggerFor([]),
  });
  const token = createToken(secret, "shop");
  await using shop = connect({ endpoints: [address], secret: token, timeoutMs: LONG_TIMEOUT_MS });
  const [a, b] = [new FakeParticipant(), new FakeParticipant()];
  b.before = { commit: refuse, abort: refuse };
  await twoPhase(member, "orders", { a, b }).run(order);
  const orders = twoPhase(shop, "orders", { a, b });
  await expect(orders.run((tx) => order(tx).then(refuse))).rejects.toThrow("connection refused");

  b.before = {};
  void orders.recover();

  await expect.poll(() => b.changes.size, LONG_TIMEOUT).toBe(0);
  expect([a.rows, b.rows]).toEqual([["row"], ["row"]]);
});
