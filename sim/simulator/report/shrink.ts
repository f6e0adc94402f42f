/**
 * Searches for the smallest schedule that still violates the same property. Whenever a smaller one does, the search
 * continues from it. `simplify.ts` decides which schedules are tried, and in which order.
 */

import { runProfile } from "../profiles/run.ts";
import { plural } from "../util/plural.ts";
import { decisionsOf, weightOf } from "../schedule/schedule-edits.ts";
import type { Schedule } from "../schedule/schedule.ts";
import { smaller, START, untilViolation, type Progress } from "./simplify.ts";
import type { Violation } from "../engine/trace.ts";

export interface ShrinkOptions {
  /** Maximum duration in real milliseconds. The last run may exceed it. */
  readonly withinMs?: number;
  readonly maxRuns?: number;
  /** Returns the current real time in milliseconds. The origin does not matter. */
  readonly now: () => number;
  /** Returns the violation of a schedule, if any. By default, it runs the schedule. */
  readonly violationOf?: (schedule: Schedule) => Promise<Violation | undefined>;
  /** Called for each smaller schedule that was found. */
  readonly onSmaller?: ((schedule: Schedule, runs: number) => void) | undefined;
}

export interface Shrunk {
  readonly schedule: Schedule;
  readonly violation: Violation;
  /** Number of schedules that were tried. */
  readonly runs: number;
}

/** Shrinks `schedule`, which must end in `violation`. */
export async function shrink(
  schedule: Schedule,
  violation: Violation,
  {
    withinMs = 60_000,
    maxRuns = 20_000,
    now,
    violationOf = violationOfRun,
    onSmaller,
  }: ShrinkOptions,
): Promise<Shrunk> {
  const endMs = now() + withinMs;
  let best = { schedule, violation };
  let runs = 0;
  const smallerFrom = async (from: Progress): Promise<Progress | undefined> => {
    for (const [candidate, next] of smaller(best.schedule, best.violation, from)) {
      if (runs >= maxRuns || now() >= endMs) return undefined;
      runs += 1;
      const found = await violationOf(candidate);
      if (found === undefined || !isOfSameKind(found, violation)) continue;
      if (weight(candidate, found) >= weight(best.schedule, best.violation)) continue;
      best = { schedule: candidate, violation: found };
      onSmaller?.(candidate, runs);
      return next;
    }
    return undefined;
  };
  let progress: Progress | undefined = START;
  while (progress !== undefined) progress = await smallerFrom(progress);

  const short = untilViolation(best.schedule, best.violation);
  const found = await violationOf(short);
  const isSame = found !== undefined && isOfSameKind(found, violation);
  return isSame ? { schedule: short, violation: found, runs } : { ...best, runs };
}

async function violationOfRun(schedule: Schedule): Promise<Violation | undefined> {
  return (await runProfile(schedule)).violation;
}

function weight(schedule: Schedule, violation: Violation): number {
  return weightOf(untilViolation(schedule, violation), Math.ceil(violation.timeUs / 1000));
}

/** The size of a schedule, for progress messages. */
export function sizeOf(schedule: Schedule): string {
  return `${plural(schedule.nodes, "node")}, ${plural(decisionsOf(schedule), "decision")}`;
}

/** Properties that cover different kinds of errors. */
const GENERIC_PROPERTIES = new Set([
  "no-unexpected-stop",
  "no-uncaught-error",
  "explained-errors",
  "documented-results",
  "promised-times",
  "workload",
  "invariant",
  "digest",
  "atEnd",
]);

/** Whether two violations probably have the same cause. */
export function isOfSameKind(found: Violation, violation: Violation): boolean {
  return kindOf(found) === kindOf(violation);
}

/** The property, and for properties that cover different errors also the message without its numbers and ids. */
function kindOf({ property, text }: Violation): string {
  return GENERIC_PROPERTIES.has(property)
    ? `${property} ${text.replaceAll(/[\w-]*\d[\w-]*/g, "")}`
    : property;
}
