/** The parts that the programs of clients share. */

import type { CallOptions } from "../../../../src/raft/client/options.ts";
import type { LogIndex } from "../../../../src/raft/core/types.ts";
import type { Clock } from "../../../../src/raft/interfaces/clock.ts";
import type { Applied } from "../../../../src/raft/interfaces/results.ts";
import type { Caller, ClientLink } from "../../../../src/raft/interfaces/transport.ts";
import { storeCalls } from "../../../../src/store/client/calls.ts";
import { KvClient } from "../../../../src/store/client/client.ts";
import type { KvQueue } from "../../../../src/store/client/jobs/queue.ts";
import { ClientLeases } from "../../../../src/store/client/leases.ts";
import type { StoreBounds } from "../../../../src/store/protocol/bounds.ts";
import type { KvCommand, ResultOf } from "../../../../src/store/protocol/commands.ts";
import type { ScheduleStatus } from "../../../../src/store/protocol/schedules.ts";
import type { KvValue } from "../../../../src/store/protocol/values.ts";
import type { Rules } from "../../../../src/raft/util/check-options.ts";
import type { Rng } from "../../util/random.ts";
import type { AwkwardCalls } from "./awkward-calls.ts";
import type { Databases, Order } from "../features/two-phase/databases.ts";
import type { Labels, Run } from "../features/ledger/machine.ts";
import { pause, Scope } from "../../../../src/raft/util/scope.ts";
import { reasonFrom } from "../../../../src/store/client/jobs/attempt.ts";
import type { JobHandler } from "../../../../src/store/client/jobs/attempt.ts";

/** The result of one step of a program. */
export interface Step {
  readonly index: LogIndex | undefined;
  /** Describes the result as text. */
  readonly answer: string;
  /** Whether this is a state that was read from the store, and not the result of changes. */
  readonly isState?: boolean;
  /** The keys of the store at this index. */
  readonly copy?: ReadonlyMap<string, KvValue>;
  /** The sum of all accounts. */
  readonly total?: number;
  /** A counter, and the range in which it must be according to the results of the transactions that increment it. */
  readonly counted?: { readonly key: string; readonly min: number; readonly max: number };
  /** A lock that the client believes to hold at this moment. */
  readonly held?: Holding;
  /** The token of an exclusive lock whose release was confirmed. */
  readonly released?: LogIndex | undefined;
  /** A key that the client believes to belong to one of these leases at this moment. */
  readonly owns?: { readonly key: string; readonly leases: readonly LogIndex[] };
  /** The key of an instance that is registered and has not been released. */
  readonly listed?: string;
  /** The client has released all locks, and the keys of this lease. */
  readonly idle?: { readonly lease: LogIndex | undefined; readonly live: readonly LogIndex[] };
  readonly view?: View;
  /** The property that is violated according to the program itself. `answer` says how. */
  readonly problem?: string;
  /** Whether the resource has accepted a write, although another holder of the lock has written since the read before it. */
  readonly isOverwriting?: boolean;
  /** A job whose handler begins at this moment, or runs and has not been told to stop. */
  readonly job?: { readonly id: string; readonly attempt: number };
  /** A handler that begins or ends at this moment. */
  readonly begins?: RunningHandler;
  readonly ends?: RunningHandler;
  /** The effects of all sagas, after all jobs have ended. */
  readonly bookings?: Bookings;
  /** The name of a schedule whose next occurrence has passed although a leader had time to notice it. */
  readonly late?: string | undefined;
  readonly ledger?: LedgerAnswer;
  /** Transactions of two-phase commit that have just changed, that recovery leaves to an operator, or that it had time to finish. */
  readonly twoPhase?: {
    readonly type: "changed" | "given-up" | "recovered";
    readonly orders: readonly Order[];
  };
}

/** The answer to a call on the keys of the machine. It is empty if the outcome of the call is unknown. */
export interface LedgerAnswer {
  /** Values that the keys must have had together at some moment of the call. */
  readonly seen?: Labels;
  /** The result of a command. */
  readonly returned?: Run;
  /** The id of the call if it was rejected. */
  readonly rejected?: string | undefined;
}

