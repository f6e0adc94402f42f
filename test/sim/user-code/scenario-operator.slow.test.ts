import { existsSync } from "node:fs";
import { expect, expectTypeOf, test } from "vitest";
import { scenario, simulate } from "../../../sim/user-code/index.ts";
import type { ScenarioCluster, ScenarioMember } from "../../../sim/user-code/index.ts";
import type { SimulationError } from "../../../sim/user-code/index.ts";
import { levelTables, memoryTables, type Tables } from "../../../src/raft/index.ts";
import { Journal } from "../../support/journal.ts";

const sum = {
  name: "sum",
  initial: { total: 0 },
  commands: { add: (state: { total: number }, n: number) => (state.total += n) },
};

const failureOf = (run: Promise<unknown>): Promise<SimulationError> =>
  run.then(
    () => expect.unreachable(),
    (error: SimulationError) => error,
  );

const idsOf = (members: readonly ScenarioMember[]): string => members.map(({ id }) => id).join();

async function rolesIn<Member extends ScenarioMember>(cluster: ScenarioCluster<Member>) {
  const leader = await cluster.leader();
  const [one, other] = cluster.members.filter((member) => member !== leader) as [Member, Member];
  return { leader, one, other };
}

/** Replaces all members, and returns a new one. */
async function replaceAll<Member extends ScenarioMember>(cluster: ScenarioCluster<Member>) {
  await (await cluster.leader()).changeMembers({ add: cluster.spares, remove: cluster.members });
  expect([idsOf(cluster.members), idsOf(cluster.spares)]).toEqual(["n4,n5", "n1,n2,n3"]);
  const leader = await cluster.leader();
  expect(cluster.members).toContain(leader);
  for (const old of cluster.spares) await cluster.crash(old);
  return leader;
}

test("a definition, a state machine and the store keep their data when all members are replaced", async () => {
  await scenario({ stateMachine: sum, spares: 2 }, async (cluster) => {
    for (let n = 0; n < 25; n += 1) await (await cluster.leader()).propose("add", 1);
    expect(await (await replaceAll(cluster)).propose("add", 1)).toBe(26);
  });
  await scenario({ stateMachine: () => new Journal(), spares: 2 }, async (cluster) => {
    await (await cluster.leader()).propose(Buffer.from("x"));
    expect((await (await replaceAll(cluster)).read(undefined)).answer).toHaveLength(1);
  });
  await scenario({ spares: 2 }, async (cluster) => {
    await cluster.db.put("key", "value");
    const leader = await replaceAll(cluster);
    expect([await leader.db.get("key"), await cluster.db.get("key")]).toMatchObject([
      { value: "value" },
      { value: "value" },
    ]);
  });
});

test.each([0, 5000])("a removed member can be added again after %i ms", (ms) =>
  scenario({ stateMachine: sum }, async (cluster) => {
    const { leader, one } = await rolesIn(cluster);
    await leader.propose("add", 3);
    await leader.changeMembers({ remove: [one] });
    expect(cluster.spares).toEqual([one]);
    await cluster.advance(ms);
    await leader.changeMembers({ add: [one] });
    expect(await one.read(({ total }) => total)).toBe(3);
  }),
);

test("a change has an unknown outcome if its leader crashes, and the next leader completes it", () =>
  scenario({ stateMachine: sum, spares: 1 }, async (cluster) => {
    const { leader, one, other } = await rolesIn(cluster);
    const { lastIndex } = leader.status();
    const change = leader.changeMembers({ add: cluster.spares, remove: [leader] });
    const failure = change.catch((error: unknown) => error);
    await cluster.until(() => [one, other].every((each) => each.status().lastIndex > lastIndex));
    await cluster.crash(leader);
    expect(await failure).toMatchObject({ code: "RAFT_STOPPED", outcome: "unknown" });
    await cluster.until(() => cluster.spares.includes(leader));
  }));

