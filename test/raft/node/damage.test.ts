/** A member whose state is damaged, and whose log is intact (rule 147). */
// @module-tag slow

import { expect, test } from "vitest";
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
])(
  "damage that %s meets stops the member with RAFT_STATE_DAMAGED, and a restart heals it",
  async (_, use) => {
    const ledgers = await start();
    const { cluster } = ledgers;
    // The restart empties the cache.
    cluster.crash("n2");
    damage(ledgers, "n2");
    const { node } = await cluster.boot("n2");
    await cluster.clock.settle(node.ready());
    const stopped = new Promise((resolve) => node.once("stopped", resolve));

    use(ledgers).catch(() => undefined);

    expect(await cluster.clock.settle(stopped)).toMatchObject({
      code: "RAFT_STATE_DAMAGED",
      message: expect.stringContaining("the next start rebuilds the state"),
    });
    await cluster.clock.settle((await cluster.boot("n2")).node.ready());
    expect(resultsOf(await ledgers.verify())).toEqual(ALL_EQUAL);
  },
);

test("a start that meets damage rejects with RAFT_STATE_DAMAGED, and the next one succeeds", async () => {
  const ledgers = await start();
  const { cluster } = ledgers;
  await ledgers.verify();
  cluster.crash("n2");
  const { records } = ledgers.disk("n2");
  const all = [...records.pages({ start: "data/", end: "data0", reverse: false })].flat();
  records.apply(
    all.flatMap(([path]) => (path.includes("~~note") ? [[path, Buffer.from("wrong")]] : [])),
  );

  await expect(cluster.boot("n2")).rejects.toMatchObject({ code: "RAFT_STATE_DAMAGED" });

  await cluster.clock.settle((await cluster.boot("n2")).node.ready());
});
