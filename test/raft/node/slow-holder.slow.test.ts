/** A member that holds a read lease and has a slow disk, in virtual time. */

import { expect, test } from "vitest";
import { Cluster } from "../../support/cluster.ts";
import { bytes } from "./support/outcome.ts";

/** Starts a cluster that n1 leads and in which n3 reads. A sync takes 10 ms until the test changes `syncMs`. */
async function start() {
  const syncMs: Record<string, number> = { n1: 10, n2: 10, n3: 10 };
  const cluster: Cluster = Cluster.prepare({
    storage: (storage, id) => {
      const write = storage.write.bind(storage);
      let last = Promise.resolve();
      const sync = () =>
        new Promise<void>((resolve) => cluster.clock.setTimer(syncMs[id] ?? 0, resolve));
      return Object.assign(storage, {
        write: (given) => (last = last.then(sync).then(() => write(given))),
      } satisfies Partial<typeof storage>);
    },
  });
  for (const id of cluster.ids) await cluster.boot(id);
  const { clock } = cluster;
  await clock.settle((await cluster.leader()).transferLeadership("n1"));
  const [leader, reader] = [cluster.node("n1"), cluster.node("n3")];
  for (const node of [leader, reader])
    node.setReadLeaseHolder({ isReading: () => true, onTurn() {}, onInvalid() {} });
  await clock.advance(500);
  const holds = (): boolean => clock.now() < reader.state.readLease.until;

  /** Writes for a while, and returns the median duration. Fails if a write is committed without the holder. */
  const write = async (ms: number, pauseMs = 50): Promise<number> => {
    const durations: number[] = [];
    for (const end = clock.now() + ms; clock.now() < end; await clock.advance(pauseMs)) {
      const startedAt = clock.now();
      await clock.settle(leader.propose(bytes("x")));
      durations.push(clock.now() - startedAt);
      if (holds())
        expect(reader.state.log.durableIndex).toBeGreaterThanOrEqual(leader.state.commitIndex);
    }
    return durations.toSorted((a, b) => a - b)[durations.length >> 1] ?? NaN;
  };
  const warnings = (): string[] => cluster.log.filter((line) => line.includes("no read lease"));
  return { syncMs, holds, write, warnings };
}

test("core rule 114: a holder with syncs of 40 ms loses its lease until it is fast again", async () => {
  const { syncMs, holds, write, warnings } = await start();
  const usual = await write(300);

  syncMs["n3"] = 40;
  expect(await write(1000)).toBeGreaterThan(3 * usual);
  await write(1500);
  expect(await write(17_000, 300)).toBeLessThanOrEqual(1.5 * usual);
  expect(warnings()).toEqual([expect.stringMatching(/^n3 delays most writes/)]);
  expect(holds()).toBe(false);

  syncMs["n3"] = 10;
  await write(17_000, 300);
  expect(holds()).toBe(true);
});

test.each([
  ["5 ms slower", { n3: 15 }],
  ["the leader, whose disk delays all results anyway,", { n1: 40 }],
  ["a third slower than the slow disks of the others", { n1: 60, n2: 60, n3: 80 }],
])("a holder that is %s keeps its lease", async (_, slower) => {
  const { syncMs, holds, write, warnings } = await start();
  Object.assign(syncMs, slower);

  await write(4000);

  expect([holds(), warnings()]).toEqual([true, []]);
});
