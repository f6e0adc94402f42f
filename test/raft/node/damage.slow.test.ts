/** A member whose state is damaged, and whose log is intact (rule 147). */

import { expect, test } from "vitest";
import { RaftError } from "../../../src/raft/errors.ts";
import { loadWhenOpen } from "../../../src/tables/load-when-open.ts";
import { Ledgers, resultsOf } from "./support/ledger.ts";

const ALL_EQUAL = { n1: "equal", n2: "equal", n3: "equal" };

function damage(ledgers: Ledgers, id: string, key = "k100"): void {
  const [path, value] = ledgers.recordOf(id, key);
  const { records } = ledgers.disk(id);
  records.apply([[path, value.with(0, (value[0] ?? 0) ^ 1)]]);
  records.sync();
}

/** Starts a cluster in which n1 leads. */
async function start(options?: Parameters<typeof Ledgers.start>[0]): Promise<Ledgers> {
  const ledgers = await Ledgers.start(options);
  const { cluster } = ledgers;
  await cluster.clock.settle((await cluster.leader()).transferLeadership("n1"));
  return ledgers;
}

/** The restart empties the cache. */
async function restartDamaged(ledgers: Ledgers, id: string): Promise<void> {
  const { cluster } = ledgers;
  cluster.crash(id);
  damage(ledgers, id);
  await cluster.clock.settle((await cluster.boot(id)).node.ready());
}

const failuresOf = ({ cluster }: Ledgers) =>
  cluster.ids.flatMap((id) => cluster.node(id).failure ?? []);

test("a leader that a check finds damaged hands over and heals without a stop", async () => {
  const ledgers = await start();
  damage(ledgers, "n1");

  await ledgers.verify();

  expect((await ledgers.cluster.leader()).id).not.toBe("n1");
  await ledgers.cluster.clock.advance(2000);
  expect(resultsOf(await ledgers.verify())).toEqual(ALL_EQUAL);
  expect(failuresOf(ledgers)).toEqual([]);
});

test("two damaged members keep their states while the intact one is away, try less and less often, and heal when it returns", async () => {
  const ledgers = await start({ node: { heartbeatIntervalMs: 160 } });
  const { cluster } = ledgers;
  const attempts = () => cluster.log.filter((line) => line.includes("is being repaired")).length;
  cluster.crash("n3");
  damage(ledgers, "n1", "k001");
  damage(ledgers, "n2", "k002");
  await ledgers.verify();

  await cluster.clock.advance(120_000);
  const early = attempts();
  await cluster.clock.advance(120_000);

  expect(attempts() - early).toBeLessThan(early);
  expect(failuresOf(ledgers)).toEqual([]);
  await cluster.boot("n3");
  await cluster.clock.advance(180_000);
  expect(resultsOf(await ledgers.verify())).toEqual(ALL_EQUAL);
});

test.each<[string, (ledgers: Ledgers) => Promise<unknown>]>([
  ["a query", ({ cluster }) => cluster.node("n2").read(undefined)],
  ["a command", async ({ cluster }) => (await cluster.leader()).propose(Buffer.from("k100"))],
  [
    "a backup",
    async ({ cluster }) => {
      for await (const _ of (await cluster.node("n2").capture()).chunks) continue;
    },
  ],
])("damage that %s meets stops no member, and heals", async (_, use) => {
  const ledgers = await start();
  const { cluster } = ledgers;
  await restartDamaged(ledgers, "n2");

  use(ledgers).catch(() => undefined);

  await cluster.clock.advance(5000);
  expect(cluster.log.join()).toContain("has replaced its state");
  expect(resultsOf(await ledgers.verify())).toEqual(ALL_EQUAL);
  expect(failuresOf(ledgers)).toEqual([]);
});

test("a member whose start meets damage heals", async () => {
  const ledgers = await start();
  const { cluster } = ledgers;
  await ledgers.verify();
  cluster.crash("n2");
  const { records } = ledgers.disk("n2");
  const all = [...records.pages({ start: "data/", end: "data0", reverse: false })].flat();
  records.apply(
    all.flatMap(([path]) => (path.includes("~~metadata") ? [[path, Buffer.from("wrong")]] : [])),
  );

  const { node } = await cluster.boot("n2");

  expect(node.status().waitingFor).toContain("its state is damaged");
  await cluster.clock.settle(node.ready());
  expect(resultsOf(await ledgers.verify())).toEqual(ALL_EQUAL);
});

test("a leader that halts in the middle of a batch applies each command once, when the intact member is back", async () => {
  const ledgers = await start();
  const { cluster } = ledgers;
  await restartDamaged(ledgers, "n1");
  await restartDamaged(ledgers, "n2");
  cluster.crash("n3");
  await cluster.clock.advance(5000);
  const leader = await cluster.leader();

  const calls = ["k099", "k100"].map((key) => leader.propose(Buffer.from(key)));

  for (const call of await cluster.clock.settle(Promise.allSettled(calls)))
    expect(call).toMatchObject({ reason: { outcome: "unknown" } });
  await cluster.clock.advance(30_000);
  expect(leader.status().waitingFor).toContain("quorate backup");
  await cluster.boot("n3");
  await cluster.clock.advance(120_000);
  expect(resultsOf(await ledgers.verify())).toEqual(ALL_EQUAL);
  expect((await cluster.clock.settle(leader.read(undefined))).answer).toEqual(["2"]);
  expect(failuresOf(ledgers)).toEqual([]);
});

test("a member whose flush meets damage heals", async () => {
  let damaged: Error | undefined;
  let isDue = false;
  const ledgers = await start({
    change: (machine, id) => {
      if (id !== "n2" || machine.durable === undefined) return machine;
      const durable = loadWhenOpen(machine.durable, () => undefined);
      const flush: typeof durable.flush = async (...given) => {
        if (!isDue) return await durable.flush(...given);
        throw (damaged = new RaftError("RAFT_CORRUPT", "a compaction has failed"));
      };
      const restore: typeof machine.restore = (chunks) => {
        [isDue, damaged] = [false, undefined];
        return machine.restore(chunks);
      };
      return { ...machine, restore, durable: { ...durable, flush, damage: () => damaged } };
    },
  });
  isDue = true;

  await ledgers.verify();

  await ledgers.cluster.clock.advance(5000);
  expect([isDue, failuresOf(ledgers)]).toEqual([false, []]);
  expect(resultsOf(await ledgers.verify())).toEqual(ALL_EQUAL);
});

test("a member checks its files after its start and then hourly, at 1 MB per second", async () => {
  const times: number[] = [];
  let clock: { now(): number } | undefined;
  const now = (): number => clock?.now() ?? 0;
  const checkAll = async (pace: (bytes: number) => Promise<void>): Promise<void> => {
    const startedAt = now();
    await pace(60_000_000).catch(() => undefined);
    times.push(Math.round((now() - startedAt) / 1000));
  };
  const files = { checkAll, async drop() {}, async dropOthers() {}, async find() {} };
  const { cluster } = await Ledgers.start({
    size: 1,
    change: (machine) => Object.assign(machine, { raftHooks: { files } }),
  });
  ({ clock } = cluster);

  await cluster.clock.advance(3_700_000);
  expect(times).toHaveLength(1);
  await cluster.clock.advance(100_000);

  expect(times.slice(1)).toEqual([60]);
});
