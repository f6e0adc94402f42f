/** Makes members with a wrong state, and interrupts their repair. */

import { expect } from "vitest";
import { Ledgers } from "./support/ledger.ts";

export type Options = NonNullable<Parameters<typeof Ledgers.start>[0]>;

/** Starts a cluster in which k100 is 2, but 6 on the members that are `wrong`. */
export async function forked(wrong: readonly string[], options: Options = {}): Promise<Ledgers> {
  const ledgers = await Ledgers.start(options);
  await ledgers.fork(Object.fromEntries(wrong.map((id) => [id, 5])));
  // The wrong value gets into a snapshot.
  await ledgers.add(...Array.from({ length: 60 }, (_, at) => `x${at}`));
  await ledgers.verify();
  return ledgers;
}

export async function valueAt({ cluster }: Ledgers, id: string): Promise<number> {
  await cluster.clock.settle(cluster.node(id).ready());
  const { answer } = await cluster.clock.settle(cluster.node(id).read(undefined));
  return Number(answer[0]);
}

/** Cuts the power at each `stride`-th step of a repair, and checks the member after each restart. */
export async function expectSafeRepairs(stride: number): Promise<void> {
  const outcomes = new Set<string>();
  for (let steps = 0, isDone = false; !isDone; steps += stride) {
    const ledgers = await forked(["n2"]);
    const { cluster } = ledgers;
    const disk = ledgers.disk("n2");
    let left = steps;
    disk.onStep = () => {
      if (left-- !== 0) return;
      disk.crash();
      cluster.crash("n2");
    };
    let isRepaired = false;
    cluster
      .node("n2")
      .repair()
      .then(
        () => (isRepaired = true),
        () => undefined,
      );
    await cluster.clock.advance(3000);
    disk.onStep = () => undefined;
    isDone = left >= 0;
    if (isDone) expect(isRepaired).toBe(true);
    else await cluster.boot("n2");
    const isQuarantined = ledgers.quarantined.length > 0;
    await cluster.agreement();
    if (isQuarantined) await cluster.clock.settle(cluster.node("n2").repair());
    outcomes.add(String(isQuarantined));
    expect([steps, await valueAt(ledgers, "n2")]).toEqual([steps, 2]);
  }
  expect(outcomes.size).toBe(2);
}
