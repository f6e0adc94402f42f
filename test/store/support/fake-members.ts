/**
 * Members that execute the calls of clients for leases, locks and jobs, without a network. The test decides which calls fail, and how. Each
 * call settles as that of a `Client` does: within its time limit, and at once when its signal aborts.
 *
 * No other cluster can do that: a real client repeats a call whose answer is lost, so locks and workers would hardly ever see such a fate.
 */

import type { CallOptions } from "../../../src/raft/client/options.ts";
import { RaftError, rejection, type RaftErrorCode } from "../../../src/raft/errors.ts";
import type { Timer } from "../../../src/raft/interfaces/clock.ts";
import type { Answered } from "../../../src/raft/interfaces/results.ts";
import { Tracing, type StoreCalls } from "../../../src/store/client/calls.ts";
import { Election } from "../../../src/store/locks/client/election.ts";
import { ClientLeases } from "../../../src/store/leases/client/leases.ts";
import {
  Lock,
  lockFrom,
  LockRequests,
  semaphoreFrom,
} from "../../../src/store/locks/client/locks.ts";
import type { LockOptions } from "../../../src/store/locks/client/locks.ts";
import { register } from "../../../src/store/leases/client/service-registry.ts";
import type {
  Registration,
  RegisterOptions,
} from "../../../src/store/leases/client/service-registry.ts";
import type { WatchEvent } from "../../../src/store/watch/client/watch.ts";
import { STORE_BOUNDS } from "../../../src/store/protocol/bounds.ts";
import type { Moment } from "../../../src/store/state/moment.ts";
import { encodeCommand, type CommandType } from "../../../src/store/protocol/commands.ts";
import type { MachineAnswer, MachineQuery } from "../../../src/store/protocol/queries.ts";
import type { StoredValue } from "../../../src/store/protocol/values.ts";
import { onAbort } from "../../../src/raft/util/scope.ts";
import { Coordination } from "./coordination.ts";
import type { ManualClock } from "../../support/manual-clock.ts";
import { withoutWait } from "../../support/waits.ts";
import { ProcessClock } from "./process-clock.ts";

/** The type of a command or a query. "record" is a `finish` that ends steps. */
export type CallName = "record" | CommandType | MachineQuery["type"];

/** The fate of a call. */
export type Fate =
  | "done"
  /** The members execute the command, but the client gets no answer. */
  | "unanswered"
  /** The members execute the command when the test calls `deliverLate`. Until then, the client gets no answer. */
  | "late"
  /** The members never receive the command. */
  | "lost"
  /** The command certainly has no effect. */
  | "refused";

const LATENCY_MS = 1;
const TIMEOUT_MS = 10_000;

export class FakeMembers {
  readonly clock: ManualClock;
  readonly store: Coordination = new Coordination();
  /** Returns the fate of a call. */
  fateOf: (call: CallName, client: TestClient) => Fate = () => "done";
  /** Commands of the fate "late". */
  readonly late: (() => void)[] = [];
  /** Cluster time minus the time of the clock. */
  #ahead = 0;
  /** Since when there is no leader. */
  #leaderlessSince: number | undefined;
  /** Calls that wait for a leader. */
  #waiting: (() => void)[] = [];
  #polls: (() => void)[] = [];
  #lastCommand: Promise<unknown> = Promise.resolve();
  #tick: Timer | undefined;

  constructor(clock: ManualClock) {
    this.clock = clock;
  }

  /** Lets cluster time pass while the clocks of the clients stand still. */
  async passAlone(durationMs: number): Promise<void> {
    this.#ahead += durationMs;
    await this.execute(() => undefined);
  }

  /** Returns whether the members have this lease. */
  isAlive(lease: number): boolean {
    return this.store.leases.get(lease) !== undefined;
  }

  /** Returns the value of a key. */
  valueOf(key: string): StoredValue | undefined {
    return this.store.keys.get(key)?.value;
  }

  stopLeader(): void {
    this.#leaderlessSince ??= this.clock.now();
  }

