/** Tests the log storage with two crashes in a row. */

import assert from "node:assert/strict";
import { test } from "vitest";
import type { Crash } from "../../support/faulty-disk.ts";
import { LogWorld, perform, type Trouble } from "./log-world.ts";
import { CYCLE } from "./log-model.support.ts";

test("a log storage keeps all acknowledged writes after two crashes at any two calls", async () => {
  const CALLS = 30;
  for (let before = 0; before < CALLS; before += 1) {
    for (let between = 0; between < CALLS; between += 1) {
      const isKilledFirst = (before + between) % 2 === 0;
      const [first, second] = isKilledFirst ? CRASHES : CRASHES.toReversed();
      const world = new LogWorld({ seed: before * CALLS + between, segmentBytes: 8192 });
      await world.open();
      world.expect([crashAfter(before, first), crashAfter(between, second)]);
      for (let cycle = 0; world.faults < 2; cycle += 1) {
        assert.ok(cycle < 20, "both crashes happen");
        for (const step of CYCLE) await perform(world, step);
      }
      await world.finish();
    }
  }
});

const CRASHES: readonly Crash[] = ["kill", "power"];

function crashAfter(after: number, how: Crash = "power"): Trouble {
  return { on: "all", after, fault: how, end: how };
}
