/** Members compare their states, and one that differs from the majority goes into quarantine. */

import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { describe, expect, onTestFinished, test } from "vitest";
import { withBareState } from "../../../../src/replicate/draft/views.ts";
import { RaftClient, withClients } from "../../../../src/raft/client/index.ts";
import { checkOf } from "../../../../src/tools/dashboard/members.ts";
import { jsonCommand } from "../../../../src/replicate/definition/commands.ts";
import { jsonState } from "../../../../src/replicate/definition/json-state.ts";
import type { ClientLink } from "../../../../src/raft/interfaces/transport.ts";
import { Metrics } from "../../../../src/raft/util/metrics.ts";
import { Cluster } from "../../../support/cluster.ts";
import { Ledgers, resultsOf, type Ledger } from "../../node/support/ledger.ts";
import { change, join } from "../../node/support/members.ts";

const ALL_EQUAL = { n1: "equal", n2: "equal", n3: "equal" };
const DAY_MS = 86_400_000;

const flipped = (bytes: Uint8Array): Uint8Array =>
  bytes.map((byte, at) => (at === bytes.length - 1 ? byte ^ 1 : byte));

/** Starts a cluster that n1 leads. */
async function start(options?: Parameters<typeof Ledgers.start>[0]): Promise<Ledgers> {
  const ledgers = await Ledgers.start(options);
  await ledgers.cluster.clock.settle((await ledgers.cluster.leader()).transferLeadership("n1"));
  await ledgers.cluster.clock.advance(100);
  return ledgers;
}

describe.each([{ inMemory: false }, { inMemory: true }])("with %o", (options) => {
  test("equal members stay equal while writes go on, although their flushes and snapshots differ", async () => {
    const ledgers = await start({ ...options, diskMs: (random) => 8 * random() });
    const { cluster } = ledgers;
    await cluster.shutDown("n3");
    await ledgers.add(...Array.from({ length: 70 }, (_, at) => `x${at}`));
    await cluster.boot("n3");
    const leader = cluster.node("n1");
    let isWriting = true;
    const write = async (key: string): Promise<void> => {
      // oxlint-disable-next-line no-unmodified-loop-condition
      while (isWriting) await leader.propose(Buffer.from(key));
    };
    const writers = Promise.all(["a", "b", "c"].map(write));
    await cluster.clock.advance(500);
    const indexes = new Set<number>();
    for (let round = 0; round < 10; round += 1) {
      const result = await cluster.clock.settle(leader.verify());
      expect(resultsOf(result)).toEqual(ALL_EQUAL);
      indexes.add(result.index);
      await cluster.clock.advance(7);
    }
    isWriting = false;
    await cluster.clock.settle(writers);
    expect(indexes.size).toBeGreaterThan(5);
  });

  test("a follower that differs is named with its keys, and answers no clients after the second check", async () => {
    const ledgers = await start(options);
    const { cluster } = ledgers;
    await ledgers.fork({ n2: 5 });
    const first = await cluster.clock.settle(cluster.node("n1").verify());
    expect(first.outcome).toBe("different");
    expect(first.members[1]).toMatchObject({
      id: "n2",
      result: "differs",
      mismatches: 1,
      records: 300,
    });
    expect(first.members[1]?.differences).toEqual([
      { table: "counts", first: "k100", last: "k100" },
    ]);
    await cluster.clock.advance(100);
    expect(ledgers.quarantined).toEqual(["n2"]);
    for (const consistency of ["local", "lease", "linearizable"] as const)
      await expect(
        cluster.clock.settle(cluster.node("n2").read(undefined, { consistency })),
      ).rejects.toMatchObject({ code: "RAFT_NOT_LEADER" });
    let isReady = false;
    cluster
      .node("n2")
      .ready()
      .then(
        () => (isReady = true),
        () => undefined,
      );
    await cluster.clock.advance(2000);
    expect(isReady).toBe(false);

    // It still counts for the majority.
    cluster.crash("n3");
    await ledgers.add("k1");
    const { verification } = cluster.node("n2").status();
    expect(verification?.members[1]?.differences).toEqual([
      { table: "counts", first: undefined, last: undefined },
    ]);
  });

  test("a leader that differs hands over, and does not keep the leadership if it gets it again", async () => {
    const ledgers = await start(options);
    const { cluster } = ledgers;
    await ledgers.fork({ n1: 5 });
    await ledgers.verify();
    expect(ledgers.quarantined).toEqual(["n1"]);
    const leader = await cluster.leader();
    expect(leader.status().id).not.toBe("n1");
    await cluster.clock.settle(leader.transferLeadership("n1").catch(() => undefined));
    await cluster.clock.advance(2000);
    expect((await cluster.leader()).status().id).not.toBe("n1");
  });

  test("if no majority agrees, all members go on and log an error", async () => {
    const ledgers = await start(options);
    await ledgers.fork({ n2: 5, n3: 7 });
    await ledgers.verify();
    const result = await ledgers.verify();
    expect(result.outcome).toBe("no-majority");
    expect(resultsOf(result)).toEqual({ n1: "undecided", n2: "undecided", n3: "undecided" });
    expect(ledgers.quarantined).toEqual([]);
    expect(
      ledgers.cluster.log.filter((line) => line.includes("no majority of the members")),
    ).toHaveLength(6);
    await ledgers.add("k1");
  });
});

