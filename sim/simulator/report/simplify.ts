/**
 * The order in which shrinking tries smaller schedules. It begins with leaps: a short part of the run, fewer nodes, and
 * few operations. Then it removes faults, first half of them and finally single ones, operations in the same way, and
 * nodes. At last it simplifies the environment.
 *
 * Each removal changes everything after it, for example who wins an election. So a smaller schedule is tried with
 * several seeds before it is given up, and with more seeds in later rounds, when runs are short.
 */

import {
  compressed,
  keepNodes,
  plainer,
  simplerDecisions,
  thinned,
  windowOf,
  withEarlySnapshots,
} from "../schedule/schedule-edits.ts";
import type { Schedule } from "../schedule/schedule.ts";
import type { Violation } from "../engine/trace.ts";

/** The position of the search. Everything before it was tried. */
export interface Progress {
  readonly round: number;
  readonly pass: number;
  /** For a pass that removes parts of a list: the size and the start of the part. */
  readonly chunk: number | undefined;
  readonly at: number;
  /** Whether a smaller schedule was found in this round, or since its passes were last repeated. */
  readonly isFruitful: boolean;
}

export const START: Progress = { round: 0, pass: 0, chunk: undefined, at: 0, isFruitful: false };

type Step = readonly [candidate: Schedule, next: Progress];
type Pass = (schedule: Schedule, violation: Violation, progress: Progress) => Iterable<Step>;

const ROUNDS = 4;
/**
 * Maximum number of parts into which a list is divided, by round. Single items are only removed in later rounds, when
 * runs are short.
 */
const PARTS = [8, 32, 10_000, 10_000];
/** The first leaps keep only one of this number of operations. */
const FIRST_THINNING = 10;
const LEAPS_MS = [500, 1000, 2000, 4000, 8000, 16_000];

/**
 * Yields the schedules to try next for a schedule that ends in `violation`. If a candidate still violates the property,
 * the search continues from it with the progress that was yielded with it. Lazy and finite.
 */
export function* smaller(
  schedule: Schedule,
  violation: Violation,
  from: Progress,
): Generator<Step, void, undefined> {
  if (schedule.drills !== undefined) {
    // The promised times only hold in this cluster, so nothing else may change.
    for (const drill of schedule.drills.length > 1 ? schedule.drills : [])
      yield [{ ...schedule, operations: [], drills: [drill] }, from];
    return;
  }
  const base = untilViolation(schedule, violation);
  let progress = from;
  while (progress.round < ROUNDS) {
    const planned = PASSES[progress.pass];
    if (planned !== undefined) {
      const seeds = planned.seeds[progress.round] ?? 0;
      const steps = seeds === 0 ? [] : planned.pass(base, violation, progress);
      for (const [candidate, next] of steps) {
        for (let nth = 0; nth < seeds; nth += 1) {
          yield [
            { ...candidate, seed: base.seed + nth },
            { ...next, isFruitful: true },
          ];
        }
      }
      progress = { ...progress, pass: progress.pass + 1, chunk: undefined, at: 0 };
    } else if (progress.isFruitful) {
      progress = { ...START, pass: 1, round: progress.round };
    } else {
      progress = { ...START, round: progress.round + 1 };
    }
  }
}

/**
 * Ends the schedule directly after the violation, which does not change the run up to there. A violation in the
 * liveness phase needs the whole schedule.
 */
export function untilViolation(schedule: Schedule, { timeUs }: Violation): Schedule {
  const endMs = Math.floor(timeUs / 1000) + 1;
  if (endMs > schedule.durationMs) return schedule;
  return { ...windowOf(schedule, 0, endMs), liveness: false };
}

const leaps: Pass = function* (schedule, violation, progress) {
  const node = violation.node ?? 0;
  const nodes = Array.from({ length: schedule.nodes }, (_, n) => (node + n) % schedule.nodes);
  const sizes = schedule.nodes > 3 ? [nodes.slice(0, 3), nodes] : [nodes];
  for (const every of [FIRST_THINNING, 2]) {
    for (const lengthMs of LEAPS_MS) {
      if (lengthMs > schedule.durationMs) break;
      for (const kept of sizes) {
        const fromMs = schedule.durationMs - lengthMs;
        const leadMs = fromMs > 0 ? leadOf(schedule) : 0;
        const window = windowOf(schedule, fromMs, schedule.durationMs, leadMs);
        const few = withSlack(thinned(keepNodes(window, kept), every));
        const next = { ...progress, pass: progress.pass + 1 };
        yield [few, next];
        if (every === FIRST_THINNING) yield [withEarlySnapshots(few), next];
      }
    }
  }
};

