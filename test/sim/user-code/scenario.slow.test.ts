import { expect, test } from "vitest";
import { z } from "zod";
import { scenario, simulate } from "../../../sim/user-code/index.ts";
import type { ScenarioCluster, SimulationError } from "../../../sim/user-code/index.ts";
import { defineState, Refusal, type RaftError } from "../../../src/raft/index.ts";
import { defineModule } from "../../../src/store/modules/protocol/define-module.ts";
import { Journal } from "../../support/journal.ts";

const sum = {
  name: "sum",
  initial: { total: 0 },
  commands: { add: (state: { total: number }, n: number) => (state.total += n) },
};

const sumOf = (version: number) => ({
  ...sum,
  version,
  commands: { add: (state: { total: number }, n: number) => (state.total += n * version) },
});

const seat = {
  name: "seat",
  initial: {},
  commands: {
    take(_: object, name: string) {
      if (name === "bob") throw new Refusal("taken");
      return name === "nobody" ? undefined : name;
    },
  },
};

const codeOf = (version: number) =>
  defineModule("code", { version, tables: {}, commands: { ask: () => version } });

const failureOf = (run: Promise<unknown>): Promise<SimulationError> =>
  run.then(
    () => expect.unreachable(),
    (error: SimulationError) => error,
  );

test("a state machine survives a pause, a lost disk and a restart with other code", () =>
  scenario({ stateMachine: () => new Journal() }, async (cluster) => {
    const old = await cluster.leader();
    for (let n = 0; n < 25; n += 1) await old.propose(Buffer.from("x"));
    cluster.pause(old, 5000);
    const late = old.read(undefined);
    const next = await cluster.leader({ except: old });
    await next.propose(Buffer.from("y"));
    expect((await late).answer).toHaveLength(26);

    await cluster.loseDisk(old);
    await expect(cluster.loseDisk(next)).rejects.toThrow("no majority");
    await cluster.readmit(old);
    await cluster.crash(next);
    await cluster.restart(old, { stateMachine: () => new Journal() });
    expect((await old.read(undefined)).answer).toHaveLength(26);
  }));

test("each version becomes active when the last member has restarted with it", () =>
  scenario({ stateMachine: sum }, async (cluster) => {
    for (const version of [2, 3]) {
      for (const member of cluster.members) {
        expect(await member.version()).toBe(version - 1);
        await cluster.restart(member, {
          stateMachine: { ...sumOf(version), previous: sumOf(version - 1) },
        });
        await cluster.advance(5000);
      }
      expect(await (await cluster.leader()).propose("add", 1)).toBe(version === 2 ? 2 : 5);
    }
  }));

test("a new name is rejected until the switch, and its schema then parses the input", () => {
  const input = z.object({ by: z.int().default(2) });
  const next = defineState({
    ...sum,
    version: 2,
    previous: sum,
    commands: { ...sum.commands, times: { input, run: (state, { by }) => (state.total *= by) } },
  });
  return scenario({ stateMachine: sum }, async (cluster) => {
    await (await cluster.leader()).propose("add", 3);
    for (const member of cluster.members) {
      const released = await cluster.restart(member, { stateMachine: next });
      await cluster.advance(5000);
      const leader = await released.leader();
      const result = await leader.propose("times", {}).catch((error: RaftError) => error.code);
      expect(result).toBe(member === cluster.members.at(-1) ? 6 : "RAFT_VERSION_MISMATCH");
    }
  });
});

test("a member without data does not reject a name that only its own version lacks", () =>
  scenario({ stateMachine: sum }, async (cluster) => {
    const member = await cluster.leader();
    await cluster.restart(member, {
      stateMachine: { ...sum, version: 2, previous: sum, commands: {} },
    });
    await cluster.loseDisk(member);
    await expect(member.propose("add", 1)).rejects.toMatchObject({ code: "RAFT_NOT_LEADER" });
  }));

test.each([
  [false, /^read: a change of the state was tried by read/],
  [true, /^read: state.last.at was changed through unsafeBareState by read/],
])(
  "a read that writes fails a scenario, with unsafeBareState %s",
  async (unsafeBareState, text) => {
    const { message } = await failureOf(
      scenario(
        { stateMachine: { ...sum, initial: { total: 0, last: { at: 0 } } } },
        async (cluster) =>
          (await cluster.leader()).read(({ last }) => Object.assign(last, { at: 1 }), {
            unsafeBareState,
          }),
      ),
    );
    expect(message).toMatch(text);
  },
);