test("a client that only reaches a member in quarantine is passed on to the leader, or is told the reason", async () => {
  const cluster = await Cluster.start({
    node: (id) =>
      withClients({
        ...jsonState({ name: "unnamed", initial: {}, commands: {}, query: () => id }),
        records: () => [["table/key", String(id === "n2")]],
      } as unknown as Ledger),
  });
  const { clock } = cluster;
  await clock.settle((await cluster.leader()).transferLeadership("n1"));
  await clock.advance(100);
  await clock.settle(cluster.node("n1").verify());
  await clock.advance(100);
  const inner = cluster.network.clientLink("outside");
  const link: ClientLink = {
    connect: (address, ...rest) => inner.connect(address === "n2:1" ? address : "no:1", ...rest),
    close: () => inner.close(),
  };
  const client = RaftClient.connect({ endpoints: ["n2:1"], link, clock });

  expect(await clock.settle(client.read(null))).toMatchObject({ answer: "n1" });
  const tied = RaftClient.connect({ endpoints: ["n2:1"], link, clock, timeoutMs: 500 });
  await expect(clock.settle(tied.read(null, { consistency: "local" }))).rejects.toThrow(
    "n2 answers no clients",
  );
  await clock.settle(tied.close());
  await clock.settle(client.close());
});

test("a quarantine outlasts a restart, from the first moment on and without a leader", async () => {
  const ledgers = await start();
  const { cluster } = ledgers;
  await ledgers.fork({ n2: 5 });
  await ledgers.add(...Array.from({ length: 60 }, (_, at) => `x${at}`));
  await ledgers.verify();
  for (const id of cluster.ids) cluster.crash(id);
  ledgers.disk("n2").crash();
  expect(cluster.log.splice(0)).not.toContainEqual(expect.stringContaining("the last check"));
  await cluster.boot("n2");
  expect(ledgers.quarantined).toEqual(["n2"]);
  expect(cluster.log).toContainEqual(
    expect.stringMatching(/^the last check, 0 min ago, found that the state of n2 differs/),
  );
});

test("a member in memory that has its wrong state again after a restart answers no read", async () => {
  const ledgers = await start({ inMemory: true });
  const { cluster } = ledgers;
  await ledgers.fork({ n2: 5 });
  await ledgers.add(...Array.from({ length: 60 }, (_, at) => `x${at}`));
  await ledgers.verify();
  await cluster.shutDown("n2");
  const { node } = await cluster.boot("n2");
  for (let ms = 0; ms < 1000; ms += 10) {
    await expect(cluster.clock.settle(node.read(undefined))).rejects.toMatchObject({
      code: "RAFT_NOT_LEADER",
    });
    await cluster.clock.advance(10);
  }
});

