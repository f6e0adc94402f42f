/** The results of commands in a log of 0.4.0. Members of both builds must compute the same ones during an upgrade. */

import { crc32 } from "node:zlib";
import { expect, test } from "vitest";
import { Refusal } from "../../src/raft/index.ts";
import { stateMachineOf } from "../../src/replicate/definition/json-state.ts";
import type { MachineHost } from "../../src/raft/interfaces/hooks/supervised.ts";

const LARGE = "x".repeat(2 ** 20);

const commands = {
  small: () => 1,
  large: () => LARGE,
  refuse: () => new Refusal("BAD", { error: new Error("cannot be stored") }),
};

/** Returns the result of an entry that 0.4.0 has answered without a refusal. */
async function replayed(text: string): Promise<string | undefined> {
  const defined = stateMachineOf({ name: "old", initial: {}, commands });
  defined.formats.start({
    watermark: { lines: ["2"], erase() {} },
    logAtStart: { index: 2, term: 1 },
    savedIndex: () => 0,
  } as unknown as MachineHost);
  const begin = { type: "begin", version: 1, initial: {}, names: Object.keys(commands) };
  const entries = [`=${JSON.stringify(begin)}`, text].map((each, at) => ({
    index: at + 1,
    term: 1,
    time: 0,
    payload: Buffer.from(each),
  }));
  return (await defined.formats.apply(entries))[1];
}

test("a large result of a batch has the key that 0.4.0 gives it", async () => {
  expect(await replayed("*sender\nsmall\nlarge")).toBe(`1\n>3 ${crc32(JSON.stringify(LARGE))}`);
});

test("a refusal that cannot be stored is an error, as in 0.4.0, and does not stop the replay", async () => {
  expect(await replayed("\nrefuse")).toContain("the command was applied, but");
});
