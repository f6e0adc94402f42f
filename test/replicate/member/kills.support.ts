/** Kills all members under load, and counts the lost writes. */

import { expect } from "vitest";
import { banksOf } from "./banks.ts";

/** Resolves with the acknowledged commands that a member lacks after a kill. */
export async function lostIn(size: number, kills: number): Promise<unknown[]> {
  const lost: unknown[] = [];
  const banks = await banksOf(Array.from({ length: size }, () => "right" as const));
  const booked: number[] = [];
  let sent = 0;
  for (let round = 0; round < kills; round += 1) {
    const killAt = sent + 300 + ((37 * round) % 100);
    let killed: Promise<unknown> | undefined;
    const load = async (caller: number): Promise<void> => {
      const bank = banks.at(1 + (caller % size));
      while (killed === undefined) {
        const id = (sent += 1);
        if (id === killAt) killed = banks.killAll();
        // One command in a hundred throws, and one is refused.
        const call = [["fail"], ["deposit", -1]][id % 100];
        await bank.propose(...(call ?? ["book", id])).then(
          () => booked.push(id),
          () => undefined,
        );
      }
    };
    await Promise.all(Array.from({ length: 48 }, (_, caller) => load(caller)));
    await killed;

    for (const bank of await banks.startAll("right"))
      lost.push(...((await bank.ask("missing", booked)) as number[]));
  }
  expect(booked.length).toBeGreaterThan(200 * kills);
  return lost;
}
