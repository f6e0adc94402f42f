/** `simulate` with the definition of `replicate`, and with `jsonState`. */
// @module-tag slow

import { expect, onTestFinished, test, vi } from "vitest";
import { simulate } from "../../../sim/simulate/index.ts";
import { jsonCommand, jsonState } from "../../../src/raft/index.ts";

const SHORT = { durationMs: 800, shrinkRuns: 0, seed: 20 };

test("a correct definition passes, with typed commands, results and reads", async () => {
  const { answered } = await simulate({
    ...SHORT,
    machine: {
      initial: { seen: new Set<number>(), max: Infinity },
      apply: ({ seen }, n: number) => seen.add(n),
    },
    async workload({ propose, read, random }) {
      const n = random.below(9);
      expect((await propose(n)).has(n)).toBe(true);
      expect(await read(({ seen }) => seen.has(n))).toBe(true);
    },
    invariant: ({ machine }) => expect(machine.query().max).toBe(Infinity),
  });

  expect(answered).toBeGreaterThan(0);
});

test.each([1, 2, 3])("a counter outside of the state is found with seed %i", async (seed) => {
  const running = simulate({
    seed,
    shrinkRuns: 0,
    machine() {
      let next = 0;
      return jsonState({
        name: "test",
        initial: { id: 0 },
        apply: (state) => void (state.id = ++next),
      });
    },
    workload: ({ propose }) => propose(jsonCommand(1)),
    invariant: ({ machine }) => expect(machine.query().id).toBeGreaterThan(0),
  });

  await expect(running).rejects.toThrow("variables outside of the state");
});

test("the report shows a difference at the end of a long state, also without faults", async () => {
  const running = simulate({
    ...SHORT,
    profile: "calm",
    shrinkRuns: 0,
    machine() {
      let next = 0;
      const initial = { a: "a".repeat(300), id: 0 };
      return jsonState({ name: "test", initial, apply: (state) => void (state.id = ++next) });
    },
    workload: ({ propose }) => propose(jsonCommand(1)),
  });

  await expect(running).rejects.toThrow(/restarts from the snapshot.*from byte 3\d\d on/);
});

test.each<[string, (list: unknown[]) => unknown]>([
  ["state[0] is an instance of RegExp", (list) => list.push(/a/)],
  ["apply has changed the state, and then thrown", (list) => list.push(1) && JSON.parse("{")],
])("the report says that %s, after some progress and with plain JSON", async (text, apply) => {
  const write = vi.spyOn(process.stderr, "write").mockReturnValue(true);
  onTestFinished(() => write.mockRestore());

  const running = simulate({
    ...SHORT,
    shrinkRuns: 2,
    machine: { initial: [] as unknown[], apply },
    workload: ({ propose }) => propose({ type: "add" }),
  });

  await expect(running).rejects.toThrow(text);
  await expect(running).rejects.toThrow('propose {"type":"add"}');
  expect(write).toHaveBeenCalledWith(expect.stringContaining("1 of at most 2"));
});
