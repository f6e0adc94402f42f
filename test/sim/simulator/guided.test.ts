/** Tests of the guided search. */

import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { recordStates } from "../../../sim/simulator/guided/abstract-state.ts";
import { continued } from "../../../sim/simulator/guided/continue.ts";
import { Corpus } from "../../../sim/simulator/guided/corpus.ts";
import { GuidedSearch, shortSchedule } from "../../../sim/simulator/guided/search.ts";
import { runSchedule } from "../../../sim/simulator/store/run.ts";
import { problemIn } from "../../../sim/simulator/schedule/schedule-file.ts";
import { PROFILES } from "../../../sim/simulator/schedule/schedule.ts";
import type { Schedule } from "../../../sim/simulator/schedule/schedule.ts";
import { Rng } from "../../../sim/simulator/util/random.ts";
import { PROGRAM_TYPES } from "../../../sim/simulator/store/features/features.ts";

const OPTIONS = { profile: "members", durationMs: 1000 } as const;

/** Makes the first runs of a guided search, and returns their schedules and hashes. */
async function runsOf(
  seed: number,
  runs: number,
): Promise<readonly { readonly schedule: Schedule; readonly hash: string }[]> {
  const search = new GuidedSearch(seed, OPTIONS);
  const made: { schedule: Schedule; hash: string }[] = [];
  for (let n = 0; n < runs; n += 1) {
    const schedule = search.next(seed + n);
    const reached = new Map<number, number>();
    const { hash } = await runSchedule(schedule, { onStep: recordStates(reached) });
    search.add(schedule, reached);
    made.push({ schedule, hash });
  }
  return made;
}

test("a guided search with the same seed makes the same runs, and the file of a schedule repeats its run @slow", async () => {
  const runs = await runsOf(1, 6);
  expect(await runsOf(1, 6)).toEqual(runs);
  for (const { schedule, hash } of runs.slice(4)) {
    const read = JSON.parse(JSON.stringify(schedule)) as Schedule;
    expect((await runSchedule(read)).hash).toBe(hash);
  }
});

test("a short schedule has options that a member accepts, and no service that reads all the time", () => {
  for (let first = 1; first <= 100; first += 1) {
    const { raft, servicesReadEveryMs } = shortSchedule(first, { profile: "members" });
    expect(raft.leaderGraceMs ?? 0).toBeLessThanOrEqual(raft.electionTimeoutMs ?? 0);
    expect(servicesReadEveryMs).toBeUndefined();
  }
});

describe("a corpus", () => {
  const schedule = shortSchedule(1, OPTIONS);

  test("a corpus keeps no more states than its limit", () => {
    const rng = new Rng(1, "corpus");
    const corpus = new Corpus(10);
    for (let state = 0; state < 100; state += 1) {
      corpus.add(schedule, new Map([[state, state]]), rng);
      expect(corpus.size).toBe(Math.min(10, state + 1));
    }
    expect(corpus.choose(rng)).toBeDefined();
  });

  test("a corpus replaces a way by an earlier one", () => {
    const rng = new Rng(1, "corpus");
    const corpus = new Corpus(10);
    for (const atMs of [300, 200, 100]) corpus.add(schedule, new Map([[7, atMs]]), rng);
    expect(corpus.choose(rng)?.atMs).toBe(100);
  });
});

describe("continued schedules", () => {
  const profile = fc.constantFrom(...PROFILES);
  const seed = fc.nat();

  test("every continuation is a valid schedule with a unique id for each fault and operation @slow", () => {
    fc.assert(
      fc.property(profile, seed, fc.nat(2000), (name, first, atMs) => {
        const rng = new Rng(first, "continuations");
        let schedule = shortSchedule(first, { profile: name });
        for (let n = 0; n < 5; n += 1) {
          schedule = continued(schedule, atMs + 100 * n, rng);
          expect(problemIn(schedule, PROGRAM_TYPES)).toBeUndefined();
          for (const items of [schedule.faults, schedule.operations])
            expect(new Set(items.map(({ id }) => id)).size).toBe(items.length);
        }
      }),
      { numRuns: 50 },
    );
  });

  test("a continued run equals the original up to that moment", async () => {
    const schedule = shortSchedule(5, OPTIONS);
    const atMs = 500;
    const next = continued(schedule, atMs, new Rng(1, "continuations"));
    const eventsBefore = async (each: typeof schedule): Promise<readonly unknown[]> => {
      const events: unknown[] = [];
      await runSchedule(each, {
        onEvent: (event) => {
          if (event.timeUs < atMs * 1000) events.push(event);
        },
      });
      return events;
    };
    const events = await eventsBefore(schedule);
    expect(events.length).toBeGreaterThan(100);
    expect(await eventsBefore(next)).toEqual(events);
  });
});
