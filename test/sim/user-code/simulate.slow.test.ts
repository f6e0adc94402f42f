/** Tests of `simulate`: correct state machines pass, and bugs are found, described and reproduced. */

import { afterEach, describe, expect, test, vi } from "vitest";
import { withClients } from "../../../src/raft/server/with-clients.ts";
import { isRaftError } from "../../../src/raft/errors.ts";
import { simulate, SimulationError } from "../../../sim/user-code/index.ts";
import type { SimulatedClient, SimulateOptions } from "../../../sim/user-code/index.ts";
import { settingsOf } from "../../../sim/user-code/options.ts";
import {
  Batcher,
  Capped,
  Dice,
  Forgetful,
  Hoarder,
  Lines,
  Live,
  Slow,
  Tally,
  Thawing,
  Unordered,
  Wiping,
  workload,
} from "./machines.ts";

/**
 * Most tests do not read the events of a violation, so the search for a shorter run would only take time. The run of the first seed is
 * short.
 */
const SHORT = { durationMs: 1500, shrinkRuns: 0, seed: 20, runs: 20 };
const SHRUNK = { ...SHORT, shrinkRuns: 20 };
const NO_ENTRY = { index: 0, term: 0, time: 0 };

async function violationOf<Model>(
  options: SimulateOptions<Tally, Model>,
): Promise<SimulationError> {
  const found = await simulate(options).then(
    () => undefined,
    (error: unknown) => error,
  );
  if (found instanceof SimulationError) return found;
  throw new Error(`expected a violation, got ${String(found)}`);
}

function digest(stateMachine: Tally): string {
  return ["a", "b", "c"].map((name) => stateMachine.query(name)).join();
}

describe("simulate with a correct state machine", () => {
  test("a correct state machine passes with all faults, and the totals are the same each time", async () => {
    const options = { ...SHORT, stateMachine: () => new Tally(), workload, seed: 12, runs: 2 };
    const summary = await simulate(options);
    expect(summary).toMatchObject({ runs: 2, seed: 12 });
    expect(summary.answered).toBeGreaterThan(50);
    expect(summary.restarts).toBeGreaterThan(0);
    expect(Object.keys(summary.faults).length).toBeGreaterThan(5);
    expect(await simulate(options)).toEqual(summary);
    expect((await simulate({ ...options, seed: 4, runs: 1 })).hash).not.toBe(summary.hash);
  });

  test("random values and dates in commands depend only on the seed, and the globals are restored", async () => {
    const real = [Math.random, Date];
    const commands: string[][] = [];

    await simulate({
      ...SHORT,
      durationMs: 200,
      members: 1,
      profile: "calm",
      runs: 1,
      stateMachine: () => new Tally(),
      model: () => crypto.randomUUID(),
      workload: ({ propose, model }) =>
        propose(Buffer.from([model, crypto.randomUUID(), Math.random(), +new Date()].join())),
      atEnd: (end) =>
        commands.push(end.commands.map(({ payload }) => String(Buffer.from(payload)))),
    });

    // The first seed runs twice.
    const [first = [], again] = commands;
    expect(again).toEqual(first);
    expect(new Set(first.map((text) => text.split(",")[1])).size).toBeGreaterThan(5);
    expect([Math.random, Date]).toEqual(real);
  });

  test("a state machine may be asynchronous", async () => {
    const { answered } = await simulate({
      ...SHORT,
      stateMachine: () => new Slow(),
      workload,
      runs: 2,
    });
    expect(answered).toBeGreaterThan(50);
  });

  test("a snapshot may have many chunks if the state machine copies the state first", async () => {
    const options = { ...SHORT, stateMachine: () => new Lines(), workload, runs: 2 };
    const { snapshotsTaken } = await simulate(options);
    expect(snapshotsTaken).toBeGreaterThan(10);
  });

  test("a state machine whose equal states have different snapshots needs a digest", async () => {
    const options = {
      ...SHORT,
      stateMachine: () => new Unordered(),
      workload,
      profile: "snapshots" as const,
      runs: 8,
    };
    const { property, message, seed } = await violationOf(options);
    expect(property).toBe("faithful-snapshots");
    expect(message).toMatch(/from byte \d+ on \S+ instead of \S+ \(if .* pass a `digest`\)/);
    await simulate({ ...options, seed, runs: 1, digest });
  });
});

