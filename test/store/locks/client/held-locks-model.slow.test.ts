/** Random histories of several clients, with calls that fail in all ways, pauses, aborts, and a cluster without a leader. */

import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { CallOptions } from "../../../../src/raft/client/options.ts";
import { isRaftError, type Outcome } from "../../../../src/raft/errors.ts";
import type { HeldLock } from "../../../../src/store/locks/client/locks.ts";
import { FakeMembers, TestClient, type Fate } from "../../support/fake-members.ts";
import { ManualClock } from "../../../support/manual-clock.ts";

const PERMITS = 2;

const of = <Type extends string>(type: Type): fc.Arbitrary<Type> => fc.constant(type);
const client = fc.nat(2);
const fate = fc.constantFrom<Fate>("done", "done", "unanswered", "late", "lost", "refused");
const step = fc.oneof(
  {
    weight: 10,
    arbitrary: fc.record({
      type: of("acquire"),
      client,
      name: fc.constantFrom("lock" as const, "semaphore" as const),
      wait: fc.constantFrom(true, true, false),
      timeoutMs: fc.option(fc.constantFrom(1, 3, 5, 5_000, 20_000), { nil: undefined }),
      abortAfterMs: fc.option(fc.integer({ min: 0, max: 8 }), { nil: undefined }),
    }),
  },
  { weight: 6, arbitrary: fc.record({ type: of("release"), at: fc.nat(5) }) },
  {
    weight: 8,
    arbitrary: fc.record({ type: of("fate"), fates: fc.array(fate, { maxLength: 8 }) }),
  },
  {
    weight: 10,
    arbitrary: fc.record({
      type: of("pass"),
      ms: fc.constantFrom(0, 1, 2, 3, 500, 4_000, 9_000, 14_000),
    }),
  },
  { weight: 2, arbitrary: fc.record({ type: of("deliver late") }) },
  { weight: 2, arbitrary: fc.record({ type: of("pause"), client }) },
  { weight: 3, arbitrary: fc.record({ type: of("resume"), client }) },
  { weight: 1, arbitrary: fc.record({ type: of("stop leader") }) },
  { weight: 3, arbitrary: fc.record({ type: of("start leader") }) },
  { weight: 1, arbitrary: fc.record({ type: of("close"), client }) },
);
type Step = typeof step extends fc.Arbitrary<infer Each> ? Each : never;

class Run {
  readonly clock: ManualClock = new ManualClock();
  readonly members: FakeMembers = new FakeMembers(this.clock);
  readonly clients: TestClient[] = [0, 1, 2].map(() => new TestClient(this.members));
  readonly held: { readonly name: string; readonly lock: HeldLock }[] = [];
  readonly calls: Promise<void>[] = [];
  unsettled = 0;
  /** The tokens of the exclusive lock, in the order in which clients got it. */
  readonly tokens: number[] = [];
  /** The outcomes of all errors. */
  readonly outcomes: Set<Outcome | undefined> = new Set(["rejected"]);
  readonly #fates: Fate[] = [];

  constructor() {
    this.members.fateOf = () => this.#fates.shift() ?? "done";
  }

  async execute(action: Step): Promise<void> {
    switch (action.type) {
      case "acquire":
        this.calls.push(this.#acquire(action));
        return;
      case "release":
        for (const { lock } of this.held.splice(action.at, 1)) void lock.release();
        return;
      case "fate":
        this.#fates.push(...action.fates);
        return;
      case "pass":
        await this.clock.advance(action.ms);
        return;
      case "deliver late":
        return this.members.deliverLate();
      case "pause":
        return this.clients[action.client]?.clock.pause();
      case "resume":
        return this.clients[action.client]?.clock.resume();
      case "stop leader":
        return this.members.stopLeader();
      case "start leader":
        return this.members.startLeader();
      case "close":
        void this.clients[action.client]?.close();
    }
  }

  /** Ends all faults and releases everything. Returns the names of the locks that the members still have. */
  async finish(): Promise<readonly string[]> {
    this.#fates.length = 0;
    this.members.startLeader();
    for (const each of this.clients) each.clock.resume();
    // Calls that still wait get their locks one after another.
    for (let round = 0; this.unsettled > 0 || this.held.length > 0; round += 1) {
      if (round === 100) throw new Error(`${this.unsettled} calls do not settle`);
      for (const { lock } of this.held.splice(0)) void lock.release();
      await this.clock.advance(1_000);
    }
    this.members.deliverLate();
    // These locks keep the leases, so that the members do not release what the clients have forgotten.
    const kept = Promise.allSettled(
      this.clients.map((each) => each.lock("kept", { mode: "read" }).acquire()),
    );
    await this.clock.advance(25_000);
    const found = await this.members.store.locks.list({ limit: 100 });
    for (const result of await kept) if (result.status === "fulfilled") void result.value.release();
    await this.clock.advance(10);
    return found.map(({ name }) => name).filter((name) => name !== "kept");
  }

  /** Locks that their holders believe to have. */
  valid(name: string): number[] {
    return this.held
      .filter((each) => each.name === name)
      .flatMap(({ lock }) => tokenOf(lock) ?? []);
  }

  async #acquire(action: Extract<Step, { readonly type: "acquire" }>): Promise<void> {
    const { name, wait, timeoutMs, abortAfterMs } = action;
    const from = this.clients[action.client];
    if (from === undefined) return;
    const lock = name === "lock" ? from.lock(name) : from.semaphore(name, PERMITS);
    const ending = new AbortController();
    if (abortAfterMs !== undefined) this.clock.setTimer(abortAfterMs, () => ending.abort());
    const options: CallOptions = { timeoutMs, signal: ending.signal };
    this.unsettled += 1;
    try {
      const held = await (wait ? lock.acquire(options) : lock.tryAcquire(options));
      if (held === undefined) return;
      this.held.push({ name, lock: held });
      // Throws if the lock is lost.
      const { token } = held;
      if (name === "lock") this.tokens.push(token);
    } catch (error) {
      if (!isRaftError(error)) throw error;
      this.outcomes.add(error.outcome);
    } finally {
      this.unsettled -= 1;
    }
  }
}

function tokenOf(lock: HeldLock): number | undefined {
  try {
    return lock.token;
  } catch {
    return undefined;
  }
}

test("no history of calls and faults gives a lock to two holders or leaves a place behind", async () => {
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 60, size: "max" }), async (actions) => {
      const run = new Run();
      for (const action of actions) {
        await run.execute(action);
        expect(run.valid("lock").length).toBeLessThanOrEqual(1);
        expect(run.valid("semaphore").length).toBeLessThanOrEqual(PERMITS);
      }
      expect(await run.finish()).toEqual([]);
      await Promise.all(run.calls);
      expect(run.tokens).toEqual([...new Set(run.tokens)].toSorted((a, b) => a - b));
      expect([...run.outcomes]).toEqual(["rejected"]);
      expect(run.clients.map(({ clock }) => clock.timers)).toEqual([0, 0, 0]);
    }),
    { numRuns: 100 },
  );
});
