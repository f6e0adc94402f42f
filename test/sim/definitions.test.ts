/** The profile `definitions`, and a bug that it has found. */

import { expect, test } from "vitest";
import { generate } from "../../sim/simulator/profiles/generate.ts";
import { runProfile } from "../../sim/simulator/profiles/run.ts";
import { Machine } from "../../src/raft/json/machine.ts";

test("seeds with exceptions and a switch violate no property @slow", async () => {
  const errors = new Set<string | undefined>();

  for (let seed = 7; seed <= 14; seed += 1) {
    const { violation, history } = await runProfile(generate(seed, { profile: "definitions" }));
    expect(violation).toBeUndefined();
    for (const { error } of history) errors.add(error);
  }

  expect(errors).toContain("RAFT_APPLY_FAILED");
  expect(errors).toContain("RAFT_OTHER_RELEASE");
});

test("a second confirmation of the same exceptions has no effect", async () => {
  const machine = new Machine({ name: "test", initial: {}, apply: () => JSON.parse("{") });
  const apply = (index: number, text: string) =>
    machine.apply([{ index, term: 1, time: 0, payload: Buffer.from(text) }]);
  await apply(1, "0");
  const decision = { type: "exceptions", after: 1, exceptions: machine.header.exceptions };

  for (const index of [2, 3]) await apply(index, `=${JSON.stringify(decision)}`);

  expect(machine.doubt).toBeUndefined();
});
