/** Members that are started from old copies of their disks stop with advice, not with `RAFT_INTERNAL`. */

import { expect, test } from "vitest";
import type { MemoryDisk } from "../../../../src/raft/storage/memory.ts";
import { copyOf as copyOfDisk } from "../../../store/support/copies.ts";
import { Cluster } from "../../../support/cluster.ts";
import { bytes } from "../support/outcome.ts";

/** Stops a member, copies its disk, and starts it again. */
async function copyOf(cluster: Cluster, id: string): Promise<MemoryDisk> {
  await cluster.shutDown(id);
  const copy = await copyOfDisk(cluster.server(id).disk);
  await cluster.boot(id);
  return copy;
}

async function write(cluster: Cluster, commands: number): Promise<void> {
  await cluster.clock.advance(3000);
  const leader = await cluster.leader();
  for (let n = 0; n < commands; n += 1) await cluster.clock.settle(leader.propose(bytes("x")));
  await cluster.agreement();
}

function failuresIn(cluster: Cluster): readonly string[] {
  return cluster.running.flatMap(({ node: { failure } }) =>
    failure === undefined ? [] : [`${failure.code}: ${failure.message}`],
  );
}

test("a follower with an old copy of its disk stops, and says how to replace it", async () => {
  const cluster = await Cluster.start();
  const id = (await cluster.leader()).id === "n1" ? "n2" : "n1";
  const copy = await copyOf(cluster, id);
  await write(cluster, 3);
  await cluster.shutDown(id);

  await cluster.boot(id, copy);
  await cluster.clock.advance(1000);

  expect(failuresIn(cluster)).toEqual([
    expect.stringMatching(
      `^RAFT_COPIED_DATA: the data of ${id} is an old copy.*"quorate members replace ${id}"`,
    ),
  ]);
});

test("no choice of old copies stops a member with RAFT_INTERNAL", async () => {
  const failures = new Set<string>();
  for (let seed = 1; seed <= 16; seed += 1) {
    const cluster = await Cluster.start({ seed, node: { tuning: { invariants: "cheap" } } });
    const below = (limit: number): number => Math.floor(cluster.random() * limit);
    await write(cluster, 1);
    const copies = [await copyOf(cluster, "n1"), await copyOf(cluster, "n2")];
    await write(cluster, 1 + below(10));
    await cluster.stop();
    await cluster.boot("n1", copies[0]);
    await cluster.boot("n2", below(4) > 0 ? copies[1] : undefined);
    if (below(4) > 0) await write(cluster, below(20));

    await cluster.boot("n3");
    await cluster.clock.advance(3000);
    for (const { node } of cluster.running) node.propose(bytes("y")).catch(() => undefined);
    await cluster.clock.advance(3000);

    for (const failure of failuresIn(cluster)) {
      expect(failure, `seed ${seed}`).toMatch(
        /^RAFT_COPIED_DATA: .*"quorate (backup|members replace)/,
      );
      failures.add(failure.slice(failure.indexOf("to report (")));
    }
  }
  // The leader and the followers each have a rule that notices it.
  expect([...failures].join()).toContain("acknowledges only entries of this leader");
  expect([...failures].join()).toContain("Leader Completeness");
});
