/** `testCluster`: an in-memory store with simulated time, for the tests of a service. */

import { isDate } from "node:util/types";
import { Calls } from "../../raft/client/calls.ts";
import { draw, seedFrom } from "../../core/state.ts";
import { codeOf, rejection } from "../../raft/errors.ts";
import { systemClock } from "../../raft/interfaces/clock.ts";
import { storeCalls, type StoreCalls } from "../client/calls.ts";
import { Client } from "../client/client.ts";
import { ClientLeases, type GrantLeaseOptions, type Lease } from "../leases/client/leases.ts";
import { STORE_NAME, type StoreCommand } from "../protocol/commands.ts";
import { leaseTtlRule, MAX_LEASE_TTL_MS } from "../leases/protocol.ts";
import type { MachineAnswer, MachineQuery } from "../protocol/queries.ts";
import type { Module } from "../modules/protocol/define-module.ts";
import { runWithTimeLimit, type RunCommands } from "../modules/member/time-limit.ts";
import type { StoreOptions } from "../member/kv-store.ts";
import {
  anything,
  checkOptions,
  integer,
  must,
  throwIfInvalid,
  withOptions,
  type Rules,
} from "../../raft/util/check-options.ts";
import { askingTwice, withTimeAndRandom, wrapUuids } from "./replaced-globals.ts";
import { resolvesWithin, TestClock, TestLoop } from "./test-clock.ts";
import { MEMBERS, TestMembers } from "./test-members.ts";
import { prepareEmptyContext } from "../modules/protocol/empty-context.ts";

/** Options for `testCluster`. */
export interface TestClusterOptions extends Pick<StoreOptions, "commandTimeoutMs"> {
  /**
   * The modules that the members run. While a command runs, `Date`, `Temporal.Now` and `randomUUIDv7` have the time of the cluster, and
   * `Math.random` returns the same numbers in each run of the test.
   */
  readonly modules?: readonly Module[] | undefined;
  /** The date at which the cluster starts, for tests of schedules. Default: the current one. */
  readonly now?: Date | undefined;
  /**
   * Maximum real time in milliseconds for which `advance` waits for running handlers, from 0 to 3,600,000. After that, `advance` moves the
   * cluster's time forward even though the handlers are still running. Default 1000.
   */
  readonly handlerWaitMs?: number | undefined;
}

/** A client of a test cluster, with the controls of that cluster. `close` ends the cluster and all of its clients. */
export interface TestCluster extends Client {
  /** Returns the time of the cluster in milliseconds since 1970. */
  now(): number;
  /**
   * Advances the cluster's time by a whole number of milliseconds, up to ten years. Idle periods are skipped. Jobs, schedules, TTLs and
   * time limits that are due take effect in order. Time stands still while a handler runs, and the promise resolves when the handlers have
   * ended. So `advance(0)` waits for the jobs that are due already. Clients keep their leases and sessions.
   */
  advance(ms: number): Promise<void>;
  /**
   * Crashes the leader. Resolves when another member leads and the crashed one has started again from its log. This takes about 20 ms of the
   * cluster's time. Calls that are in flight continue with the new leader.
   */
  killLeader(): Promise<void>;
  /**
   * Restarts the members one after the other with these modules, like `killLeader`. `members` (1 to 3) limits how many are restarted,
   * always starting with the same member. `members: 1` is a canary, and with `members: 2` a release usually becomes active. To roll back, deploy the former modules. Rejects with
   * `RAFT_INVALID_OPTION`. If a member is held, it halts like a platform, and rejects with `RAFT_VERSION_MISMATCH` and the findings. The check of
   * a default takes a second for each member.
   */
  deploy(modules: readonly Module[], options?: { readonly members?: number }): Promise<void>;
  /** Returns another client, which acts as another instance of your service. */
  connect(): TestInstance;
}