  startLeader(): void {
    if (this.#leaderlessSince === undefined) return;
    this.#ahead -= this.clock.now() - this.#leaderlessSince;
    this.#leaderlessSince = undefined;
    for (const call of this.#waiting.splice(0)) call();
  }

  deliverLate(): void {
    for (const command of this.late.splice(0)) command();
  }

  /** Executes a command after all earlier ones. */
  execute<Result>(command: (moment: Moment) => Result | Promise<Result>): Promise<Result> {
    const executed = this.#lastCommand.then(async () => {
      this.store.time = Math.floor(this.clock.now() + this.#ahead);
      const result = await this.store.apply(command);
      for (const poll of this.#polls.splice(0)) poll();
      this.#scheduleTick();
      return result;
    });
    this.#lastCommand = executed.catch(() => undefined);
    return executed;
  }

  /** Resolves with an answer when it need not wait any more. */
  async poll<Answer>(
    read: () => Answer | Promise<Answer>,
    mustWait: (answer: Answer) => boolean,
  ): Promise<Answer> {
    for (;;) {
      const answer = await read();
      if (!mustWait(answer)) return answer;
      await new Promise<void>((resolve) => this.#polls.push(resolve));
    }
  }

  /** Calls back when there is a leader. */
  whenLed(callback: () => void): void {
    if (this.#leaderlessSince === undefined) callback();
    else this.#waiting.push(callback);
  }

  /** Executes a command when the next lease may be due, as the leader does. */
  #scheduleTick(): void {
    this.#tick?.cancel();
    const { leases, jobs } = this.store;
    const next = Math.min(
      leases.deadlines.next,
      jobs.delayed.lanes.time.next,
      jobs.wakeUps.deadlines.next,
    );
    if (next === Infinity) return;
    this.#tick = this.clock.setTimer(Math.max(1, next - this.store.time), () =>
      this.whenLed(() => void this.execute(() => undefined)),
    );
  }
}

/** A client of the members, in a process of its own. */
export class TestClient implements StoreCalls {
  readonly opened: StoreCalls["opened"] = new Map();
  readonly tracing = new Tracing();
  readonly bounds = STORE_BOUNDS;
  readonly timeline = "uid";
  readonly timelineChanges = 0;
  readonly hasAnswered = true;
  readonly clock: ProcessClock;
  readonly leases: ClientLeases;
  readonly requests: LockRequests;
  /** Time in milliseconds until an answer arrives. */
  answerMs = LATENCY_MS;
  readonly #members: FakeMembers;
  /** The events of each watch. */
  events: readonly WatchEvent[] = [];
  /** Ends the calls that have not settled. */
  readonly #pending = new Set<(code: RaftErrorCode) => void>();
  #isClosed = false;

  constructor(members: FakeMembers, leaseTtlMs: number = 15_000) {
    this.#members = members;
    this.clock = new ProcessClock(members.clock);
    this.leases = new ClientLeases(this, {
      clock: this.clock,
      timeoutMs: TIMEOUT_MS,
      leaseTtlMs,
    });
    this.requests = new LockRequests(this.leases);
  }

  election(name: string, value: string): Election {
    return new Election(this.requests, this.leases, () => this.watch(), name, { value });
  }

  register(service: string, options: RegisterOptions): Promise<Registration> {
    return register(this.leases, service, options);
  }

  lock(name: string = "l", options: LockOptions = {}): Lock {
    return new Lock(this.requests, lockFrom(name, options));
  }

  semaphore(name: string, permits: number): Lock {
    return new Lock(this.requests, semaphoreFrom(name, { permits }));
  }

  /** Closes the client in the same order as a `Client`. */
  async close(): Promise<void> {
    await this.leases.close();
    this.#isClosed = true;
    for (const end of this.#pending) end("RAFT_STOPPED");
  }

  call: StoreCalls["call"] = async (command, options = {}) => {
    // A client sends no invalid command.
    encodeCommand(command);
    const { store } = this.#members;
    const execute = async (moment: Moment) => ({
      index: moment.index,
      result: (await store.execute(command, moment)) as never,
    });
    const isRecord = command.type === "finish" && command.ends[0]?.type === "record";
    return this.#call(isRecord ? "record" : command.type, options, () =>
      this.#members.execute(execute),
    );
  };

  get: StoreCalls["get"] = (key, convert, options = {}) =>
    this.#call("get", options, async () => {
      const { index, keys } = this.#members.store;
      const found = keys.get(key);
      return {
        index,
        value: found && convert(found.value, undefined),
        modifiedIndex: found?.modifiedIndex,
      };
    });

