/** Continues runs of the guided search: repeats a run up to a state, and adds a few random faults and requests of the operator. */

import type { Action } from "../schedule/action.ts";
import { MEMBER_EVENTS } from "../schedule/schedule.ts";
import type { Fault, Schedule, When } from "../schedule/schedule.ts";
import type { Rng } from "../util/random.ts";

/** Simulated time for which a run continues. */
const STEP_MS = 1000;
/** Maximum number of faults and requests in this time. */
const MAX_STEPS = 3;
const GAPS_MS = [0, 10, 100, 300] as const;

/** Repeats the run of `schedule` up to `atMs`, and continues it. In half of the cases, faults that last at that moment end. */
export function continued(schedule: Schedule, atMs: number, rng: Rng): Schedule {
  const untilMs = atMs + STEP_MS;
  const heals = rng.chance(500_000);
  const faults = schedule.faults.flatMap((fault) => {
    const when = endedBefore(fault.when, atMs);
    if (when === undefined) return [];
    return [{ ...fault, when, action: heals ? endedAt(fault.action, when, atMs) : fault.action }];
  });
  const firstId = schedule.faults.reduce((highest, { id }) => Math.max(highest, id), -1) + 1;
  let nextMs = atMs;
  const steps = Array.from({ length: rng.between(1, MAX_STEPS) }, (_, n) => {
    nextMs += rng.pick(GAPS_MS);
    return {
      id: firstId + n,
      when: drawWhen(rng, nextMs, untilMs),
      action: drawAction(rng, schedule),
    };
  });
  return {
    ...schedule,
    durationMs: untilMs,
    operations: schedule.operations.filter((operation) => operation.atMs < atMs),
    faults: [...faults, ...steps],
  };
}

/** Returns `undefined` if the fault has not begun at `atMs`. */
function endedBefore(when: When, atMs: number): When | undefined {
  if (when.type === "at") return when.atMs < atMs ? when : undefined;
  return when.fromMs < atMs ? { ...when, untilMs: Math.min(when.untilMs, atMs) } : undefined;
}

function endedAt(action: Fault["action"], when: When, atMs: number): Action {
  if (when.type !== "at") return action;
  const lastedMs = atMs - when.atMs;
  if ("forMs" in action) return { ...action, forMs: Math.min(action.forMs, lastedMs) };
  return "downMs" in action ? { ...action, downMs: Math.min(action.downMs, lastedMs) } : action;
}

function drawWhen(rng: Rng, fromMs: number, untilMs: number): When {
  if (rng.chance(500_000)) return { type: "at", atMs: fromMs };
  const event = rng.chance(500_000) ? "becomes-leader" : rng.pick(MEMBER_EVENTS);
  return { type: "on", event, fromMs, untilMs, times: 1, delayMs: rng.pick([0, 0, 0, 30]) };
}

function drawAction(rng: Rng, { nodes, founders }: Schedule): Action {
  const forMs = rng.pick([300, 1000, 3000]);
  const target = rng.chance(300_000) ? "leader" : rng.below(nodes);
  const set = rng.between(1, Math.max(1, 2 ** nodes - 2));
  const requests: readonly Action[] = [
    { type: "remove-member", target },
    { type: "remove-member", target },
    { type: "change-members", voters: set, learners: 0, times: 1 },
  ];
  return rng.pick<Action>([
    { type: "partition", side: set, clients: false, forMs },
    { type: "partition", side: set, clients: false, forMs },
    { type: "partition", side: set, clients: false, forMs },
    { type: "isolate", target, direction: "both", clients: false, forMs },
    { type: "crash", target, downMs: forMs },
    ...(founders === undefined ? [] : requests),
  ]);
}