/** Enough time for a first election. */
function leadOf({ raft }: Schedule): number {
  return 2 * (raft.electionTimeoutMs ?? 500);
}

/** Removes parts of a list: all of it, halves, quarters, and so on down to single items. */
function without(
  itemsOf: (schedule: Schedule) => readonly unknown[],
  keep: (schedule: Schedule, isKept: (at: number) => boolean) => Schedule,
): Pass {
  return function* (schedule, _, progress) {
    const { length } = itemsOf(schedule);
    let chunk = Math.min(progress.chunk ?? length, length);
    let { at } = progress;
    const least = Math.ceil(length / (PARTS[progress.round] ?? length));
    for (; chunk > 0; chunk = chunk <= least ? 0 : Math.ceil(chunk / 2), at = 0) {
      for (; at < length; at += chunk) {
        const [first, end] = [at, at + chunk];
        const candidate = keep(schedule, (item) => item < first || item >= end);
        yield [withSlack(candidate), { ...progress, chunk, at }];
      }
    }
  };
}

const withoutFaults = without(
  ({ faults }) => faults,
  (schedule, isKept) => ({ ...schedule, faults: schedule.faults.filter((_, at) => isKept(at)) }),
);
const withoutOperations = without(
  ({ operations }) => operations,
  (schedule, isKept) => ({
    ...schedule,
    operations: schedule.operations.filter((_, at) => isKept(at)),
  }),
);

const withoutNodes: Pass = function* (schedule, _, progress) {
  const all = Array.from({ length: schedule.nodes }, (__, node) => node);
  if (all.length === 1) return;
  if (all.length > 4) {
    for (const first of all) {
      const kept = [0, 1, 2].map((n) => (first + n) % all.length).toSorted((a, b) => a - b);
      yield [withSlack(keepNodes(schedule, kept)), progress];
    }
  }
  for (const gone of all) {
    const kept = all.filter((node) => node !== gone);
    yield [withSlack(keepNodes(schedule, kept)), progress];
  }
};

const inLessTime: Pass = function* (schedule, _, progress) {
  for (const factor of [0.25, 0.5, 0.8]) yield [withSlack(compressed(schedule, factor)), progress];
  for (const part of [0.5, 0.25, 0.1]) {
    const fromMs = Math.floor(schedule.durationMs * part);
    if (fromMs === 0) continue;
    yield [withSlack(windowOf(schedule, fromMs, schedule.durationMs)), progress];
  }
  if (!schedule.liveness) {
    yield [{ ...schedule, durationMs: Math.ceil(schedule.durationMs * 0.7) }, progress];
  }
};

const inAPlainWorld: Pass = function* (schedule, _, progress) {
  for (const candidate of plainer(schedule)) yield [withSlack(candidate), progress];
};

const ofSimpleDecisions: Pass = function* (schedule, _, progress) {
  for (const candidate of simplerDecisions(schedule)) yield [withSlack(candidate), progress];
};

/**
 * The passes, with the number of seeds for each candidate, by round. Removing nodes is worth more seeds. Passes that
 * only simplify decisions wait until few decisions are left.
 */
const PASSES: readonly { readonly pass: Pass; readonly seeds: readonly number[] }[] = [
  { pass: leaps, seeds: [8, 8, 8, 32] },
  { pass: withoutOperations, seeds: [2, 4, 8, 32] },
  { pass: withoutNodes, seeds: [2, 16, 32, 64] },
  { pass: withoutFaults, seeds: [2, 4, 8, 32] },
  { pass: inLessTime, seeds: [2, 4, 8, 32] },
  { pass: inAPlainWorld, seeds: [0, 4, 8, 32] },
  { pass: ofSimpleDecisions, seeds: [0, 0, 8, 32] },
];

/** Adds some time, because elections may take longer than before. */
function withSlack(schedule: Schedule): Schedule {
  if (schedule.liveness) return schedule;
  const slackMs = Math.floor(schedule.durationMs / 5) + 300;
  return { ...schedule, durationMs: schedule.durationMs + slackMs };
}