  ask: StoreCalls["ask"] = (query, options = {}) =>
    this.#call(query.type, options, () => this.#answer(query));

  wait: StoreCalls["wait"] = async (query, options) => ({
    ...(await this.#call(query.type, { timeoutMs: Infinity, ...options }, () =>
      this.#answer(query),
    )),
    timeline: this.timeline,
  });

  async *watch(): AsyncGenerator<WatchEvent> {
    yield* this.events;
  }

  async #answer(query: MachineQuery): Promise<Answered<never>> {
    const members = this.#members;
    const { store } = members;
    const answered = (answer: MachineAnswer) => ({ index: store.index, answer: answer as never });
    switch (query.type) {
      case "request": {
        const state = await members.poll(
          () => store.locks.state(query),
          ({ status }) => status === "waiting",
        );
        return answered({ type: "request", state });
      }
      case "worker": {
        const news = await members.poll(
          () => withoutWait(store.answers.newsFor(query), undefined),
          (found) => found === undefined,
        );
        return answered(news as MachineAnswer);
      }
      case "journal": {
        const entries = await members.poll(
          () => store.jobs.journals.page(query.id, query.after),
          ({ length }) => length === 0,
        );
        return answered({ type: "journal", entries, origin: 0 });
      }
      default:
        throw new TypeError(`the fake members do not answer the query ${query.type}`);
    }
  }

  #call<Result>(
    name: CallName,
    { signal, timeoutMs = TIMEOUT_MS }: CallOptions,
    execute: () => Promise<Result>,
  ): Promise<Result> {
    const { clock } = this.#members;
    if (this.#isClosed) return Promise.reject(rejection("RAFT_STOPPED", `${name}: closed`));
    if (signal?.aborted === true)
      return Promise.reject(rejection("RAFT_ABORTED", `${name}: aborted`));
    return new Promise((resolve, reject) => {
      let isSent = false;
      let repeat: Timer | undefined;
      const fail = (code: RaftErrorCode): void => {
        cleanUp();
        reject(new RaftError(code, `${name} failed`, { outcome: isSent ? "unknown" : "rejected" }));
      };
      const timer =
        timeoutMs === Infinity
          ? undefined
          : this.clock.setTimer(timeoutMs, () => fail("RAFT_TIMEOUT"));
      const ignore = signal && onAbort(signal, () => fail("RAFT_ABORTED"));
      const cleanUp = (): void => {
        timer?.cancel();
        repeat?.cancel();
        ignore?.();
        this.#pending.delete(fail);
      };
      this.#pending.add(fail);
      const succeed = (result: Result): void =>
        this.clock.onEvent(() => {
          cleanUp();
          resolve(result);
        });
      const answer = (): void =>
        void execute().then(
          (result) => clock.setTimer(this.answerMs, () => succeed(result)),
          (error: unknown) =>
            this.clock.onEvent(() => {
              cleanUp();
              reject(error);
            }),
        );
      const arrive = (): void => {
        // The client has given up before it found a leader.
        if (!this.#pending.has(fail)) return;
        const fate = this.#members.fateOf(name, this);
        if (fate === "refused") return this.clock.onEvent(() => fail("RAFT_OVERLOADED"));
        isSent = true;
        if (fate === "done") answer();
        if (fate === "unanswered") execute().catch(() => undefined);
        if (fate === "late") this.#members.late.push(answer);
        // The wait for a lock has no time limit. A real client notices the silence, and asks again.
        if (fate !== "done" && name === "request")
          repeat = this.clock.setTimer(TIMEOUT_MS, () => this.#members.whenLed(arrive));
      };
      clock.setTimer(LATENCY_MS, () => this.#members.whenLed(arrive));
    });
  }
}