export interface RunningHandler {
  /** The key of its job. */
  readonly key: string;
  /** The leases to which its worker can belong. */
  readonly leases: readonly LogIndex[];
}

export interface Holding {
  readonly name: string;
  readonly token: LogIndex;
  /** The leases to which the lock can belong. */
  readonly leases: readonly LogIndex[];
  readonly maxHolders: number;
  /** The value of the key with the same name, for the leader of an election. */
  readonly announces?: number;
}

/** A copy of all keys with a prefix, as they were at one log index between `from` and `until`, by default the last one. */
export interface View {
  readonly prefix: string;
  readonly keys: ReadonlyMap<string, KvValue>;
  readonly from: LogIndex;
  readonly until?: LogIndex;
}

/** A process with a client, and what its program can use. */
export interface Process extends Handles {
  readonly number: number;
  /** A number that programs share if they are meant to compete. */
  readonly variant: number;
  readonly kv: KvClient;
  readonly resource: Resource;
  readonly bookings: Bookings;
  readonly databases: Databases;
  readonly clock: Clock;
  readonly rng: Rng;
  /** Maximum duration of a watch, or of each call of another program. */
  readonly timeoutMs: number;
  /** Whether all wall clocks are correct. */
  readonly hasCorrectClocks: boolean;
  /** Aborts when the faults have ended. */
  readonly ending: AbortSignal;
  /** Returns a link on which the process has another role. Every address leads to the leader. */
  readonly linkAs: (caller: Caller) => ClientLink;
  readonly kill: () => void;
  /** Pauses the whole process. */
  readonly freeze: (durationMs: number) => void;
  /** Makes the running code take time. */
  readonly block: (durationMs: number) => void;
  /** From now on, some writes of `store` are sent late, and others lose their answers. */
  readonly disturbWrites: () => void;
  /** Reports something that happens during a step. */
  readonly note: (step: Step) => void;
  /** Makes a call during a step as an operation of its own, so that the checks know when it began. `run` must not reject. */
  readonly track: (call: string, run: () => Promise<Step>) => Promise<Step>;
}

/** A client of the store, with the queue that the programs of all clients share. */
export interface Handles {
  readonly store: KvClient;
  /** Returns the id of the cluster if `store` has used no other one. */
  readonly onlyCluster: () => string | undefined;
  /** Returns the ids of the leases on which `store` may still rely, according to its own clock. */
  readonly liveLeases: () => readonly LogIndex[];
  /** Gets a lease. Resolves with a function that returns its id as long as it is not lost. */
  readonly watchLease: () => Promise<() => LogIndex | undefined>;
  readonly queue: KvQueue<JobData>;
  /** Returns the number of jobs in the queue that have not ended. */
  readonly countJobs: () => Promise<number>;
  readonly schedules: () => Promise<readonly ScheduleStatus[]>;
}

export const LOCK = "resource";
export const QUEUE = "work";

/** TTL in milliseconds of the leases to which locks and workers belong. It is the minimum. */
export const LEASE_TTL_MS = 2000;

/** Time in milliseconds in which the last jobs must end after the faults, with all their retries. */
export const FINISH_MS = 60_000;

/** The data of a job. It says how the job behaves. */
export interface JobData {
  readonly isSaga: boolean;
  /** Whether all attempts fail. */
  readonly isPoison: boolean;
  readonly key: string | undefined;
}

/** Returns a step that has only a description. */
export function says(answer: string): Step {
  return { index: undefined, answer };
}

/** Returns a step that violates a property. */
export function broken(problem: string, answer: string): Step {
  return { index: undefined, answer, problem };
}

/** Returns whether a signal has not aborted, although the process has had time for all timers that were due, also after a pause. */
export async function isNotAborted(clock: Clock, signal: AbortSignal): Promise<boolean> {
  for (let startedAt = -Infinity; clock.now() - startedAt > 2; await pause(clock, 1))
    startedAt = clock.now();
  return !signal.aborted;
}

