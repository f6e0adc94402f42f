/** Tests a spare node in a simulated cluster that was upgraded. */

import { expect, test } from "vitest";
import { runApplication } from "../../../../sim/simulator/cluster/run.ts";
import { generate } from "../../../../sim/simulator/profiles/generate.ts";
import { kvApplication } from "../../../../sim/simulator/store/application.ts";

test("an upgraded cluster can add a spare node that has never restarted", async () => {
  const schedule = { ...generate(2, { profile: "members" }), upgrades: true };

  expect((await runApplication(kvApplication, schedule)).violation).toBeUndefined();
});