test("a member in memory that has the right state after a restart is checked again at once", async () => {
  const ledgers = await start({ inMemory: true, node: { snapshot: { everyEntries: 10_000 } } });
  const { cluster } = ledgers;
  await ledgers.fork({ n2: 5 });
  await ledgers.verify();
  await cluster.shutDown("n2");
  await cluster.boot("n2");
  await cluster.clock.until(
    () => cluster.node("n2").status().verification?.outcome === "equal",
    1000,
  );
  expect(ledgers.quarantined).toEqual([]);
});

test("one wrong check is not enough for a quarantine", async () => {
  let isWrong = true;
  const flicker = (machine: Ledger, id: string): Ledger => ({
    ...machine,
    records() {
      const wasWrong = isWrong && id === "n2";
      isWrong &&= id !== "n2";
      return wasWrong ? [] : (machine.records?.() ?? []);
    },
  });
  const ledgers = await start({ change: flicker });
  expect((await ledgers.verify()).outcome).toBe("different");
  expect(ledgers.cluster.node("n1").status().verification?.outcome).toBe("equal");
  expect(ledgers.cluster.log.join()).not.toContain("answers no clients");
});

test("a member in quarantine does not send its state to a member that has lost its own", async () => {
  const ledgers = await start();
  const { cluster } = ledgers;
  await ledgers.fork({ n2: 5 });
  await ledgers.verify();
  await cluster.shutDown("n3");
  ledgers.disk("n3").records.erase();
  cluster.network.cut("n1", "n3");
  await cluster.boot("n3");
  await cluster.clock.advance(5000);
  expect(cluster.node("n3").status().waitingFor).toMatch(/state/);
  cluster.network.healAll();
  await cluster.agreement();
  expect(resultsOf(await ledgers.verify())).toEqual({ ...ALL_EQUAL, n2: "differs" });
});

test("a member in quarantine is checked again at once if all others are removed", async () => {
  const ledgers = await start();
  await ledgers.fork({ n1: 5, n3: 5 });
  await ledgers.verify();

  await change(ledgers.cluster, { remove: ["n1", "n3"] });
  await ledgers.cluster.clock.advance(2000);

  expect(ledgers.quarantined).toEqual([]);
});

test("the alarm ends when the member that differs is removed", async () => {
  const ledgers = await start();
  await ledgers.fork({ n2: 5 });
  await ledgers.verify();

  await change(ledgers.cluster, { remove: ["n2"] });
  await ledgers.cluster.clock.advance(2000);

  expect(ledgers.cluster.node("n1").status().verification?.outcome).toBe("equal");
});

test("learners are checked, but are no part of the majority", async () => {
  const ledgers = await start();
  const { cluster } = ledgers;
  await join(cluster, "n4", "n5");
  await change(cluster, {
    add: ["n4", "n5"].map((id) => ({ id, address: `${id}:1`, learner: true })),
  });
  await ledgers.fork({ n3: 5, n4: 5, n5: 5 });
  await ledgers.verify();
  expect(ledgers.quarantined).toEqual(["n3", "n4", "n5"]);
});

describe("a disk that has changed behind the back of its member", () => {
  test("a lost record is found and repaired, although the member has the right value in its cache", async () => {
    const ledgers = await start();
    const { cluster } = ledgers;
    ledgers.disk("n2").records.apply([[ledgers.recordOf("n2", "k100")[0], undefined]]);
    const { members } = await ledgers.verify();
    expect(members[1]?.differences[0]).toMatchObject({ table: "counts", first: "k100" });
    expect(ledgers.quarantined).toEqual(["n2"]);
    await cluster.clock.settle(cluster.node("n2").repair());
    expect(resultsOf(await ledgers.verify())).toEqual(ALL_EQUAL);
  });

  test.each<[string, (path: string, value: Uint8Array) => [string, Uint8Array | undefined][]]>([
    ["value", (path, value) => [[path, flipped(value)]]],
    [
      "key",
      (path, value) => [
        [path, undefined],
        [path.replace("k100", "k10p"), value],
      ],
    ],
  ])("a changed bit in a %s is found, and needs no operator", async (_, damage) => {
    const ledgers = await start();
    ledgers.disk("n2").records.apply(damage(...ledgers.recordOf("n2", "k100")));
    const { members } = await ledgers.verify();
    expect(members[1]?.differences[0]).toMatchObject({ table: "counts", first: "k100" });
    expect(ledgers.quarantined).toEqual([]);
    expect(resultsOf(await ledgers.verify())).toEqual(ALL_EQUAL);
  });

  test("a cluster of one member finds the damage too, and goes on", async () => {
    const ledgers = await Ledgers.start({ size: 1 });
    const [path, value] = ledgers.recordOf("n1", "k100");
    ledgers.disk("n1").records.apply([[path, flipped(value)]]);
    expect((await ledgers.verify()).outcome).toBe("no-majority");
    await ledgers.add("k1");
  });
});

