/** Keeps delayed jobs in several lanes during a whole run, so that each snapshot replaces some. The model checks when they wake. */

import { pause } from "../../../../src/raft/util/scope.ts";
import { shrinks } from "../../schedule/limits.ts";
import { Rng } from "../../util/random.ts";
import { ignoreFault, says } from "../clients/process.ts";
import type { Feature } from "./feature.ts";

export const delays: Feature = {
  type: "delay",
  plan(schedule) {
    const { seed, profile, operations, limits, durationMs } = schedule;
    const rng = new Rng(seed, "generate delays");
    if (profile !== "snapshots" || shrinks(schedule, "delayLists") || !rng.chance(500_000))
      return schedule;
    const id = Math.max(0, ...operations.map((each) => each.id)) + 1;
    const program = { id, type: "delay", atMs: 0, client: 0, key: 0, deadlineMs: durationMs };
    // The lanes fit into memory, but a member loads only some of them in advance.
    const delayLists = rng.pick([8, 12]);
    return { ...schedule, limits: { ...limits, delayLists }, operations: [...operations, program] };
  },
  async *program({ store, clock, rng, ending, timeoutMs }) {
    yield says("begins to add delayed jobs");
    for (const deadline = clock.now() + timeoutMs; clock.now() < deadline && !ending.aborted;) {
      const priority = rng.pick(["low", "normal", "high"] as const);
      const options = { priority, delayMs: rng.below(2000), timeoutMs: 500 };
      await store
        .queue(`_delays${rng.below(2)}`)
        .enqueue(0, options)
        .catch(ignoreFault);
      await pause(clock, rng.below(200), ending);
    }
    return says("has added delayed jobs");
  },
};
