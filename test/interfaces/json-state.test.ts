/** `jsonState`: a state machine for plain JSON. */

import { describe, expect, test } from "vitest";
import { jsonCommand, jsonState } from "../../src/interfaces/json-state.ts";
import type { AppliedCommand, StateMachine } from "../../src/interfaces/state-machine.ts";
import { stateMachineConformance } from "../../src/testing/index.ts";

type Totals = Record<string, number>;

interface Addition {
  readonly name: string;
  readonly by: number;
}

const INITIAL: Totals = { start: 1 };

function totals(): StateMachine<number | undefined, void, Totals> {
  return jsonState({
    initial: INITIAL,
    apply: (state, { name, by }: Addition) => (state[name] = (state[name] ?? 0) + by),
  });
}

function entry(index: number, payload: Uint8Array): AppliedCommand {
  return { index, term: 1, time: index, payload };
}

describe("a jsonState", () => {
  const cases = stateMachineConformance({
    create: totals,
    commands: (seed) =>
      Array.from({ length: 30 }, (_, n) => jsonCommand({ name: `key ${(seed + n) % 7}`, by: n })),
    queries: () => [undefined],
  });
  test.each(cases.map(({ name, run }) => [name, run] as const))("%s", async (_, run) => {
    await expect(run()).resolves.toBeUndefined();
  });
});

test("a command that is not JSON has the result undefined and changes nothing", async () => {
  const machine = totals();
  const results = machine.apply([
    entry(1, Buffer.from("{")),
    entry(2, jsonCommand({ name: "a", by: 2 })),
  ]);
  expect(results).toEqual([undefined, 2]);
  expect(machine.query()).toEqual({ start: 1, a: 2 });
});

test("machines share neither the initial state nor the answers to queries", async () => {
  const [one, other] = [totals(), totals()];
  await one.apply([entry(1, jsonCommand({ name: "start", by: 1 }))]);
  Object.assign(await one.query(), { start: 100 });
  expect([await one.query(), await other.query(), INITIAL]).toEqual([
    { start: 2 },
    { start: 1 },
    { start: 1 },
  ]);
});

test("a command without a JSON form is rejected when it is created", () => {
  const error = { code: "RAFT_INVALID_COMMAND", outcome: "rejected" };
  expect(() => jsonCommand(undefined)).toThrow(expect.objectContaining(error));
});