test.each([1, 3])("a pause of all %i members makes none of them silent or slow", async (size) => {
  const gate = Promise.withResolvers<void>();
  const ledgers = await Ledgers.start({
    size,
    change: (machine) => ({
      ...machine,
      async *records() {
        const records = machine.records?.() ?? [];
        await gate.promise;
        yield* records;
      },
    }),
  });
  const { clock } = ledgers.cluster;
  const verified = (await ledgers.cluster.leader()).verify();
  await clock.advance(500);

  clock.leap(60_000);
  await clock.advance(10);
  gate.resolve();

  const results = Object.values(resultsOf(await clock.settle(verified)));
  expect(results).toEqual(Array.from({ length: size }, () => "equal"));
});

describe("a member counts as unchecked", () => {
  test("if it is absent, and two others are no majority if they differ", async () => {
    const ledgers = await start();
    ledgers.cluster.crash("n3");
    expect(resultsOf(await ledgers.verify())).toEqual({ ...ALL_EQUAL, n3: "it does not respond" });
    await ledgers.fork({ n2: 5 });
    await ledgers.verify();
    expect((await ledgers.verify()).outcome).toBe("no-majority");
    expect(ledgers.quarantined).toEqual([]);
  });

  test.each<[string, Ledger["records"]]>([
    ["its state machine has no method records", undefined],
    [
      "it cannot read its state: «RAFT_APPLY_FAILED: no»",
      () => {
        throw new Error("no");
      },
    ],
    [
      "it is too slow",
      async function* () {
        yield await new Promise<never>(() => undefined);
      },
    ],
  ])("if %s, and it goes on", async (reason, records) => {
    const ledgers = await start({
      change: (machine, id) => (id === "n2" ? { ...machine, records } : machine),
    });
    expect(resultsOf(await ledgers.verify())).toEqual({ ...ALL_EQUAL, n2: reason });
    await ledgers.add("k1");
  });

  test("a leader that has missed the last result ends no quarantine", async () => {
    const ledgers = await start({
      size: 5,
      policy: ({ type }, _, to) => (type === "Verdict" && to === "n5" ? [] : [0]),
    });
    const { cluster } = ledgers;
    await ledgers.fork({ n2: 5 });
    await cluster.shutDown("n5");
    await cluster.clock.settle(cluster.node("n1").verify());
    await cluster.clock.until(() => ledgers.quarantined.length > 0);
    await cluster.boot("n5");
    await cluster.clock.settle(cluster.node("n5").ready());
    await cluster.clock.settle(cluster.node("n1").transferLeadership("n5"));
    expect(cluster.node("n5").status().verification).toBeUndefined();

    cluster.cutOff("n2");
    await ledgers.verify();
    cluster.network.healAll();
    await cluster.clock.until(
      () => cluster.node("n2").status().verification?.members[1]?.result === "unchecked",
    );

    expect(ledgers.quarantined).toEqual(["n2"]);
  });

  test("an absent member ends no quarantine", async () => {
    const ledgers = await start();
    await ledgers.fork({ n2: 5 });
    await ledgers.verify();
    ledgers.cluster.crash("n3");
    await ledgers.verify();
    expect(ledgers.quarantined).toEqual(["n2"]);
  });
});