/** Another instance of a service in a test cluster. */
export interface TestInstance extends Client {
  /**
   * Simulates a crash of this client's process: the client releases nothing, and its running job attempts fail. Its signals abort, and its
   * calls reject with `RAFT_STOPPED`. Resolves when the cluster has ended the client's leases; you do not need to call `advance` for that.
   */
  crash(): Promise<void>;
}

// Runs at import. Later, updating the named exports of built-in modules could also copy a test's fake timers into `node:timers`.
wrapUuids();

const HOUR_MS = 3_600_000;
const MAX_ADVANCE_MS: number = 3653 * 24 * HOUR_MS;

/** A command that has not ended in this real time fails even if it has hardly run. It probably waits for I/O. */
const STUCK_MS = 5000;
const TIMED_OUT = "ERR_SCRIPT_EXECUTION_TIMEOUT";

const rules: Rules<keyof TestClusterOptions> = {
  // The store checks these two.
  modules: anything,
  commandTimeoutMs: anything,
  now: must("a Date after 1970", (value) => isDate(value) && value.getTime() >= 0),
  handlerWaitMs: integer(0, HOUR_MS),
};

/**
 * Starts three members in memory, and resolves with a client. They use no ports, files or timers.
 *
 * ```ts
 * await using db = await testCluster({ modules: [seats] });
 * await db.use(seats).reserve("A1", "ann");
 * await db.killLeader();
 * await db.advance(600_000);
 * ```
 *
 * Calls take no time. Time passes only in `advance`, `killLeader` and `deploy`, and a millisecond for each step of a migration or of the build of an index. Rejects with `RAFT_INVALID_OPTION`.
 */
export async function testCluster(options: TestClusterOptions = {}): Promise<TestCluster> {
  checkOptions(options, rules);
  await prepareEmptyContext();
  const world = new World(options);
  await world.members.start();
  world.loop.wallTime = options.now?.getTime() ?? systemClock.wallTime();
  return new Controls(world);
}

/** The members and the clients of a test cluster. */
class World {
  readonly loop = new TestLoop();
  readonly members: TestMembers;
  readonly clients = new Set<Instance>();
  readonly random = seededRandom(1);
  /** Number of commands of all clients, without renewals. */
  writes = 0;
  /** The attempts of jobs that the clients have received and not ended. */
  readonly #attempts = new Set<string>();
  readonly #handlerWaitMs: number;
  #onAttemptsEnded: (() => void) | undefined;
  #lastControl: Promise<unknown> = Promise.resolve();
  #isClosed = false;

  constructor({ modules, commandTimeoutMs, handlerWaitMs = 1000 }: TestClusterOptions) {
    const runCommands = commandRunner(() => this.loop.wallTime);
    this.members = new TestMembers(this.loop, this.random, {
      modules,
      commandTimeoutMs,
      runCommands,
      checkQuery: askingTwice(),
    });
    this.#handlerWaitMs = handlerWaitMs;
  }

