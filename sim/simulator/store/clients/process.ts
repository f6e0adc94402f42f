/** The parts that the programs of clients share. */

import type { LogIndex } from "../../../../src/core/types.ts";
import { isRaftError } from "../../../../src/raft/errors.ts";
import type { Clock } from "../../../../src/raft/interfaces/clock.ts";
import type { Caller, ClientLink } from "../../../../src/raft/interfaces/transport.ts";
import { pause } from "../../../../src/raft/util/scope.ts";
import type { Client } from "../../../../src/store/client/client.ts";
import { reasonFrom, type JobHandler } from "../../../../src/store/jobs/client/attempt.ts";
import type { Scheduler } from "../../engine/scheduler.ts";
import type { ClientOperation } from "../../engine/trace.ts";
import type { Schedule } from "../../schedule/schedule.ts";
import type { Rng } from "../../util/random.ts";
import type { Model } from "../model/model.ts";
import type { AwkwardCalls } from "./awkward-calls.ts";
import type { Excuses } from "../../safety/excuses.ts";

/** One step of a program. It says what the program has seen or believes, and brings the checks of this claim. */
export interface Step {
  /** The log index that the step reflects, if it has one. It must be committed. */
  readonly index?: LogIndex;
  /** Whether `index` is that of a linearizable read, and so at least that of every earlier result. */
  readonly isRead?: boolean;
  /** Describes the result as text. */
  readonly answer: string;
  readonly checks: readonly StepCheck[];
}

/** Runs at the moment of its step. */
export type StepCheck = (scene: Scene) => void;

/** The present cluster at the moment of a step. Only checks can see it, and programs cannot. */
export interface Scene {
  readonly operation: ClientOperation;
  readonly model: Model;
  /** Returns whether the client has used another cluster, which the model does not describe. Ask only when a check needs this excuse. */
  readonly isExcused: () => boolean;
  readonly excuses: Excuses;
  /** Reports a violation by the client, unless `text` is `undefined`. */
  readonly report: (property: string, text: string | undefined) => void;
  /** Returns this cluster's instance of a class that a feature lists in `checks`. */
  readonly checksOf: <Checks>(type: new (...parts: never[]) => Checks) => Checks;
}

/** A process with a client, and what its program can use. */
export interface Process extends Handles {
  readonly number: number;
  /** A number that programs share if they are meant to compete. */
  readonly variant: number;
  readonly kv: Client;
  readonly calls: AwkwardCalls;
  readonly clock: Clock;
  readonly rng: Rng;
  /** Maximum duration of a watch, or of each call of another program. */
  readonly timeoutMs: number;
  readonly excuses: Excuses;
  /** Whether all wall clocks are correct. */
  readonly hasCorrectClocks: boolean;
  /** Says which code the process has. Programs must not look at its faults. */
  readonly schedule: Schedule;
  /** Aborts when the faults have ended. */
  readonly ending: AbortSignal;
  /** Returns a link on which the process has another role. Every address leads to the leader. */
  readonly linkAs: (caller: Caller) => ClientLink;
  /** Returns the client of a service that embeds a member, if the run has any. It is closed when the faults end. */
  readonly embedded: () => Client | undefined;
  /** Closes all connections of the process, so that answers are lost and calls are repeated. */
  readonly disconnect: () => void;
  readonly kill: () => void;
  /** Pauses the whole process. */
  readonly freeze: (durationMs: number) => void;
  /** Makes the running code take time. */
  readonly block: (durationMs: number) => void;
  /** Returns the one instance of a class that all programs of a run share, such as a service outside of the store. */
  readonly shared: <World>(type: new (scheduler: Scheduler) => World) => World;
  /** Reports something that happens during a step. */
  readonly record: (step: Step) => void;
  /** Makes a call during a step as an operation of its own, so that the checks know when it began. `run` must not reject. */
  readonly track: <Result extends Step>(
    call: string,
    run: () => Promise<Result>,
  ) => Promise<Result>;
}

/** A client of the store, and what it knows about its cluster and its leases. */
export interface Handles {
  readonly store: Client;
  /** Returns the id of the cluster if `store` has used no other one. */
  readonly onlyCluster: () => string | undefined;
  /** Returns the ids of the leases on which `store` may still rely, according to its own clock. */
  readonly liveLeases: () => readonly LogIndex[];
  /** Gets a lease. Resolves with a function that returns its id as long as it is not lost. */
  readonly watchLease: () => Promise<() => LogIndex | undefined>;
}

/** TTL in milliseconds of the leases to which locks and workers belong. It is the minimum. */
export const LEASE_TTL_MS = 2000;

/** Time in milliseconds until the lease of a program has ended. Late renewals can still arrive after its lock was released. */
export const LAST_RENEWAL_MS: number = 3 * LEASE_TTL_MS;

/** Time in milliseconds in which the last jobs must end after the faults, with all their retries. */
export const FINISH_MS = 60_000;

export function says(answer: string, ...checks: readonly StepCheck[]): Step {
  return { answer, checks };
}

/** Returns a step that violates a property according to the program itself. */
export function broken(property: string, answer: string): Step {
  return says(answer, ({ report }) => report(property, answer));
}

/** Returns a check that compares a claim with the model. It may fail if the client has used another cluster. */
export function inModel(
  property: string,
  problemIn: (scene: Scene) => string | undefined,
): StepCheck {
  return (scene) => {
    const problem = problemIn(scene);
    if (problem !== undefined && !scene.isExcused()) scene.report(property, problem);
  };
}

/** Throws an error again, unless a fault can have caused it. */
export function ignoreFault(error: unknown): undefined {
  if (!isRaftError(error)) throw error;
}

/** Returns whether a signal has not aborted, although the process has had time for all timers that were due, also after a pause. */
export async function isNotAborted(clock: Clock, signal: AbortSignal): Promise<boolean> {
  for (let startedAt = -Infinity; clock.now() - startedAt > 2; await pause(clock, 1))
    startedAt = clock.now();
  return !signal.aborted;
}

/** Removes the frames from the errors of a handler. A job keeps them, and they differ between hosts and versions of Node. */
export function withoutFrames<Data, Signals>(
  handler: JobHandler<Data, unknown, Signals>,
): typeof handler {
  return async (job, tx) => {
    try {
      return await handler(job, tx);
    } catch (error) {
      const reason = reasonFrom(error);
      throw Object.assign(new Error(reason), { stack: reason });
    }
  };
}