test("a check ends with RAFT_NOT_LEADER when its leader is replaced, and no member waits for its index", async () => {
  const ledgers = await start();
  const { cluster } = ledgers;
  await expect(cluster.clock.settle(cluster.node("n2").verify())).rejects.toMatchObject({
    code: "RAFT_NOT_LEADER",
  });
  cluster.cutOff("n1");
  await expect(cluster.clock.settle(cluster.node("n1").verify())).rejects.toMatchObject({
    code: "RAFT_NOT_LEADER",
  });
  cluster.network.healAll();
  await cluster.leader(cluster.node("n1"));
  await ledgers.add("k1");
  expect(resultsOf(await ledgers.verify())).toEqual(ALL_EQUAL);
});

test("the first check is after ten minutes by default, and the next one a day later, also across restarts", async () => {
  const ledgers = await start({
    node: {
      verifyEveryMs: undefined,
      electionTimeoutMs: 100_000,
      heartbeatIntervalMs: 30_000,
      tuning: { invariants: "cheap" },
    },
  });
  const { cluster } = ledgers;
  const times = new Set<number>();
  const note = (message: unknown): void => void times.add((message as { time: number }).time);
  subscribe("quorate:verification", note);
  onTestFinished(() => void unsubscribe("quorate:verification", note));
  await cluster.clock.advance(700_000);
  expect(times.size).toBe(1);
  for (const id of cluster.ids) cluster.crash(id);
  for (const id of cluster.ids) await cluster.boot(id);
  await cluster.clock.advance(DAY_MS - 800_000);
  expect(times.size).toBe(1);
  await cluster.clock.advance(900_000);
  expect(times.size).toBe(2);
});

test("the metrics and the page get the result", async () => {
  const metrics = new Metrics();
  onTestFinished(() => metrics.stop());
  const ledgers = await start({ size: 5 });
  await ledgers.fork({ n2: 5 });
  ledgers.cluster.crash("n5");
  await ledgers.verify();
  await ledgers.verify();
  expect(metrics.text().split("\n")).toEqual(
    expect.arrayContaining([
      'quorate_states_equal{member="n1"} 0',
      'quorate_unchecked_members{member="n1"} 1',
      'quorate_state_differs{member="n1"} 0',
      'quorate_state_differs{member="n2"} 1',
      'quorate_quarantined{member="n2"} 1',
    ]),
  );
  const traffic = { writes: 0, writeMs: 0, reads: 0, readMs: 0 };
  const status = { ...ledgers.cluster.node("n1").status(), traffic };
  const answer = { address: "n1:1", status, isAnswering: true, problem: undefined };
  expect(checkOf([answer])).toMatchObject({
    outcome: "different",
    differing: ["n2"],
    unchecked: ["n5"],
  });
});

test("jsonState takes part, and shows the field that a read has changed", async () => {
  const cluster = await Cluster.start({
    node: () => ({
      stateMachine: jsonState({
        name: "unnamed",
        initial: { count: 0, seats: { A1: 0, B2: 0, C3: 0 } },
        commands: { book: (state) => (state.count += 1) },
      }) as unknown as Ledger,
    }),
  });
  const leader = await cluster.leader();
  await cluster.clock.settle(leader.propose(jsonCommand("book")));
  for (const [skew, id] of cluster.ids.entries()) {
    const spoil = withBareState(({ seats }: { seats: { B2: number } }) => (seats.B2 = skew));
    await cluster.clock.settle(cluster.node(id).read(spoil as never));
  }
  const { outcome, members } = await cluster.clock.settle(leader.verify());
  expect(outcome).toBe("no-majority");
  expect(members[1]?.differences).toEqual([
    { table: "state", first: "seats.B2", last: "seats.B2" },
  ]);
});

test("a busy member rests twice as long as it works if a caller waits for the check, and otherwise nine times", async () => {
  const restsMs: number[] = [];
  const ledgers: Ledgers = await Ledgers.start({
    size: 1,
    node: { verifyEveryMs: 10_000 },
    change: (machine) => ({
      ...machine,
      async *records() {
        const { cluster } = ledgers;
        yield [];
        await cluster.node("n1").propose(Buffer.from("k000"));
        cluster.clock.leap(20);
        const restsFrom = cluster.clock.now();
        yield [];
        restsMs.push(cluster.clock.now() - restsFrom);
      },
    }),
  });

  await ledgers.cluster.clock.advance(11_000);
  await ledgers.verify();

  expect(restsMs).toEqual([180, 40]);
});