test.each([0, 4, 8, 12, 16, 20, 24, 28, 32])(
  "a script can end %i ms after the start of a change, even without a majority",
  async (ms) => {
    for (const crashes of [false, true]) {
      const run = scenario({ stateMachine: sum, spares: 1 }, async (cluster) => {
        const [{ leader, one, other }, { spares }] = [await rolesIn(cluster), cluster];
        leader.changeMembers({ add: spares, remove: [one] }).catch(() => undefined);
        await cluster.advance(ms);
        if (crashes) for (const member of [other, ...spares]) await cluster.crash(member);
      });
      await expect(run).resolves.toBeUndefined();
    }
  },
);

test("a wrong change or transfer is rejected with its reason", () =>
  scenario({ stateMachine: sum, spares: 1 }, async (cluster) => {
    const { leader, one } = await rolesIn(cluster);
    const { members, spares } = cluster;
    const spare = spares[0] as typeof one;
    const cases: [() => Promise<void>, string][] = [
      [() => leader.changeMembers({ remove: members }), "no voter would be left"],
      [() => leader.changeMembers({ remove: spares }), "is not a member"],
      [() => leader.changeMembers({ add: [one] }), "is a member already"],
      [() => leader.changeMembers({ add: [] }), "raise the option spares"],
      [() => leader.changeMembers({}), "must name a member"],
      [() => leader.changeMembers({ add: spare as never }), "a list of members"],
      [() => leader.changeMembers({ remove: ["n1" as never] }), "expected a member"],
      [() => one.changeMembers({ add: spares }), "does not lead"],
      [() => leader.transferLeadership(spare), "is not a voter"],
      [() => leader.transferLeadership("n1" as never), "expected a member"],
      [() => one.transferLeadership(), "does not lead"],
      [() => cluster.readmit(spare), "use changeMembers"],
      [() => cluster.crash(spare).then(() => leader.changeMembers({ add: spares })), "start it"],
      [() => spare.transferLeadership(), "n4 is down"],
    ];
    for (const [call, reason] of cases) await expect(call()).rejects.toThrow(reason);
    expect(cluster.members).toEqual(members);
  }));

test("a change that cannot end is named when the time of the script is up", async () => {
  const { message } = await failureOf(
    scenario({ stateMachine: sum, spares: 1, durationMs: 3000 }, async (cluster) => {
      cluster.hold({ to: cluster.spares[0] as never });
      await (await cluster.leader()).changeMembers({ add: cluster.spares });
    }),
  );
  expect(message).toMatch(/^stuck: .* still waits for changeMembers\(\+n4\) on n\d/);
});

test("the leadership goes to the named member, or to any other one", () =>
  scenario({}, async (cluster) => {
    const { leader, other } = await rolesIn(cluster);
    await leader.transferLeadership(other);
    expect(await cluster.leader()).toBe(other);
    await other.transferLeadership();
    expect(await cluster.leader()).not.toBe(other);
  }));

test("a hold takes only the matching messages, and delivers them in their order", () =>
  scenario({ stateMachine: sum }, async (cluster) => {
    const { leader, one, other } = await rolesIn(cluster);
    const { lastIndex } = one.status();
    const held = cluster.hold({ from: leader, to: one, type: "AppendEntries" });
    const none = cluster.hold({ from: other, to: one, type: "AppendEntries" });
    for (const n of [1, 2, 3]) await leader.propose("add", n);
    await cluster.advance(5);
    cluster.heal();
    expect(one.status().lastIndex).toBe(lastIndex);
    expect([held.count >= 3, none.count]).toEqual([true, 0]);

    await held.deliver();
    expect(one.status().lastIndex).toBe(lastIndex + 3);
    expect(() => held.drop()).toThrow("this hold has ended");
  }));

