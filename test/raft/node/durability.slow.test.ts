/** Tests power failures of all members at any moment. */

import { expect, test } from "vitest";
import { Cluster } from "../../support/cluster.ts";
import { bytes } from "./support/outcome.ts";

test("rule 6: acknowledged commands survive a power failure of all members at any moment", async () => {
  for (let seed = 1; seed <= 15; seed += 1) {
    const cluster = await Cluster.start({
      seed,
      diskMs: (random) => Math.floor(random() * 12),
      node: {
        tuning: { maxWritesInFlight: seed % 2 === 0 ? 1 : 3 },
        snapshot: { everyEntries: 7 },
      },
    });
    const acknowledged: string[] = [];
    for (let life = 0; life < 3; life += 1) {
      const leader = await cluster.leader();
      for (let count = 0; count < 20; count += 1) {
        const command = `${life}.${count}`;
        void leader.propose(bytes(command)).then(
          ({ index }) => acknowledged.push(`${index}:${command}`),
          () => undefined,
        );
        await cluster.clock.advance(Math.floor(cluster.random() * 8));
      }
      for (const id of cluster.ids) cluster.crash(id);
      for (const id of cluster.ids) await cluster.boot(id);
    }

    await cluster.clock.settle((await cluster.leader()).propose(bytes("end")));
    const journal = new Set(await cluster.agreement());
    expect(acknowledged.length).toBeGreaterThan(5);
    const lost = acknowledged.filter((line) => !journal.has(line));
    expect({ seed, lost }).toEqual({ seed, lost: [] });
    await cluster.stop();
  }
});