describe("option digest", () => {
  const options = { ...SHORT, stateMachine: () => new Tally(), workload, runs: 1 };

  test("a digest may be a string, a number, a bigint or a reused buffer", async () => {
    const bytes = new Uint8Array(3);
    const inBytes = (stateMachine: Tally): Uint8Array => {
      for (const [at, name] of ["a", "b", "c"].entries()) bytes[at] = stateMachine.query(name);
      return bytes;
    };
    for (const right of [
      (stateMachine: Tally) => stateMachine.total,
      (stateMachine: Tally) => BigInt(stateMachine.total),
      inBytes,
    ]) {
      await simulate({ ...options, digest: right });
    }
    const wrong = { ...options, stateMachine: () => new Hoarder(), digest: inBytes, runs: 10 };
    expect((await violationOf(wrong)).property).toMatch(/^(?:same-state|faithful-snapshots)$/);
  });

  test.each([
    ["an object", () => ({ a: 1 }), "{ a: 1 }"],
    ["a promise", () => Promise.resolve("a"), "Promise { 'a' }"],
    ["undefined", () => undefined, "undefined"],
  ])("%s is refused as a digest", async (_, wrong, text) => {
    const found = await violationOf({ ...options, digest: wrong as unknown as () => string });
    expect(found.property).toBe("digest");
    expect(found.message).toContain(`must return a string, a number or bytes`);
    expect(found.message).toContain(`not ${text}`);
  });

  test("an error in the digest function is reported as such, not as a stopped member", async () => {
    const found = await violationOf({
      ...options,
      digest: () => {
        throw new RangeError("a slip");
      },
    });
    expect(found).toMatchObject({ property: "digest", cause: { message: "a slip" } });
  });
});