test.each([
  ["is delivered", true],
  ["is delivered after a restart of its receiver", true],
  ["is dropped", false],
  ["meets a cut", false],
])("a held entry that %s arrives: %s", (fate, arrives) =>
  scenario({ stateMachine: sum }, async (cluster) => {
    const { leader, one, other } = await rolesIn(cluster);
    const { lastIndex } = one.status();
    const held = cluster.hold({ to: one });
    await leader.propose("add", 1);
    for (const member of [leader, other]) await cluster.crash(member);
    await cluster.advance(10);
    if (fate.includes("restart")) await cluster.restart(one);
    if (fate.includes("cut")) cluster.cut(leader, one);
    if (fate.includes("dropped")) held.drop();
    else await held.deliver();
    await cluster.advance(10);
    expect(one.status().lastIndex > lastIndex).toBe(arrives);
  }),
);

test("a hold keeps at most 10,000 messages, and ends with the script", () =>
  scenario({ stateMachine: sum, members: 7, durationMs: 3_600_000 }, async (cluster) => {
    const held = cluster.hold();
    await cluster.until(() => held.count === 10_000);
    await cluster.advance(2000);
    expect(held.count).toBe(10_000);
  }));

test("a hold with a wrong type, member or field is refused", () =>
  scenario({ stateMachine: sum }, async (cluster) => {
    const to = await cluster.leader();
    expect(() => cluster.hold({ type: "Timeout" as never })).toThrow("TimeoutNow");
    expect(() => cluster.hold({ to: cluster.spares[0] as never })).toThrow("expected a member");
    expect(() => cluster.hold({ to, from: to })).toThrow("two different members");
    expect(() => cluster.hold({ too: to } as never)).toThrow("too is not an option");
  }));

test("a failure lists changes, transfers and holds, in the same way for the same seed", async () => {
  const options = { stateMachine: sum, spares: 1, seed: 5 };
  const run = () =>
    failureOf(
      scenario(options, async (cluster) => {
        const { leader, one } = await rolesIn(cluster);
        await leader.changeMembers({ add: cluster.spares });
        const held = cluster.hold({ type: "TimeoutNow" });
        await leader.transferLeadership(one).finally(() => held.drop());
      }),
    );

  const { message } = await run();

  expect(message).toMatch(
    /calls changeMembers\(\+n4\)[^]*calls transferLeadership\(n\d\)[^]*message TimeoutNow from[^]*drops \d+ held/,
  );
  expect((await run()).message).toBe(message);
});

test("an invariant gets a copy of the state, and its failure prints the state", async () => {
  const printed = /^invariant: .*\n {2}state: {2}\{ total: 7 \}\n/;
  await expect(
    scenario(
      {
        stateMachine: sum,
        invariant({ state }) {
          expectTypeOf(state).toEqualTypeOf<{ total: number }>();
          return (state.total += 100) < 107;
        },
      },
      async (cluster) => {
        for (const n of [3, 4]) await (await cluster.leader()).propose("add", n);
      },
    ),
  ).rejects.toThrow(printed);
  await expect(
    simulate({
      stateMachine: sum,
      shrinkRuns: 0,
      workload: ({ propose }) => propose("add", 7),
      invariant: ({ state }) => state.total === 0,
    }),
  ).rejects.toThrow(/\n {2}state: {2}\{ total: \d+ \}\n/);
});