test("the store runs new modules after restarts, and a failure lists the calls of db", async () => {
  const { story, cause } = await failureOf(
    scenario({ modules: [codeOf(1)] }, async (cluster) => {
      await cluster.db.put("key", "value");
      expect(await (await cluster.leader()).db.use(codeOf(1)).ask()).toBe(1);
      for (const member of cluster.members) await cluster.restart(member, { modules: [codeOf(2)] });
      await cluster.advance(15_000);
      throw new Error(`version ${await cluster.db.use(codeOf(2)).ask()}`);
    }),
  );
  expect(cause).toEqual(new Error("version 2"));
  expect(story).toMatch(/calls db.put\(.key/);
});

test("commands get the time of the leader's clock, and the script gets the right time", () =>
  scenario(
    {
      stateMachine: {
        name: "time",
        initial: {},
        commands: { time: (_, __: undefined, { time }) => time },
      },
    },
    async (cluster) => {
      const [leader, start] = [await cluster.leader(), Date.now()];
      const before = await leader.propose("time");
      cluster.setClock(leader, { speed: 2 });
      await cluster.advance(10_000);
      expect((await leader.propose("time")) - before).toBeCloseTo(20_000, -3);
      expect(Date.now() - start).toBeCloseTo(10_000, -3);
    },
  ));

test("a schedule of the store follows the wall clocks of the members", () =>
  scenario({}, async (cluster) => {
    const queue = cluster.db.queue("reports");
    await cluster.db.schedule("hourly", { queue: "reports", cron: "0 * * * *", data: 1 });
    await cluster.advance(20_000);
    expect(await queue.status()).toMatchObject({ waiting: 0 });

    for (const member of cluster.members) cluster.setClock(member, { offsetMs: 3_600_000 });
    await cluster.advance(20_000);
    expect(await queue.status()).toMatchObject({ waiting: 1 });
  }));

test.each<[string, (cluster: ScenarioCluster) => unknown]>([
  ["a leader other than n", async (cluster) => cluster.leader({ except: await cluster.leader() })],
  ["until(", (cluster) => cluster.until(() => false)],
  ["a promise of its own", () => new Promise((resolve) => void setTimeout(resolve, 1))],
])("a script that waits forever for %s fails", async (what, script) => {
  const { message } = await failureOf(scenario({ stateMachine: sum, durationMs: 2000 }, script));
  expect(message).toContain(`stuck: after 2000 ms, the script still waits for ${what}`);
});

const visits = (shift: number) => ({
  name: "visits",
  initial: { at: 0 },
  commands: { visit: (state: { at: number }) => (state.at = Date.now() + shift) },
});

test("an acknowledged date stays after restarts with other clocks and other code", async () => {
  await scenario({ stateMachine: visits(0) }, async (cluster) => {
    const at = await (await cluster.leader()).propose("visit");
    for (const member of cluster.members) {
      cluster.setClock(member, { offsetMs: 60_000 });
      await cluster.restart(member, { stateMachine: visits(7) });
    }
    for (const member of cluster.members) expect(await member.read()).toEqual({ at });
  });
});

test("the story of a failed invariant lists all calls that led to it", async () => {
  const { story } = await failureOf(
    simulate({
      stateMachine: sum,
      members: 5,
      profile: "calm",
      callsPerSecond: 5,
      shrinkRuns: 0,
      workload: ({ propose }) => propose("add", 1),
      invariant: ({ stateMachine }) => expect(stateMachine.query().total).toBeLessThan(8),
    }),
  );
  expect(story.match(/calls propose/g)?.length).toBeGreaterThanOrEqual(8);
});

test("the story of a long script ends with its last calls and faults", async () => {
  const { story } = await failureOf(
    scenario({ stateMachine: sum }, async (cluster) => {
      for (let n = 0; n < 13; n += 1) await cluster.restart(await cluster.leader());
      const leader = await cluster.leader();
      await leader.propose("add", 1);
      await cluster.crash(leader);
      throw new Error("the end");
    }),
  );
  expect(story).toMatch(/calls propose add 1\n[^]*n\d crashes/);
  expect(story).not.toContain("0 faults");
});

test("the story shows results and refusals as the caller gets them", async () => {
  const { story } = await failureOf(
    scenario({ stateMachine: seat }, async (cluster) => {
      for (const name of ["nobody", "ann", "bob"])
        await (await cluster.leader()).propose("take", name);
    }),
  );
  expect(story).toMatch(
    /returns undefined at[^]*returns 'ann' at[^]*"bob" .*rejects: .*refused: taken/,
  );
});

test.each([
  ["false", () => false],
  ["a promise", async () => undefined],
])("an invariant that returns %s fails", async (what, invariant: () => unknown) => {
  await expect(
    scenario({ stateMachine: sum, invariant }, async (cluster) =>
      (await cluster.leader()).propose("add", 1),
    ),
  ).rejects.toThrow(RegExp(`invariant failed on .* has returned ${what}`));
  await expect(scenario({ invariant }, ({ db }) => db.put("a", "b"))).rejects.toThrow(
    `has returned ${what}`,
  );
});

test("an atEnd that returns false fails", async () => {
  await expect(
    simulate({
      stateMachine: sum,
      profile: "calm",
      runs: 1,
      shrinkRuns: 0,
      workload: ({ propose }) => propose("add", 1),
      atEnd: async () => false,
    }),
  ).rejects.toThrow("has returned false");
});

test("an id instead of a member is refused with the way to find the member", () =>
  scenario({ stateMachine: sum }, (cluster) => {
    expect(() => cluster.isolate("n1" as never)).toThrow("such as cluster.members[0], not 'n1'");
  }));

test.each([{ runs: 2 }, { members: 8 }, { tuning: { maxAppendBytes: -1 } }])(
  "the options %j are refused",
  async (wrong) => {
    await expect(scenario({ stateMachine: sum, ...wrong }, () => undefined)).rejects.toMatchObject({
      code: "RAFT_INVALID_OPTION",
    });
  },
);

test("a type error is reported at the wrong option, and not at the definition", async () => {
  await expect(
    simulate({
      stateMachine: sum,
      workload: ({ propose }) => propose("add", 1),
      // @ts-expect-error -- It must be a number.
      runs: "3",
    }),
  ).rejects.toThrow("runs");
});