describe("simulate finds bugs of a state machine", () => {
  test("random results are found", async () => {
    const { property, message, seed, event } = await violationOf({
      ...SHRUNK,
      stateMachine: () => new Dice(),
      workload,
      runs: 10,
    });
    expect(property).toBe("same-state");
    expect(message).toContain(
      "\n  hint:   `apply` must return the same result on every member; look for clocks, randomness, variables outside of the state, or fields that `snapshot` leaves out\n",
    );
    expect(message).toMatch(
      /^same-state: n\d returned [\d.]+ for command \d+, but a new state machine that applied/,
    );
    expect(message).toContain(`event ${event}`);
    expect(message).toContain(`simulate({ ..., seed: ${seed} }), or QUORATE_SEED=${seed}`);
    expect(message).toMatch(/ms {2}c\d calls propose "[abc]"/);
  });

  test("an incomplete snapshot is found, and the same seed gives the same message", async () => {
    // The first seed that finds it.
    const options = {
      ...SHORT,
      stateMachine: () => new Forgetful(),
      workload,
      seed: 8,
      shrinkRuns: 10,
    };
    const found = await violationOf(options);
    expect(["same-state", "faithful-snapshots", "fresh-reads"]).toContain(found.property);
    const again = await violationOf({ ...options, runs: 1, seed: found.seed });
    expect(again.message).toBe(found.message);
    expect(again.story.split("\n").length).toBeLessThan(40);
  });

  test.each([1, 2, 3])(
    "a snapshot that later commands change is found with seed %i",
    async (seed) => {
      const options = { ...SHORT, stateMachine: () => new Live(), workload, seed };
      expect((await violationOf(options)).property).toBe("faithful-snapshots");
    },
  );

  test.each([Live, Thawing])(
    "a large snapshot that later commands change is found, even if only its last steps change: %o",
    async (Machine) => {
      const names = Array.from({ length: 1000 }, (_, at) => `name ${at}`);
      const first = names.map((name) => ({ ...NO_ENTRY, payload: Buffer.from(name) }));
      const options = {
        ...SHORT,
        stateMachine: (): Tally => {
          const stateMachine = new Machine();
          stateMachine.apply(first);
          return stateMachine;
        },
        workload: async ({ random, propose }: SimulatedClient<Tally>) => {
          await propose(Buffer.from(random.pick(names)));
        },
      };
      const { property, message } = await violationOf(options);
      expect(property).toBe("faithful-snapshots");
      expect(message).toMatch(/has a snapshot at \d+.* from byte \d+ on /);
      const inTotal = { ...options, digest: (stateMachine: Tally) => stateMachine.total };
      const found = await violationOf(inTotal);
      expect(found.property).toBe("faithful-snapshots");
      expect(found.message).toMatch(/restore.* the digest is \d+ instead of \d+/);
    },
  );

  test("a wrong restore is found with and without a digest", async () => {
    const options = {
      ...SHORT,
      stateMachine: () => new Hoarder(),
      workload,
      profile: "snapshots" as const,
      runs: 10,
    };
    expect((await violationOf(options)).property).toMatch(/^(?:same-state|faithful-snapshots)$/);
    expect((await violationOf({ ...options, digest })).property).toMatch(
      /^(?:same-state|faithful-snapshots)$/,
    );
  });

  test("a wrong restore is shown with few calls even if the original run takes snapshots rarely", async () => {
    // With this seed, a member takes a snapshot after about thirty entries.
    const options = { stateMachine: () => new Capped(), workload, seed: 10, shrinkRuns: 20 };
    const { message, story } = await violationOf(options);
    expect(message).toMatch(/^faithful-snapshots: n\d has a snapshot at 3\d, but /);
    // Where the two snapshots differ.
    expect(message).toMatch(/from byte \d+ on \S+3\S+ instead of \S+[4-9]\S+ \(/);
    expect(Number(/(\d+) operations? \(/.exec(story)?.[1])).toBeLessThan(15);
  });

  test("results that depend on the batches are found", async () => {
    const call = { ...SHORT, stateMachine: () => new Batcher(), workload, callsPerSecond: 500 };
    const { property } = await violationOf({ ...call, profile: "tiny", runs: 10 });
    expect(property).toBe("same-state");
  });

  test("the report names the cause if a result is a part of the state", async () => {
    class Desk extends Tally {
      readonly #desk = { total: 0 };
      protected override add(name: string): number {
        super.add(name);
        return Object.assign(this.#desk, { total: this.total }) as never;
      }
    }
    const { message } = await violationOf({ ...SHORT, stateMachine: () => new Desk(), workload });
    expect(message).toContain("because it is a reference into the state: return a copy");
  });

  test("an error in apply is found", async () => {
    class Broken extends Tally {
      protected override add(name: string): number {
        if (this.total === 5) throw new Error("five is enough");
        return super.add(name);
      }
    }
    const options = {
      ...SHORT,
      stateMachine: () => new Broken(),
      workload,
      members: 3,
      profile: "calm",
    };
    const { property, message } = await violationOf(options as SimulateOptions<Tally>);
    expect(property).toBe("no-unexpected-stop");
    expect(message).toContain("five is enough");
  });

  test("a state machine that changes the bytes of a command is found as applied-once", async () => {
    const { property, message } = await violationOf({
      ...SHORT,
      stateMachine: () => new Wiping(),
      workload,
    });
    expect(property).toBe("applied-once");
    expect(message).toContain(
      "hint:   look for code in `apply` that changes the bytes of a command",
    );
  });

  test("an apply that returns undefined is found", async () => {
    class Mute extends Tally {
      override apply(): readonly number[] {
        return undefined as unknown as readonly number[];
      }
    }
    const { property } = await violationOf({ ...SHORT, stateMachine: () => new Mute(), workload });
    expect(property).toBe("no-unexpected-stop");
  });

  test.each(["snapshot", "restore"] as const)("a %s that never ends is found", async (name) => {
    const never = new Promise<void>(() => undefined);
    class Stuck extends Tally {
      override async *snapshot(): AsyncGenerator<Uint8Array> {
        if (name === "snapshot") await never;
        yield* super.snapshot();
      }
      override restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
        return name === "restore" ? never : super.restore(chunks);
      }
    }
    // In the run of this seed, a member restores a snapshot.
    const options = { ...SHORT, stateMachine: () => new Stuck(), workload, seed: 1 };
    const { message } = await violationOf(options);
    expect(message).toContain("look for a timer or I/O in the state machine");
  });
});

describe("simulate with checks of the user", () => {
  test("invariant is called with the member, the index and the model", async () => {
    const options = {
      ...SHORT,
      stateMachine: () => new Tally(),
      model: () => ({ most: 20 }),
      workload,
      invariant: ({
        stateMachine,
        member,
        index,
        model,
      }: {
        readonly stateMachine: Tally;
        readonly member: string;
        readonly index: number;
        readonly model: { readonly most: number };
      }) => {
        if (stateMachine.total > model.most)
          throw new RangeError(`${member} has too much at ${index}`);
      },
    };
    const { property, cause, message } = await violationOf(options);
    expect(property).toBe("invariant");
    expect(cause).toBeInstanceOf(RangeError);
    expect(message).toMatch(
      /^invariant: invariant failed on (n\d) at index (\d+): \1 has too much at \2/,
    );
  });

  test("atEnd finds all acknowledged commands and no rejected ones on every member", async () => {
    let ends = 0;
    const outcomes = new Set<unknown>();
    const summary = await simulate({
      ...SHORT,
      stateMachine: () => new Tally(),
      model: () => ({ acknowledged: 0, unknown: 0 }),
      workload: async ({ propose, model }) => {
        try {
          await propose(Buffer.from("a"));
          model.acknowledged += 1;
        } catch (error) {
          const outcome = isRaftError(error) ? error.outcome : error;
          outcomes.add(outcome);
          if (outcome === "unknown") model.unknown += 1;
        }
      },
      atEnd: ({ stateMachines, commands, model }) => {
        ends += 1;
        for (const [member, stateMachine] of stateMachines) {
          expect(member).toMatch(/^n[1-7]$/);
          expect(stateMachine.query("a")).toBe(commands.length);
        }
        expect(stateMachines.size).toBeGreaterThan(0);
        expect(commands.length).toBeGreaterThanOrEqual(model.acknowledged);
        expect(commands.length).toBeLessThanOrEqual(model.acknowledged + model.unknown);
      },
      runs: 4,
    });
    // The first seed is run twice.
    expect(ends).toBe(5);
    expect(summary.unknown).toBeGreaterThan(0);
    expect(outcomes).toEqual(new Set(["rejected", "unknown"]));
  });

  test("an error in atEnd is reported", async () => {
    const { property, message } = await violationOf({
      ...SHORT,
      stateMachine: () => new Tally(),
      workload,
      atEnd: () => Promise.reject(new Error("not what was hoped for")),
    });
    expect(property).toBe("atEnd");
    expect(message).toContain("not what was hoped for");
  });

  test("an atEnd that never settles is reported", async () => {
    const { property, message } = await violationOf({
      ...SHORT,
      stateMachine: () => new Tally(),
      workload,
      atEnd: () => new Promise(() => undefined),
    });
    expect(property).toBe("atEnd");
    expect(message).toContain(
      "atEnd waits for a promise that never settles without a timer or I/O",
    );
  });

  test("an error in the workload is a violation, also before its first await", async () => {
    for (const broken of [
      () => {
        throw new TypeError("a slip");
      },
      async ({ sleep }: { readonly sleep: (ms: number) => Promise<void> }) => {
        await sleep(5);
        throw new TypeError("a slip");
      },
    ]) {
      const { property, cause } = await violationOf({
        ...SHORT,
        stateMachine: () => new Tally(),
        workload: broken,
      });
      expect(property).toBe("workload");
      expect(cause).toBeInstanceOf(TypeError);
    }
  });

  test("a command that is not a Uint8Array is an error of the workload", async () => {
    const { property, message } = await violationOf({
      ...SHORT,
      stateMachine: () => new Tally(),
      workload: ({ propose }) => propose("text" as unknown as Uint8Array),
    });
    expect(property).toBe("workload");
    expect(message).toContain("encode it first");
  });

  test("an unknown read consistency is an error of the workload", async () => {
    const { property, message } = await violationOf({
      ...SHORT,
      stateMachine: () => new Tally(),
      workload: ({ read }) => read("a", { consistency: "eventual" as "local" }),
    });
    expect(property).toBe("workload");
    expect(message).toContain("eventual");
  });

  test("a sleep of NaN milliseconds is an error of the workload", async () => {
    const { property, message } = await violationOf({
      ...SHORT,
      stateMachine: () => new Tally(),
      workload: ({ sleep }) => sleep(NaN),
    });
    expect(property).toBe("workload");
    expect(message).toContain("NaN");
  });

  test("a workload call that never settles is reported", async () => {
    const { property, message } = await violationOf({
      ...SHORT,
      stateMachine: () => new Tally(),
      workload: async ({ propose }) => {
        await propose(Buffer.from("a"));
        await new Promise(() => undefined);
      },
    });
    expect(property).toBe("calls-answered");
    expect(message).toContain(
      "the workload did not end: it or the state machine waits for a promise that never settles",
    );
  });

  test("a failed propose that is not awaited is reported as such", async () => {
    const { property, message } = await violationOf({
      ...SHORT,
      stateMachine: () => new Tally(),
      workload: ({ propose }) => void propose(Buffer.from("a")),
    });
    expect(property).toBe("no-uncaught-error");
    expect(message).toContain(
      "\n  hint:   look for a promise that is not awaited, in the workload",
    );
  });

  test.each(["query", "apply"] as const)(
    "the hint for a %s that never settles asks for timers and I/O in the state machine",
    async (method) => {
      const stateMachine = (): Tally =>
        Object.assign(new Tally(), { [method]: () => new Promise(() => undefined) });
      const { message } = await violationOf({ ...SHORT, stateMachine, workload, members: 1 });
      expect(message).toContain("hint:   look for a timer or I/O in the state machine");
    },
  );

  test.each<[what: string, workload: (client: SimulatedClient<Tally>) => unknown]>([
    [
      "with awaited proposals",
      async ({ propose }) => {
        for (;;) await propose(Buffer.from("a"));
      },
    ],
    [
      "that catches all errors",
      async ({ propose }) => {
        for (;;) await propose("text" as unknown as Uint8Array).catch(() => undefined);
      },
    ],
    [
      "with proposals that are not awaited",
      ({ propose }) => {
        for (;;) propose(Buffer.from("a")).catch(() => undefined);
      },
    ],
    [
      "of reads",
      async ({ read }) => {
        for (;;) await read("a");
      },
    ],
    [
      "of sleeps of 0 ms",
      async ({ sleep }) => {
        for (;;) await sleep(0);
      },
    ],
  ])("an endless loop %s is reported", async (_, endless) => {
    const { property, message } = await violationOf({
      ...SHORT,
      stateMachine: () => new Tally(),
      workload: endless,
      callsPerSecond: 1,
      members: 1,
      profile: "calm",
    });
    expect(property).toBe("endless");
    expect(message).toMatch(/^endless: a call of c\d has proposed, read or slept 500 times and/);
  });
});

describe("simulate refuses useless tests", () => {
  test("a workload that never proposes or reads is refused", async () => {
    const options = {
      ...SHORT,
      stateMachine: () => new Tally(),
      workload: () => undefined,
      runs: 2,
    };
    expect((await violationOf(options)).property).toBe("effect");
  });

  test("a workload that behaves differently in each run is refused", async () => {
    let calls = 0;
    const { property, message } = await violationOf({
      ...SHORT,
      stateMachine: () => new Tally(),
      workload: async ({ propose, sleep }) => {
        calls += 1;
        await sleep(calls < 50 ? 0 : 1);
        await propose(Buffer.from("a"));
      },
    });
    expect(property).toBe("determinism");
    expect(message).toMatch(/hint: .* for `v7\(\)` of uuid, .* for `nanoid`/);
    expect(message).toMatch(
      /first here:\n {2}run 1: {2}at [\d.]+ ms, c\d calls propose "a"\n {2}run 2: /,
    );
  });
});

test("simulate runs 20 seeds unless there is another number or a seed", () => {
  const options = { stateMachine: () => new Tally(), workload: () => undefined };
  expect(settingsOf(options, undefined)).toMatchObject({ runs: 20, firstSeed: 1 });
  expect(settingsOf({ ...options, seed: 7 }, undefined)).toMatchObject({ runs: 1, firstSeed: 7 });
});

describe("QUORATE_SEED", () => {
  afterEach(() => vi.unstubAllEnvs());

  test("the environment variable QUORATE_SEED overrides the seed", async () => {
    vi.stubEnv("QUORATE_SEED", "7");
    const options = { ...SHORT, stateMachine: () => new Tally(), workload, runs: 50 };
    expect(await simulate(options)).toMatchObject({ seed: 7, runs: 1 });
    vi.stubEnv("QUORATE_SEED", "seven");
    await expect(simulate(options)).rejects.toMatchObject({ code: "RAFT_INVALID_OPTION" });
  });
});

test("missing, unknown, mistyped and out-of-range options of simulate are refused by name", async () => {
  const valid = { stateMachine: () => new Tally(), workload };
  const cases: readonly (readonly [options: unknown, text: RegExp])[] = [
    [undefined, /options must be an object, not undefined/],
    [{}, /^workload must be a function, not undefined/],
    [
      { stateMachine: undefined },
      /stateMachine must be a function, not undefined; workload must be a function, not undefined/,
    ],
    [{ ...valid, stateMachine: new Tally() }, /stateMachine must be a function, not Tally/],
    [
      { ...valid, stateMachine: () => ({}) },
      /the result of stateMachine\(\) must be an object with the methods apply/,
    ],
    [
      { ...valid, stateMachine: () => withClients(new Tally()).stateMachine },
      /stateMachine\(\) must return the state machine itself, without withClients/,
    ],
    [{ ...valid, runs: 0 }, /runs must be a whole number from 1 to 1000000, not 0/],
    [{ ...valid, seed: -1 }, /seed must be/],
    [{ ...valid, seed: "7" }, /seed must be a whole number of at least 0, not "7"/],
    [{ ...valid, members: 8 }, /members must be a whole number from 1 to 7, not 8/],
    [{ ...valid, durationMs: 0.5 }, /durationMs must be/],
    [{ ...valid, profile: "wild" }, /profile must be "default" or "calm" or .*, not "wild"/],
    [{ ...valid, digest: 5 }, /digest must be a function, not 5/],
    [{ ...valid, invariants: [] }, /invariants is not an option: there are stateMachine, workload/],
  ];
  for (const [options, text] of cases) {
    const refused = simulate(options as SimulateOptions<Tally>);
    await expect(refused).rejects.toThrow(text);
    await expect(refused).rejects.toMatchObject({ code: "RAFT_INVALID_OPTION" });
  }
});
