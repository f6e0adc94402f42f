/** Members whose states differ: after a write to the bare state, and after the commands of 0.4.0. They run on a manual clock. */

import { randomUUID } from "node:crypto";
import { describe, expect, test } from "vitest";
import type { Runner } from "../../../src/raft/interfaces/hooks/runner.ts";
import type { Supervised } from "../../../src/raft/interfaces/hooks/supervised.ts";
import { BOUNDS } from "../../../src/raft/util/bounds.ts";
import { membersOf, membersWith } from "./members.ts";

interface Rows {
  rows: Map<string, { isDone: boolean }>;
  users: Record<string, { roles: string[] }>;
  count: number;
}

/** Each call stands for one process. */
function program(step = 1) {
  const DEFAULTS = { roles: [] };
  return {
    name: "rows",
    initial: { rows: new Map(), users: {}, count: 0 },
    commands: {
      add: ({ rows }: Rows) => void rows.set(randomUUID(), { isDone: false }),
      finish: ({ rows }: Rows) => rows.forEach((row) => (row.isDone = true)),
      count: (state: Rows) => (state.count += step),
      join: ({ users }: Rows, name: string) => void (users[name] = { ...DEFAULTS }),
      promote: ({ users }: Rows, name: string) => users[name]?.roles.push("admin"),
    },
    reload: () => void (DEFAULTS.roles = []),
  };
}

const definitionOf = ({ name, initial, commands }: ReturnType<typeof program>) => ({
  name,
  initial,
  commands,
});
const programs = (steps = [1, 1, 1]) => steps.map((step) => program(step));

test("a leader whose state differs goes into quarantine, and the others keep the rest of its patch", async () => {
  const { at, settle, clock, read } = await membersOf<Rows>(...programs().map(definitionOf));
  const spoil = ({ rows }: object & { rows: object }) =>
    void (rows as Rows["rows"]).set("ghost", { isDone: false });
  await settle(at(1).read(spoil, { unsafeBareState: true }));

  await settle(Promise.all([at(1).propose("finish"), at(1).propose("count")]));
  await clock.advance(2000);

  expect(at(1).node.status().waitingFor).toContain('run "quorate repair n1"');
  expect(at(2).logger.text).toContain("changes an object that this member lacks");
  await settle(at(1).node.repair());
  for (const n of [1, 2, 3])
    expect(await read(n)).toEqual({ rows: new Map(), users: {}, count: 1 });
});

/** Makes a leader log a run of several entries without the last one, and then decide nothing. */
function loseLastPart(runner: Runner, supervised: Supervised): void {
  const begin = runner.begin.bind(runner);
  runner.begin = (payload, place) => {
    const run = begin(payload, place);
    const entries = run.step() ?? [];
    if (entries.length > 1) supervised.decide = () => undefined;
    return { ...run, step: () => entries.slice(0, Math.max(1, entries.length - 1)) };
  };
}

/** Starts members that log commands as 0.4.0 does, until `upgrade` is called. The first process of member `cut` loses the end of its conversion. */
async function oldMembers(all: ReturnType<typeof programs>, cut?: number) {
  let isUpgraded = false;
  const [{ initial, commands }] = all as [ReturnType<typeof program>];
  const empty = { ...initial, rows: { $Map: [] } };
  const begin = { type: "begin", version: 1, initial: empty, names: Object.keys(commands) };
  const payload = Buffer.from(`=${JSON.stringify(begin)}`);
  const members = await membersWith<Rows>(
    {
      node: { bounds: { ...BOUNDS, partBytes: 64 } },
      prepare({ formats, raftHooks }, n) {
        void formats.apply([{ index: 0, term: 0, time: 0, payload }]);
        const supervised = raftHooks?.supervised as Supervised;
        if (n === cut && !isUpgraded) loseLastPart(raftHooks?.runner as Runner, supervised);
        const decide = supervised.decide.bind(supervised);
        supervised.decide = (cluster, led) => {
          const old = led.all.map((each) => ({ ...each, announcement: "{}" }));
          return decide(cluster, isUpgraded ? led : { ...led, all: old });
        };
      },
    },
    ...all.map(definitionOf),
  );
  const upgrade = (ms = 2000) => ((isUpgraded = true), members.clock.advance(ms));
  const states = async () => {
    const found = [];
    for (const n of [1, 2, 3]) {
      expect(members.at(n).logger.text).toContain("logs patches from now on");
      found.push(await members.read(n));
    }
    return found;
  };
  return { ...members, upgrade, states };
}

describe("after the upgrade from 0.4.0", () => {
  test("all members have the leader's random keys", async () => {
    const { propose, read, upgrade, states } = await oldMembers(programs());
    await propose(1, "add");
    const [key] = (await read(1)).rows.keys();

    await upgrade();
    await propose(2, "finish");

    const rows = new Map([[key, { isDone: true }]]);
    expect((await states()).map((state) => state.rows)).toEqual([rows, rows, rows]);
  });

  test("all members share the same objects", async () => {
    const all = programs();
    const { propose, clock, upgrade, states } = await oldMembers(all);
    await propose(1, "join", "ann");
    await clock.advance(200);
    all[0]?.reload();
    await propose(1, "join", "bob");

    await upgrade();
    await propose(1, "promote", "ann");

    const users = { ann: { roles: ["admin"] }, bob: { roles: [] } };
    expect((await states()).map((state) => state.users)).toEqual([users, users, users]);
  });

  test("the state of the majority replaces that of the leader", async () => {
    const { propose, upgrade, states } = await oldMembers(programs([5, 1, 1]));
    expect(await propose(1, "count")).toBe(5);

    await upgrade();

    expect((await states()).map(({ count }) => count)).toEqual([1, 1, 1]);
  });

  test("a comparison from before the difference does not count", async () => {
    const { propose, at, settle, upgrade, states } = await oldMembers(programs());
    await propose(1, "count");
    expect((await settle(at(1).node.verify())).outcome).toBe("equal");
    await settle(at(1).read(({ users }) => void Object.assign(users, { ghost: { roles: [] } })));

    await upgrade();

    expect((await states()).map(({ users }) => users)).toEqual([{}, {}, {}]);
  });

  test("the next leader completes a conversion that a crash has cut short", async () => {
    const { propose, start, at, clock, upgrade, states } = await oldMembers(programs(), 1);
    for (let count = 0; count < 20; count += 1) await propose(1, "add");
    await upgrade(1000);
    expect(at(2).logger.text).not.toContain("logs patches");

    await at(1).kill();
    await clock.advance(500);
    await start(1, definitionOf(program()));
    await clock.advance(2000);

    const [first, ...others] = await states();
    expect(first?.rows.size).toBe(20);
    expect(others).toEqual([first, first]);
  });
});
