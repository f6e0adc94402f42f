/** Releases of a definition: versions, their rollbacks, and the names of their commands. */

import { expect, test } from "vitest";
import { z } from "zod";
import { Notifier } from "../../../src/raft/index.ts";
import { pause } from "../../../src/raft/util/scope.ts";
import { membersOf } from "./members.ts";

const v1 = {
  name: "till",
  initial: { euros: 0 },
  commands: {
    sell: (state: { euros: number }, euros: number) => (state.euros += euros),
    reset: (state: { euros: number }) => (state.euros = 0),
  },
};
const v2 = {
  name: "till",
  version: 2,
  previous: v1,
  initial: { cents: 0 },
  upgrade: ({ euros }: { euros: number }) => ({ cents: 100 * euros }),
  commands: {
    sell: (state: { cents: number }, euros: number) => (state.cents += 100 * euros) / 100,
    sellCents: (state: { cents: number }, cents: number) => (state.cents += cents),
  },
};
const onlyV2 = { ...v2, previous: undefined, upgrade: undefined };
const OTHER = { code: "RAFT_VERSION_MISMATCH", outcome: "rejected" };

test("a version becomes active with the last member, and can be rolled back until then", async () => {
  const { at, settle, propose, read, deploy, waitingFor, lead } = await membersOf(v1, v1, v1);
  await deploy(v2, 1, 2);
  await lead(1);
  const switched = at(1).waitForVersion(2);

  expect([await propose(1, "sell", 2), await settle(at(2).version())]).toEqual([2, 1]);
  for (const n of [1, 2, 3]) await expect(propose(n, "sellCents", 50)).rejects.toMatchObject(OTHER);
  for (const n of [1, 2, 3]) expect(waitingFor(n)).toMatch(/version 2 waits for n3 \(older/);
  await deploy(v1, 2);
  expect(await read(2)).toEqual({ euros: 2 });
  await deploy(v2, 2, 3);

  expect(await propose(3, "sellCents", 5)).toBe(205);
  await settle(switched);
  await expect(propose(1, "reset")).rejects.toMatchObject(OTHER);
  expect([await read(2), waitingFor(2)]).toEqual([{ cents: 205 }, undefined]);
});

test("the switch repeats the queries that wait, because it replaces the state and the query", async () => {
  const notifier = new Notifier();
  const before = { ...v1, query: () => notifier.wait("cents") };
  const after = { ...v2, previous: before, query: ({ cents }: { cents: number }) => cents };
  const { at, settle, propose, deploy } = await membersOf(before, before, before);
  await propose(1, "sell", 2);
  await deploy(after, 1, 2);
  const reads = [1, 2].map((n) => at(n).read(undefined, { timeoutMs: 60_000 }));

  await deploy(after, 3);

  expect(await settle(Promise.all(reads))).toEqual([200, 200]);
});

test("a dead member delays the switch until it is removed, and a new one needs no old code", async () => {
  const { at, settle, propose, read, deploy, waitingFor, lead, start, clock } = await membersOf(
    v1,
    v1,
    v1,
  );
  await propose(1, "sell", 2);
  await deploy(v2, 1, 2);
  await lead(1);
  await at(3).kill();
  await clock.advance(2000);
  expect(waitingFor(1)).toContain(
    "n3 (no response: wait if it is restarting, or start it, and remove it only if it is lost)",
  );

  await settle(at(1).node.changeMembers({ remove: ["n3"] }));
  await settle(at(2).waitForVersion(2));
  await start(4, onlyV2);
  await settle(at(1).node.changeMembers({ add: [{ id: "n4", address: "n4:1" }] }));

  expect(await read(4)).toEqual({ cents: 200 });
});

test("maxVersion holds the switch back in a cluster of one", async () => {
  const { propose, deploy, waitingFor, clock, at, start } = await membersOf(v1);
  await deploy({ ...v2, maxVersion: 1 }, 1);
  await clock.advance(500);

  expect([await propose(1, "sell", 2), waitingFor(1)]).toEqual([
    2,
    expect.stringContaining("maxVersion"),
  ]);
  await deploy(v1, 1);
  await at(1).close();
  await start(1, v2);
  expect(await propose(1, "sellCents", 1)).toBe(201);
});

test("code without the active version stops with advice, which works", async () => {
  const { propose, deploy, read } = await membersOf(v1);
  await propose(1, "sell", 2);

  await expect(deploy(onlyV2, 1)).rejects.toThrow("version 1 as previous of version 2");
  await deploy(v2, 1);
  await expect(deploy(v1, 1)).rejects.toThrow("start code with version 2");
  await deploy(onlyV2, 1);

  expect(await read(1)).toEqual({ cents: 200 });
});

test("a jump runs all upgrades in order, and a new cluster runs none", async () => {
  const v3 = {
    ...v2,
    version: 3,
    previous: v2,
    upgrade: (state: { cents: number }) => void (state.cents += 1),
    initial: { cents: 0, tips: [] },
  };
  const [used, fresh] = [await membersOf(v1), await membersOf(v3)];
  await used.propose(1, "sell", 2);

  await used.deploy(v3, 1);

  expect([await used.read(1), await fresh.read(1)]).toEqual([{ cents: 201, tips: [] }, v3.initial]);
});

test.each<[string, ((state: Record<string, unknown>) => unknown) | undefined]>([
  ["adds cents and drops euros", undefined],
  [
    "drops euros, so upgrade must return",
    (state) => void Object.assign({}, { cents: state["euros"] }),
  ],
  ["JSON", (state) => (delete state["euros"], JSON.parse("{"))],
  ["the field cents is missing", (state) => (state["tags"] = {})],
  ["the same type as initial", (state) => (state["cents"] = 1)],
])(
  "an upgrade that fails with '%s' changes nothing, and can be corrected",
  async (text, upgrade) => {
    const { propose, deploy, read, waitingFor } = await membersOf(v1, v1, v1);
    await propose(1, "sell", 2);

    await deploy({ ...v2, upgrade }, 1, 2, 3);

    expect([await propose(2, "sell", 1), await read(3)]).toEqual([3, { euros: 3 }]);
    expect(waitingFor(3)).toContain(text);
    await deploy(v1, 1);
    await deploy(v2, 1, 2, 3);
    expect(await read(1)).toEqual({ cents: 300 });
  },
);

test("a field that an earlier release has removed holds the switch until upgrade deletes it", async () => {
  const { deploy, read, waitingFor } = await membersOf({ ...v1, initial: { euros: 0, old: 0 } });
  await deploy(v1, 1);
  const next = { ...v1, version: 2, previous: v1, initial: { euros: 0, tags: [] } };
  await deploy(next, 1);
  expect(waitingFor(1)).toContain("or delete old");

  await deploy(
    {
      ...next,
      upgrade: (state: { old?: number }) => {
        delete state.old;
      },
    },
    1,
  );

  expect(await read(1)).toEqual({ euros: 0, tags: [] });
});

test("each member warns about a dead one, also if the leader changes during the release", async () => {
  const { at, deploy, clock } = await membersOf(v1, v1, v1, v1, v1);
  await at(5).kill();
  await clock.advance(3000);

  await deploy(v2, 4, 3, 2, 1);
  await clock.advance(5000);

  for (const n of [1, 2, 3, 4]) expect(at(n).logger.text).toContain("waits for n5 (no response");
});

test("a restarted member does not warn that it does not respond itself", async () => {
  const { at, deploy, lead, clock } = await membersOf(v1, v1, v1);
  await deploy(v2, 1);
  await lead(1);
  await at(2).kill();
  await clock.advance(2000);

  await deploy(v2, 2);

  const warnings = [1, 2].map((n) => JSON.stringify(at(n).logger).includes("n2 (no response"));
  expect(warnings).toEqual([true, false]);
});

test("a name of both versions never fails because of the switch, and each call counts once", async () => {
  const { at, settle, read, deploy, clock } = await membersOf(v1, v1, v1);
  await deploy(v2, 1, 2);
  const end = new AbortController();
  const totals: unknown[] = [];
  const selling = [1, 2, 1, 2, 1, 2].map(async (n, position) => {
    for (; !end.signal.aborted; await pause(clock, 1 + position))
      totals.push(await at(n).propose("sell", 1));
  });
  await clock.advance(20);
  const before = totals.length;

  await deploy(v2, 3);
  await settle(at(1).waitForVersion(2));
  await clock.advance(20);
  end.abort();

  await settle(Promise.all(selling));
  expect(before).toBeGreaterThan(0);
  expect(new Set(totals)).toEqual(new Set(totals.map((_, position) => position + 1)));
  expect(await read(3)).toEqual({ cents: 100 * totals.length });
});

test("a call that was parsed before the switch runs after it if the new version has its name", async () => {
  const { at, settle, read, deploy, lead, network } = await membersOf(v1, v1, v1);
  await deploy(v2, 1, 2);
  await deploy({ ...v2, maxVersion: 1 }, 3);
  await lead(1);
  network.cut("n1", "n2");
  await deploy(v2, 3);
  await settle(at(1).waitForVersion(2));

  const calls = [at(2).propose("sell", 1), at(2).propose("sellCents", 5), at(2).propose("reset")];

  expect(await settle(Promise.allSettled(calls))).toMatchObject([
    { value: 1 },
    { value: 105 },
    { reason: OTHER },
  ]);
  expect(await read(1)).toEqual({ cents: 105 });
});

test("the stricter schema of a name applies from the switch on", async () => {
  const sell = { input: z.int(), run: v2.commands.sell };
  const strict = { ...v2, commands: { sell } };
  const { propose, deploy } = await membersOf({ ...strict, maxVersion: 1 });
  expect(await propose(1, "sell", 0.5)).toBe(0.5);

  await deploy(strict, 1);

  await expect(propose(1, "sell", 0.5)).rejects.toMatchObject({ code: "RAFT_INVALID_COMMAND" });
});

test("a version that never became active may change freely", async () => {
  const { propose, deploy, read } = await membersOf(v1, v1, v1);
  await propose(1, "sell", 2);
  await deploy({ ...v2, initial: { cents: 0, tips: [] }, commands: { tip: () => 0 } }, 1, 2);

  await deploy(v2, 1, 2, 3);

  expect([await propose(1, "sellCents", 1), await read(2)]).toEqual([201, { cents: 201 }]);
});

test("a switch that waits for a dead member is logged once by each other member, which then needs an operator", async () => {
  const { at, deploy, clock, start, settle } = await membersOf(v1, v1, v1);
  const needs = () => [1, 2].map((n) => at(n).node.status().needsOperator);
  await deploy(v2, 1, 2);
  await clock.advance(2000);
  expect(needs()).toEqual([false, false]);

  await at(3).kill();
  await clock.advance(5000);

  expect(needs()).toEqual([true, true]);
  for (const n of [1, 2])
    expect(at(n).logger.text.match(/version 2 waits for n3 \(no response/g)).toHaveLength(1);
  await settle((await start(3, v2)).waitForVersion(2));
  await clock.advance(200);
  expect(needs()).toEqual([false, false]);
});

test.each([
  [{ previous: undefined }, "upgrade needs previous"],
  [{ version: undefined }, "version must be 2"],
  [{ name: "other" }, "name must stay"],
  [{ version: 3, previous: v2 }, "a second time"],
])("a wrong chain of versions is refused, case %#", async (edit, text) => {
  await expect(membersOf({ ...v2, ...edit })).rejects.toThrow(text);
});

test("maxVersion also keeps the way back open for a new cluster", async () => {
  const { propose, deploy, read } = await membersOf({ ...v2, maxVersion: 1 });
  await propose(1, "sell", 2);

  await deploy(v1, 1);

  expect(await read(1)).toEqual({ euros: 2 });
});
