/** Puts the programs of features into a schedule. */

import type { PlannedOperation, Schedule } from "../../schedule/schedule.ts";
import { Rng } from "../../util/random.ts";
import type { Feature } from "./feature.ts";

/** Minimum deadline of the calls of a program. With less time, most programs would end at their first call. */
const MIN_PROGRAM_MS = 2000;

/** Time in milliseconds within which the programs of a group start. */
const GROUP_MS = 300;

/** Places the groups of these features, and then runs their other plans in order. */
export function withFeatures(schedule: Schedule, features: readonly Feature[]): Schedule {
  return features.reduce(
    (each, { plan }) => (typeof plan === "function" ? plan(each) : each),
    withGroups(schedule, features),
  );
}

/** Returns a plan that replaces `count` random calls of one type by programs, in `ppm` of a million seeds. */
export function replacing(call: string, type: string, count: number, ppm: number): Feature["plan"] {
  return (schedule) => {
    const rng = new Rng(schedule.seed, `generate ${type}s`);
    if (!rng.chance(ppm)) return schedule;
    const calls = schedule.operations.filter((each) => each.type === call);
    const chosen = new Set(rng.shuffled(calls).slice(0, count));
    const operations = schedule.operations.map((each) =>
      chosen.has(each) ? { ...each, type } : each,
    );
    return { ...schedule, operations };
  };
}

function withGroups(schedule: Schedule, features: readonly Feature[]): Schedule {
  const rng = new Rng(schedule.seed, "generate programs");
  const turns = features.flatMap(({ type, plan }) =>
    typeof plan === "function" ? [] : plan.turns.map((turn) => ({ ...plan, type, turn })),
  );
  const round = rng.shuffled(turns.toSorted((left, right) => left.turn - right.turn));
  let groups = 0;
  let group: Pick<PlannedOperation, "type" | "atMs" | "key">[] = [];
  const operations = schedule.operations.map((operation, at) => {
    const next = round[groups % round.length];
    if (operation.type !== "command" || next === undefined) return operation;
    // Seeds with few operations get programs, too.
    if (group.length === 0 && rng.chance(at < 60 ? 200_000 : 15_000)) {
      groups += 1;
      const { type, minSize, maxSize } = next;
      const size = minSize === maxSize ? minSize : rng.between(minSize, maxSize);
      const key = rng.below(3);
      group = Array.from({ length: size }, () => ({
        type,
        key,
        atMs: Math.max(0, operation.atMs - rng.below(GROUP_MS)),
      }));
    }
    const program = group.pop();
    const deadlineMs = Math.max(MIN_PROGRAM_MS, operation.deadlineMs);
    return program === undefined ? operation : { ...operation, ...program, deadlineMs };
  });
  return { ...schedule, operations };
}
