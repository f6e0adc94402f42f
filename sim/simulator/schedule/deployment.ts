/** Adds a rolling deployment of new modules to a schedule. */

import { Rng } from "../util/random.ts";
import type { Action } from "./action.ts";
import type { Schedule } from "./schedule.ts";

/**
 * Restarts one node after the other, from `deployAtMs` on. After each restart, the leadership goes to that node and then to the last one, because
 * old code does its harm when it runs after new code. With `rollsBack`, some or all nodes get the new code, and then the old code again.
 */
export function withDeployment(schedule: Schedule, rollsBack = false): Schedule {
  const { seed, nodes, durationMs, faults } = schedule;
  const rng = new Rng(seed, "generate deployment");
  const deployAtMs = Math.floor((durationMs * rng.between(20, 40)) / 100);
  const order = rng.shuffled(Array.from({ length: nodes }, (_, slot) => slot));
  const deployed = rollsBack
    ? order.slice(0, schedule.isCanary ? 1 : rng.between(1, nodes))
    : order;
  const actions = [...deployed, ...(rollsBack ? rng.shuffled(deployed) : [])].flatMap(
    (slot): Action[] => [
      { type: "crash", target: slot, downMs: rng.pick([1, 20, 100]) },
      { type: "transfer", to: slot },
      { type: "transfer", to: order.at(-1) ?? slot },
    ],
  );
  const stepMs = (durationMs - deployAtMs) / actions.length;
  const firstId = Math.max(0, ...faults.map(({ id }) => id)) + 1;
  const added = actions.map((action, at) => {
    const atMs = deployAtMs + Math.floor((at + rng.fraction()) * stepMs);
    return { id: firstId + at, when: { type: "at", atMs }, action } as const;
  });
  const back = rollsBack && { rollBackAtMs: Math.floor((deployAtMs + durationMs) / 2) };
  return { ...schedule, ...back, deployAtMs, faults: [...faults, ...added] };
}

/** Repeats operations shortly before each step of a deployment, so that each leader gets some. */
export function withCallsBetweenSteps(schedule: Schedule): Schedule {
  const { nodes, faults, operations } = schedule;
  const firstId = Math.max(0, ...operations.map(({ id }) => id)) + 1;
  const times = faults
    .slice(-3 * nodes)
    .flatMap(({ when }) => (when.type === "at" ? [when.atMs - 100, when.atMs - 50] : []));
  const added = times.flatMap((atMs, at) => {
    const operation = operations[at % operations.length];
    return operation === undefined
      ? []
      : { ...operation, id: firstId + at, atMs: Math.max(0, atMs) };
  });
  return { ...schedule, operations: [...operations, ...added] };
}

/** Returns whether a member that starts at this time gets the new modules. */
export function isDeployed(
  { deployAtMs = Infinity, rollBackAtMs = Infinity }: Schedule,
  nowUs: number,
): boolean {
  return nowUs >= 1000 * deployAtMs && nowUs < 1000 * rollBackAtMs;
}

/** Releases the next version of a definition in three equal periods: some members get it, they lose it again, and then all get it. */
export function withRollout(schedule: Schedule, rollsBack = true): Schedule {
  const { seed, nodes, durationMs, faults } = schedule;
  const rng = new Rng(seed, "generate rollout");
  const periodMs = Math.floor(durationMs / 7);
  const all = rng.shuffled(Array.from({ length: nodes }, (_, slot) => slot));
  const some = all.filter((slot) => slot > 0).slice(0, rng.between(1, nodes));
  let id = Math.max(0, ...faults.map((each) => each.id));
  const restarts = (rollsBack ? [some, some, all] : [all]).flatMap((slots, period) =>
    slots.map((target, at) => {
      const atMs = Math.floor((2 + period + at / slots.length) * periodMs);
      const type = rng.pick(["stop", "stop", "crash"] as const);
      return {
        id: ++id,
        when: { type: "at", atMs },
        action: { type, target, downMs: 20 },
      } as const;
    }),
  );
  return {
    ...schedule,
    deployAtMs: 2 * periodMs,
    rollBackAtMs: (rollsBack ? 3 : 2) * periodMs,
    faults: [...faults, ...restarts],
  };
}

/** Returns whether a member that starts at this time of `withRollout` gets the next version. The first one waits, so that the others can go back. */
export function isRolledOut(schedule: Schedule, slot: number, nowUs: number): boolean {
  const { deployAtMs = 0, rollBackAtMs = Infinity } = schedule;
  return (
    nowUs >= 1000 * (2 * rollBackAtMs - deployAtMs) || (slot > 0 && isDeployed(schedule, nowUs))
  );
}