test("a failed invariant prints the fields of a class, and the first keys of the store", async () => {
  await expect(
    scenario({ stateMachine: () => new Journal(), invariant: () => false }, async (cluster) =>
      (await cluster.leader()).propose(Buffer.from("x")),
    ),
  ).rejects.toThrow("state:  Journal {");
  await expect(
    scenario({ invariant: ({ keys }) => !keys.has("a") }, ({ db }) =>
      db.put("a", "b".repeat(5000)),
    ),
  ).rejects.toThrow(/state: {2}Map\(1\) \{ 'a' => 'b{1,2000} \.\.\.\n/);
});

const withTables = (tables: Tables) => Object.assign(new Journal(), { durable: tables.durable });

test("levelTables is refused before it touches the disk, and the advised memoryTables works", async () => {
  const folder = "never-created";
  const stateMachine = () => withTables(levelTables(folder));
  const refusal = { code: "RAFT_INVALID_OPTION", message: /levelTables.*pass memoryTables\(\)/ };
  for (const run of [
    () => scenario({ stateMachine }, () => undefined),
    () => simulate({ stateMachine, workload: () => undefined }),
  ]) {
    const { code, message } = await failureOf(run());
    expect(code).toBe(refusal.code);
    expect(message).toMatch(refusal.message);
  }
  await scenario({ stateMachine: () => withTables(memoryTables()) }, async (cluster) => {
    const leader = await cluster.leader();
    await leader.propose(Buffer.from("x"));
    await expect(cluster.restart(leader, { stateMachine })).rejects.toThrow(refusal.message);
  });
  expect(existsSync(folder)).toBe(false);
});

test("a database of your own that waits for I/O is blamed instead of the majority", async () => {
  const durable = {
    open: () => new Promise<number>(() => undefined),
    flush: async () => undefined,
    readMetadata: () => [],
    close: async () => undefined,
  };
  const stateMachine = () => Object.assign(new Journal(), { durable });
  for (const run of [
    () => scenario({ stateMachine }, (cluster) => cluster.leader()),
    () =>
      simulate({
        stateMachine,
        members: 1,
        profile: "calm",
        shrinkRuns: 0,
        workload: ({ read }) => read(undefined),
      }),
  ])
    expect((await failureOf(run())).message).toMatch(/hint: +look for a timer or I\/O/);
});

test("a script may end while a change waits for a member that has lost its disk", () =>
  scenario({ stateMachine: sum }, async (cluster) => {
    const { one } = await rolesIn(cluster);
    await cluster.loseDisk(one);
    void cluster.readmit(one).catch(() => undefined);
    await cluster.advance(8);
    await cluster.loseDisk(one);

    expect(one.status().members).toEqual([]);
  }));

test("a member that has just returned with a new disk stays down after its crash", () =>
  scenario({ stateMachine: sum }, async (cluster) => {
    const { leader, one } = await rolesIn(cluster);
    cluster.isolate(one);
    await leader.changeMembers({ remove: [one] });
    cluster.heal();
    await leader.changeMembers({ add: [one] });

    await cluster.crash(one);
    await cluster.advance(1000);

    expect(() => one.status()).toThrow("is down");
  }));

test("the state of an invariant keeps its shared objects", () => {
  const stateMachine = {
    name: "shared",
    initial: { all: [{}], last: {} },
    commands: {
      add: (state: { all: object[]; last: object }) => state.all.push((state.last = {})),
    },
  };
  return scenario(
    {
      stateMachine,
      invariant: ({ state }) => state.all.length === 1 || state.all.includes(state.last),
    },
    async (cluster) => expect(await (await cluster.leader()).propose("add")).toBe(2),
  );
});

test("a readmit during another one is rejected at once, and succeeds after it", () =>
  scenario({ stateMachine: sum, members: 5 }, async (cluster) => {
    const { one, other } = await rolesIn(cluster);
    for (const member of [one, other]) await cluster.loseDisk(member);
    await cluster.advance(1000);

    const refused: (typeof one)[] = [];
    const readmit = (member: typeof one) =>
      cluster.readmit(member).catch((error: Error) => {
        expect(error.message).toContain("await each readmit");
        refused.push(member);
      });
    await Promise.all([one, other].map(readmit));

    expect(refused).toHaveLength(1);
    for (const member of refused) await cluster.readmit(member);
  }));

test("changeMembers of a client is rejected, and names the call that works", () =>
  scenario({}, async (cluster) => {
    const { one } = await rolesIn(cluster);

    for (const { db } of [cluster, one])
      await expect(db.changeMembers({ remove: [one.id] })).rejects.toThrow(
        "(await cluster.leader()).changeMembers(",
      );
    await (await cluster.leader()).changeMembers({ remove: [one] });

    expect(cluster.spares).toEqual([one]);
  }));
