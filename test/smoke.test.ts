/** The tests that give the fast tier a whole cluster. The slow tier has many more of each kind. */

import { expect, test } from "vitest";
import { generate } from "../sim/simulator/profiles/generate.ts";
import { runProfile } from "../sim/simulator/profiles/run.ts";
import { Hosts } from "./system/process/hosts.ts";

test("a simulated cluster with faults violates no property", async () => {
  const { violation, counts } = await runProfile(generate(76, { durationMs: 1500, nodes: 3 }));

  expect(violation).toBeUndefined();
  expect(counts.committed).toBeGreaterThan(0);
});

test("three processes lose no write if their leader is killed", async () => {
  const ids = ["n1", "n2", "n3"];
  const hosts = await Hosts.cluster(ids, { killable: ids });

  await hosts.underLoad(ids, async (progress) => {
    const leader = await hosts.leader();
    const { id } = await leader.status();
    await leader.kill();
    await progress();
    await hosts.start(id, ...ids);
  });

  expect(await hosts.memberIds()).toEqual(ids);
});