/** A number that is changed under a lock. It rejects a token that is lower than the last one it saw. */
export class Resource {
  value = 0;
  #token: LogIndex = 0;

  accepts(token: LogIndex): boolean {
    if (token < this.#token) return false;
    this.#token = token;
    return true;
  }
}

/** A service outside of the store, which the steps of sagas use. An id that was cancelled cannot be booked any more. */
export class Bookings {
  readonly #booked = new Set<string>();
  readonly #cancelled = new Set<string>();

  /** The names of all steps. */
  static readonly steps: readonly string[] = ["flight", "hotel"];

  book(id: string): void {
    if (!this.#cancelled.has(id)) this.#booked.add(id);
  }

  cancel(id: string): void {
    this.#booked.delete(id);
    this.#cancelled.add(id);
  }

  /** Returns the number of steps of a job that are booked. */
  countOf(job: string): number {
    return Bookings.steps.filter((name) => this.#booked.has(`${job}/${name}`)).length;
  }
}

/**
 * Returns the handles of a client. The renewals of its lease, and the answers, take up to `maxDelayMs`. The name and process of this machine
 * must not influence the run.
 */
export function handlesOf(
  calls: AwkwardCalls,
  process: number,
  rng: Rng,
  maxDelayMs: number,
  bounds: StoreBounds,
): Handles {
  const delay = (): Promise<void> =>
    new Promise((resolve) => {
      clock.setTimer(rng.below(maxDelayMs), resolve);
    });
  const { clock } = calls.settings;
  /** When the last successful request for each lease was sent. */
  const renewedAt = new Map<LogIndex, number>();
  const own = storeCalls(calls);
  async function call<Command extends KvCommand>(
    command: Command,
    options?: CallOptions,
    rules?: Rules,
    timeline?: string,
  ): Promise<Applied<ResultOf<Command["type"]>>> {
    const sentAt = clock.now();
    if (command.type === "grant-lease") {
      const granted = await own.call({ ...command, host: "simulated", process }, options);
      renewedAt.set(granted.index, sentAt);
      return granted;
    }
    if (command.type !== "renew-lease") return own.call(command, options, rules, timeline);
    await delay();
    const renewed = await own.call(command, options, rules, timeline);
    await delay();
    // The signal aborts when the client gives the lease up. A late answer does not undo that.
    const isGivenUp = options?.signal?.aborted === true;
    if (renewed.result.status === "ok" && !isGivenUp) renewedAt.set(command.lease, sentAt);
    return renewed;
  }
  const leases = new ClientLeases(Object.assign(storeCalls(calls, undefined, bounds), { call }), {
    ...calls.settings,
    leaseTtlMs: LEASE_TTL_MS,
  });
  const store = new KvClient(calls, leases);
  return {
    store,
    onlyCluster: () => calls.onlyCluster(),
    // Timers have whole milliseconds.
    liveLeases: () =>
      [...renewedAt].flatMap(([id, at]) => (clock.now() > at + 0.9 * LEASE_TTL_MS + 2 ? [] : [id])),
    async watchLease() {
      const lease = await leases.own(new Scope(clock));
      return () => (lease.isLost() ? undefined : lease.id);
    },
    queue: store.queue<JobData>(QUEUE),
    async countJobs() {
      const queues = await store.listQueues();
      const found = queues.find(({ name }) => name === QUEUE);
      return found === undefined ? 0 : found.waiting + found.delayed + found.running;
    },
    schedules: async () => (await own.ask({ type: "schedules", limit: 1000 })).answer.schedules,
  };
}

/** Removes the frames from the errors of a handler. A job keeps them, and they differ between machines and versions of Node. */
export function withoutFrames<Data>(handler: JobHandler<Data>): JobHandler<Data> {
  return async (job, tx) => {
    try {
      return await handler(job, tx);
    } catch (error) {
      const reason = reasonFrom(error);
      throw Object.assign(new Error(reason), { stack: reason });
    }
  };
}
