/** Runs a single seed. Task and result are plain data, so that they can be sent between threads and printed as JSON. */

import { runProfile } from "../profiles/run.ts";
import { generate } from "../profiles/generate.ts";
import type { Counts } from "../engine/recorder.ts";
import type { Profile, Schedule } from "../schedule/schedule.ts";
import { scheduleIn } from "../schedule/schedule-file.ts";
import { invocation } from "../util/invocation.ts";
import { shellWord } from "../util/shell-quote.ts";
import type { Violation } from "../engine/trace.ts";
import { PROGRAM_TYPES } from "../store/features/features.ts";

export interface SeedTask {
  readonly seed: number;
  readonly nodes: number | undefined;
  readonly profile: Profile;
  /** Simulated duration of the safety phase, in seconds. */
  readonly seconds: number;
  /** Number of client operations per simulated second. `undefined` if the seed chooses it. */
  readonly rate: number | undefined;
  /** Path of a file with a schedule, which replaces the one of the seed. */
  readonly file: string | undefined;
}

export interface SeedResult {
  readonly seed: number;
  /** Hash of all events. */
  readonly hash: string;
  readonly verdict: "ok" | "violation";
  readonly violation: Violation | undefined;
  readonly nodes: number;
  readonly events: number;
  readonly simulatedMs: number;
  readonly realMs: number;
  readonly counts: Counts;
  /** The command that repeats this run. */
  readonly command: string;
}

export async function runSeed(task: SeedTask): Promise<SeedResult> {
  const begin = performance.now();
  // Rejected calls create thousands of errors, whose stack traces are never used.
  const { stackTraceLimit } = Error;
  Error.stackTraceLimit = 0;
  try {
    const schedule = scheduleOf(task);
    const { hash, violation, events, simulatedMs, counts } = await runProfile(schedule);
    const verdict = violation === undefined ? "ok" : "violation";
    const realMs = Math.round(performance.now() - begin);
    return {
      seed: schedule.seed,
      hash,
      verdict,
      violation,
      nodes: schedule.nodes,
      events,
      simulatedMs,
      realMs,
      counts,
      command: commandOf(task),
    };
  } finally {
    Error.stackTraceLimit = stackTraceLimit;
  }
}

/** Returns the schedule of a task. Throws if `file` does not contain a valid one. */
export function scheduleOf({ seed, nodes, profile, seconds, rate, file }: SeedTask): Schedule {
  return file === undefined
    ? generate(seed, { profile, nodes, durationMs: seconds * 1000, operationsPerSecond: rate })
    : scheduleIn(file, PROGRAM_TYPES);
}

export function commandOf({ seed, nodes, profile, seconds, rate, file }: SeedTask): string {
  if (file !== undefined) return invocation("sim", `--schedule ${shellWord(file)}`);
  const size = nodes === undefined ? "" : ` --nodes ${nodes}`;
  const load = rate === undefined ? "" : ` --rate ${rate}`;
  return invocation(
    "sim",
    `--seed ${seed} --profile ${profile} --seconds ${seconds}${size}${load}`,
  );
}
