/** Acknowledged commands stay true through kills, typos and slow commands. All members are real processes. */

import { describe, expect, test } from "vitest";
import { banksOf, repeat } from "./banks.ts";

const THREE = ["right", "right", "right"] as const;

test.each([1, 3])(
  "%i members that are killed keep their payments, also with code that would refuse them",
  async (size) => {
    const banks = await banksOf(THREE.slice(0, size));
    await repeat(100, () => banks.at(1).propose("deposit", 100));
    await banks.killAll();

    await banks.startAll("refusing");

    expect(await banks.totals()).toEqual(banks.numbers.map(() => 10_000));
    await expect(banks.at(1).propose("deposit", 1)).rejects.toMatchObject({ code: "NOT_ALLOWED" });
  },
);

describe.each([1, 2])("a command of three seconds from member %i", (n) => {
  test("completes, and runs at most twice", async () => {
    const banks = await banksOf(THREE);

    expect(await banks.at(n).propose("work", 3000)).toBe(1);

    expect(await banks.totals()).toEqual([1, 1, 1]);
    const logs = banks.numbers.map((each) => banks.at(each).log());
    expect(logs.join().match(/works for/g)?.length).toBeLessThanOrEqual(2);
  });

  test("costs at most one election", async () => {
    // With the default times, a stall of a busy host causes elections of its own.
    const banks = await banksOf(THREE, { electionTimeoutMs: 1000, leaderGraceMs: 1000 });
    const before = await electionsOf(banks);

    expect(await banks.at(n).propose("work", 3000)).toBe(1);

    expect(await electionsOf(banks)).toBeLessThanOrEqual(before + 1);
  });
});

/** Counts the elections that were won. The term says less, because split votes can take any number of terms. */
async function electionsOf(banks: Awaited<ReturnType<typeof banksOf>>): Promise<number> {
  const won = await Promise.all(banks.numbers.map((n) => banks.at(n).ask("electionsWon")));
  return (won as number[]).reduce((sum, count) => sum + count);
}
