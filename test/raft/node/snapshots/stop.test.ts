/** A member stops while its state machine does work that grows with the state. */

import { expect, test } from "vitest";
import { pause } from "../../../../src/raft/util/scope.ts";
import { Cluster } from "../../../support/cluster.ts";
import { DurableJournal } from "../../../support/durable-journal.ts";
import { Journal } from "../../../support/journal.ts";
import { bytes } from "../support/outcome.ts";

test("stop ends a restore at its next chunk, and the next start restores the snapshot", async () => {
  const cluster = await Cluster.start({
    size: 1,
    node: { snapshot: { everyEntries: 1 } },
    machine: () => new Journal({ ballastBytes: 4 * 2 ** 20 }),
  });
  const { clock } = cluster;
  await clock.settle((await cluster.leader()).propose(bytes("x")));
  await clock.advance(100);
  await cluster.stop();
  let chunksRead = 0;
  const stateMachine = Object.assign(new Journal(), {
    async restore(chunks: AsyncIterable<Uint8Array>) {
      for await (const _ of chunks) await pause(clock, 1000 * (chunksRead += 1));
    },
  });
  const { node } = await cluster.boot("n1", undefined, { stateMachine });
  await clock.until(() => chunksRead === 1);

  await cluster.stop();

  expect([chunksRead, node.failure]).toEqual([1, undefined]);
  await cluster.boot("n1");
  await clock.settle(cluster.node("n1").ready());
  expect(await cluster.agreement()).toHaveLength(1);
});

test("stop interrupts a durable state before it waits for a flush", async () => {
  let interrupt: (() => void) | undefined;
  const onFlush = () =>
    new Promise<void>((_, reject) => (interrupt = () => reject(new Error("stopped"))));
  const machine = new DurableJournal({ saved: undefined }, { onFlush });
  machine.durable.interrupt = () => interrupt?.();
  const cluster = await Cluster.start({
    size: 1,
    node: { snapshot: { everyEntries: 1 } },
    machine: () => machine,
  });
  await cluster.clock.until(() => interrupt !== undefined);

  await cluster.stop();

  expect([machine.isOpen, cluster.node("n1").failure]).toEqual([false, undefined]);
});
