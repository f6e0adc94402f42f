/** Releases of a definition: versions, their rollbacks, and new fields. */

import { expect, test } from "vitest";
import { membersOf } from "./members.ts";

const v1 = {
  name: "till",
  initial: { euros: 0 },
  apply: (state: { euros: number }, add: number) => (state.euros += add),
};
const v2 = {
  name: "till",
  version: 2,
  previous: v1,
  initial: { cents: 0 },
  upgrade: ({ euros }: { euros: number }) => ({ cents: 100 * euros }),
  apply: (state: { cents: number }, add: number) => (state.cents += add),
};
const onlyV2 = { ...v2, previous: undefined, upgrade: undefined };
const OTHER = { code: "RAFT_OTHER_RELEASE", outcome: "rejected" };

test("a version comes into force with the last member, and can be rolled back until then @slow", async () => {
  const { at, settle, propose, read, deploy, waitingFor, lead } = await membersOf(v1, v1, v1);
  await deploy(v2, 1, 2);
  await lead(1);
  const switched = at(1).waitForVersion(2);

  expect([await propose(1, 2), await settle(at(2).version())]).toEqual([2, 1]);
  await expect(propose(1, 50, { version: 2 })).rejects.toMatchObject(OTHER);
  for (const n of [1, 2, 3]) expect(waitingFor(n)).toMatch(/version 2 waits for n3 \(older/);
  await deploy(v1, 2);
  expect(await read(2)).toEqual({ euros: 2 });
  await deploy(v2, 2, 3);

  expect(await propose(3, 5)).toBe(205);
  await settle(switched);
  await expect(propose(1, 1, { version: 1 })).rejects.toMatchObject(OTHER);
  expect([await read(2), waitingFor(2)]).toEqual([{ cents: 205 }, undefined]);
});

test("a dead member delays the switch until it is removed, and a new one needs no old code @slow", async () => {
  const { at, settle, propose, read, deploy, waitingFor, lead, start, clock } = await membersOf(
    v1,
    v1,
    v1,
  );
  await propose(1, 2);
  await deploy(v2, 1, 2);
  await lead(1);
  await at(3).kill();
  await clock.advance(2000);
  expect(waitingFor(1)).toContain("n3 (no response: start or remove it)");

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

  expect([await propose(1, 2), waitingFor(1)]).toEqual([2, expect.stringContaining("maxVersion")]);
  await deploy(v1, 1);
  await at(1).close();
  await start(1, v2);
  expect(await propose(1, 1)).toBe(201);
});

test("code without the version in force stops with advice, which works", async () => {
  const { propose, deploy, read } = await membersOf(v1);
  await propose(1, 2);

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
  await used.propose(1, 2);

  await used.deploy(v3, 1);

  expect([await used.read(1), await fresh.read(1)]).toEqual([{ cents: 201, tips: [] }, v3.initial]);
});

test.each<[string, (state: Record<string, unknown>) => unknown]>([
  ["JSON", (state) => (delete state["euros"], JSON.parse("{"))],
  ["the field cents is missing", (state) => (state["tags"] = {})],
  ["the same type as initial", (state) => (state["cents"] = 1)],
])(
  "an upgrade that fails with '%s' changes nothing, and can be corrected @slow",
  async (text, upgrade) => {
    const { propose, deploy, read, waitingFor } = await membersOf(v1, v1, v1);
    await propose(1, 2);

    await deploy({ ...v2, upgrade }, 1, 2, 3);

    expect([await propose(2, 1), await read(3)]).toEqual([3, { euros: 3 }]);
    expect(waitingFor(3)).toContain(text);
    await deploy(v1, 1);
    await deploy(v2, 1, 2, 3);
    expect(await read(1)).toEqual({ cents: 300 });
  },
);

test("a new field is neither compared nor kept after a rollback until it is in the log @slow", async () => {
  const { at, settle, propose, deploy, read, lead } = await membersOf(v1, v1, v1);
  const tagged = { ...v1, initial: { tags: ["a"], euros: 7 } };
  await deploy(tagged, 3);
  await propose(1, 2);

  expect(await read(3)).toEqual({ euros: 2, tags: ["a"] });
  expect((await settle(at(1).node.verify())).members.map(({ result }) => result)).toEqual([
    "equal",
    "equal",
    "equal",
  ]);
  await deploy(v1, 3);
  expect(await read(3)).toEqual({ euros: 2 });
  await deploy(tagged, 3);
  await lead(3);
  expect(await read(1)).toEqual({ euros: 2, tags: ["a"] });
});

test("a field that apply has created keeps its data when initial gets it and loses it @slow", async () => {
  const lazy = {
    ...v1,
    apply: (state: { tips?: number[] }, tip: number) => (state.tips ??= []).push(tip),
  };
  const { at, settle, propose, deploy, read, start } = await membersOf(lazy, lazy, lazy);
  await propose(1, 2);
  await at(3).kill();

  await settle((await start(3, { ...lazy, initial: { euros: 0, tips: [] } })).ready());
  await deploy(lazy, 3);

  expect(await read(3)).toEqual({ euros: 0, tips: [2] });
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
  await propose(1, 2);

  await deploy(v1, 1);

  expect(await read(1)).toEqual({ euros: 2 });
});