  /** Runs control operations, such as `advance` and `killLeader`, one at a time. */
  control(run: () => Promise<void>): Promise<void> {
    const done = this.#lastControl.then(() => {
      this.throwIfClosed();
      return run();
    });
    this.#lastControl = done.catch(() => undefined);
    return done;
  }

  throwIfClosed(): void {
    if (this.#isClosed) throw rejection("RAFT_STOPPED", "the test cluster is closed");
  }

  async advance(ms: number): Promise<void> {
    const { loop, members } = this;
    const end = loop.wallTime + ms;
    await this.#settle();
    for (let quietSteps = 0; loop.wallTime < end && !this.#isClosed;) {
      const { writes } = this;
      const { cluster, wall } = await members.idleMs();
      // A timer of a client that repeats without an effect, such as that of a registration, fires less and less often.
      const timer = Math.max(
        Math.min(2 ** quietSteps, 6 * HOUR_MS),
        Math.min(...[...this.clients].map(({ clock }) => clock.idleMs)),
      );
      // After a write, the leader must first compute when a new schedule is due.
      members.pass(quietSteps === 0 ? 1 : Math.min(end - loop.wallTime, cluster, wall, timer));
      await this.#settle();
      quietSteps = this.writes === writes ? quietSteps + 1 : 0;
    }
    // The store adds a millisecond to each delay and TTL, because it rounds its time down.
    if (ms === 0 || this.#isClosed || (await members.idleMs()).cluster > 1) return;
    members.pass(1);
    loop.wallTime -= 1;
    await this.#settle();
  }

  onAttempt(attempt: string): void {
    this.#attempts.add(attempt);
  }

  /** Forgets the attempts whose names begin with `prefix`. */
  onEnded(prefix: string): void {
    for (const attempt of this.#attempts)
      if (attempt.startsWith(prefix)) this.#attempts.delete(attempt);
    if (this.#attempts.size === 0) this.#onAttemptsEnded?.();
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all([...this.clients].map((client) => client.disconnect()));
    await this.#lastControl;
    // The members have nothing outside of the memory.
    this.loop.clocks.clear();
  }

  /** Resolves when the members are idle, and all handlers have ended or hang. */
  async #settle(): Promise<void> {
    for (await this.loop.run(); this.#attempts.size > 0; await this.loop.run()) {
      const ended = new Promise<void>((resolve) => (this.#onAttemptsEnded = resolve));
      if (!(await resolvesWithin(ended, this.#handlerWaitMs))) this.#attempts.clear();
    }
  }
}

/**
 * A client whose leases have the maximum TTL. Otherwise `advance` would have to stop every few seconds for a renewal. This changes nothing else,
 * because a lease that is in use ends only if its client dies.
 */
class Instance extends Client implements TestInstance {
  readonly clock: TestClock;
  readonly #world: World;
  readonly #calls: Calls;
  readonly #leases: ReadonlySet<number>;

  constructor(world: World) {
    const clock = new TestClock(world.loop, true);
    const options = {
      endpoints: MEMBERS.map(({ address }) => address),
      link: world.members.network.clientLink("client"),
      clock,
      random: world.random,
      // No member hangs: the connections of one that crashes break at once.
      attemptTimeoutMs: MAX_ADVANCE_MS,
      retryBaseMs: 1,
      retryMaxMs: 1,
    };
    const calls = new Calls(options, {}, STORE_NAME);
    const leases = new Set<number>();
    // Each logger gets an invalid row only once, so tests must not share one.
    const logger = Object.create(console) as Console;
    const settings = { ...calls.settings, leaseTtlMs: MAX_LEASE_TTL_MS, logger };
    super(calls, new ClientLeases(observed(storeCalls(calls), world, leases), settings));
    this.clock = clock;
    this.#world = world;
    this.#calls = calls;
    this.#leases = leases;
    world.clients.add(this);
  }

  override async grantLease(options: GrantLeaseOptions = {}): Promise<Lease> {
    const isValid =
      options.ttlMs === undefined || leaseTtlRule("ttlMs", options.ttlMs).length === 0;
    return super.grantLease(isValid ? withOptions(options, { ttlMs: MAX_LEASE_TTL_MS }) : options);
  }

  async crash(): Promise<void> {
    await Promise.all([this.#calls.close(), this.disconnect()]);
    this.#world.throwIfClosed();
    const operator = new Instance(this.#world);
    for (const lease of this.#leases) await operator.revokeLease(lease);
    await operator.disconnect();
  }

  override close(): Promise<void> {
    return this.disconnect();
  }

  async disconnect(): Promise<void> {
    await super.close();
    this.#world.clients.delete(this);
    for (const lease of this.#leases) this.#world.onEnded(`${lease}/`);
    // A worker waits a while for handlers that ignore their signal.
    this.clock.fastForward();
    await this.#world.loop.run();
  }
}

class Controls extends Instance implements TestCluster {
  readonly #world: World;

  constructor(world: World) {
    super(world);
    this.#world = world;
  }

  now(): number {
    return this.#world.loop.wallTime;
  }

  async advance(ms: number): Promise<void> {
    throwIfInvalid(integer(0, MAX_ADVANCE_MS)("the time to advance", ms));
    await this.#world.control(() => this.#world.advance(ms));
  }

  killLeader(): Promise<void> {
    return this.#world.control(() => this.#world.members.killLeader());
  }

  async deploy(
    modules: readonly Module[],
    options: { readonly members?: number } = {},
  ): Promise<void> {
    checkOptions(options, { members: integer(1, MEMBERS.length) });
    const { members = MEMBERS.length } = options;
    await this.#world.control(() => this.#world.members.deploy(modules, members));
  }

  connect(): TestInstance {
    this.#world.throwIfClosed();
    return new Instance(this.#world);
  }

  override close(): Promise<void> {
    return this.#world.close();
  }
}

/** Wraps `calls` to tell `world` which jobs the client runs, and to add the ids of the client's leases to `leases`. */
function observed(calls: StoreCalls, world: World, leases: Set<number>): StoreCalls {
  const own: Pick<StoreCalls, "call" | "wait"> = {
    async call(command, options, commandRules, timeline) {
      const sent: StoreCommand = command;
      if (sent.type === "finish" || sent.type === "finish-call")
        for (const { type, claim } of "ends" in sent ? sent.ends : [sent.end])
          if (type !== "record") world.onEnded(`${sent.lease}/${sent.request}/${claim}/`);
      const applied = await calls.call(command, options, commandRules, timeline);
      if (sent.type !== "renew-lease") world.writes += 1;
      if (sent.type === "grant-lease") leases.add(applied.index);
      return applied;
    },
    async wait(query, options, timeline) {
      const answered = await calls.wait(query, options, timeline);
      const [asked, answer]: [MachineQuery, MachineAnswer] = [query, answered.answer];
      if (asked.type === "worker" && answer.type === "worker")
        for (const { claim } of answer.jobs ?? [])
          world.onAttempt(`${asked.lease}/${asked.request}/${claim}/`);
      return answered;
    },
  };
  return Object.setPrototypeOf(own, calls) as StoreCalls;
}

/**
 * Runs commands with a limit on their processor time, so that a test does not depend on the load of the host. `node:vm` only limits real
 * time. So a command that it interrupts too early runs again, with twice the time and the same random numbers.
 */
function commandRunner(now: () => number): RunCommands {
  const state = { random: seedFrom(2) };
  const random = (): number => draw(state);
  let factor = 1;
  return (run, timeoutMs) => {
    const [startCpuMs, realMs] = [cpuMs(), factor * timeoutMs];
    let before = state.random;
    let lastCpuMs = startCpuMs;
    const onDone = (): void => {
      // The extra real time must not let a slow command pass.
      const nowCpuMs = factor > 1 ? cpuMs() : lastCpuMs;
      if (nowCpuMs - lastCpuMs > timeoutMs) throw Object.assign(new Error(), { code: TIMED_OUT });
      [before, lastCpuMs] = [state.random, nowCpuMs];
    };
    const runAll = (): void => run(onDone);
    try {
      // `withTimeAndRandom` must be the outer call, because an interruption skips all `finally` blocks inside the time limit.
      withTimeAndRandom(now, random, () => runWithTimeLimit(runAll, realMs));
      factor = 1;
      return undefined;
    } catch (error) {
      state.random = before;
      const isEarly = cpuMs() - startCpuMs < 0.9 * timeoutMs && realMs < STUCK_MS;
      if (!isEarly || codeOf(error) !== TIMED_OUT) throw error;
      factor *= 2;
      return "excused";
    }
  };
}

/** Returns the processor time of this thread. */
function cpuMs(): number {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1000;
}

function seededRandom(seed: number): () => number {
  const state = { random: seedFrom(seed) };
  return () => draw(state);
}
