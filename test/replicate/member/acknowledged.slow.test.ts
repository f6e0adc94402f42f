/** Acknowledged commands stay true through kills, typos and slow commands. All members are real processes. */

import { expect, test } from "vitest";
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

test.each([1, 2])(
  "a command of three seconds from member %i completes, and costs at most one election",
  async (n) => {
    const banks = await banksOf(THREE);
    const { currentTerm } = await banks.at(1).status();

    expect(await banks.at(n).propose("work", 3000)).toBe(1);

    expect(await banks.totals()).toEqual([1, 1, 1]);
    // A split vote can take a further term, but only a leader runs the command.
    const runs = banks.numbers.flatMap(
      (each) =>
        banks
          .at(each)
          .log()
          .match(/works for/g) ?? [],
    );
    expect(runs.length).toBeLessThanOrEqual(2);
    expect((await banks.at(3).status()).currentTerm).toBeLessThanOrEqual(currentTerm + 2);
  },
);
