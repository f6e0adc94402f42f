/** The profiles `definitions` and `mistakes`, and a bug that the first has found. */

import { expect, onTestFinished, test, vi } from "vitest";
import { generate } from "../../sim/simulator/profiles/generate.ts";
import { runProfile } from "../../sim/simulator/profiles/run.ts";
import { windowOf } from "../../sim/simulator/schedule/schedule-edits.ts";
import { Replicas } from "../../sim/simulator/raft/replicas.ts";
import { Machine } from "../../src/raft/definition/machine.ts";

test("seeds with exceptions and a switch violate no property @slow", async () => {
  const errors = new Set<string | undefined>();

  for (let seed = 7; seed <= 14; seed += 1) {
    const { violation, history } = await runProfile(generate(seed, { profile: "definitions" }));
    expect(violation).toBeUndefined();
    for (const { error } of history) errors.add(error);
  }

  expect(errors).toContain("RAFT_APPLY_FAILED");
  expect(errors).toContain("RAFT_VERSION_MISMATCH");
});

test("seeds with changed code keep what was acknowledged, and the operator follows advice @slow", async () => {
  const steps: string[] = [];

  for (let seed = 1; seed <= 8; seed += 1) {
    const { violation } = await runProfile(generate(seed, { profile: "mistakes" }), {
      onEvent: (event) => {
        if (event.type === "operator") steps.push(event.text);
      },
    });
    expect(violation).toBeUndefined();
  }

  expect(steps.join()).toMatch(/starts n\d with the code/);
  expect(steps.join()).toMatch(/after its repair/);
});

test("a shorter run of mistakes with another seed begins with the same deployments @slow", async () => {
  const deploy = vi.spyOn(Replicas.prototype, "deploy");
  onTestFinished(() => deploy.mockRestore());
  const drawn = { ...generate(1, { profile: "mistakes" }), operations: [], liveness: false };
  await runProfile(drawn);
  const all = deploy.mock.calls.splice(0);

  await runProfile({ ...windowOf(drawn, 0, drawn.durationMs / 2), seed: 2 });

  expect(deploy.mock.calls).toEqual(all.slice(0, Math.max(1, deploy.mock.calls.length)));
  expect(deploy.mock.calls.length).toBeLessThan(all.length);
});

test("a second confirmation of the same exceptions has no effect", async () => {
  const commands = { fail: () => JSON.parse("{") as unknown };
  const machine = new Machine({ name: "test", initial: {}, commands });
  const apply = (index: number, payload: Buffer) =>
    machine.apply([{ index, term: 1, time: 0, payload }]);
  await apply(1, Buffer.from(machine.parse("fail", undefined)));
  expect(machine.cause).toBeDefined();
  const decision = { type: "exceptions", after: 1, exceptions: machine.header.exceptions };

  for (const index of [2, 3]) await apply(index, Buffer.from(`=${JSON.stringify(decision)}`));

  expect(machine.cause).toBeUndefined();
});
