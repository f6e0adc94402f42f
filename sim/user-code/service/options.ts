/** The options of `simulate` for a service that uses the store. */

import type { StateMachine } from "../../../src/raft/interfaces/state-machine.ts";
import type { Client } from "../../../src/store/client/client.ts";
import type { Job } from "../../../src/store/jobs/client/attempt.ts";
import type { DeadLetter } from "../../../src/store/jobs/client/queue.ts";
import type { JobWrites } from "../../../src/store/jobs/client/job-writes.ts";
import type { Module, TableDefinition } from "../../../src/store/modules/protocol/define-module.ts";
import type { PlainValue } from "../../../src/store/protocol/values.ts";
import type { SeededRandom, SimulateOptions } from "../options.ts";

/**
 * Options of `simulate` for a service that uses the store. Only `workload` is required.
 *
 * In commands, handlers and the workload, `Date`, `Math.random` and the random functions of `crypto` depend only on the seed.
 */
export interface SimulateStoreOptions<Model = undefined> extends Omit<
  SimulateOptions<StateMachine, Model>,
  "stateMachine" | "workload" | "invariant" | "atEnd" | "digest"
> {
  /** The modules that the members run. */
  readonly modules?: readonly Module[] | undefined;
  /**
   * The modules of your next deployment. In each run, the members restart with these modules one by one, so both versions run side by
   * side. Three out of four runs omit the faults of the `profile`, because faults often stop the calls that would reveal an
   * incompatibility.
   */
  readonly deploy?: readonly Module[] | undefined;
  /** Whether each run goes back to `modules` after some or all members have got those of `deploy`. Default false. */
  readonly rollBack?: boolean | undefined;
  /**
   * The handlers of your queues, by the name of the queue. A handler can be a `workflow`. Use the same code as in production, but replace
   * external services by fakes, for example in `model`: promises must settle without timers and I/O, because simulated time has neither.
   *
   * The process of a handler can die or be paused at any `await` of a promise, and when the handler has returned. Then its
   * jobs run again in another process. With the profile `"calm"`, this does not happen.
   *
   * The sleeps and time limits of a workflow are shortened if they exceed a second: an hour takes 1.8 seconds, and a year 2.7.
   */
  readonly jobs?: Readonly<Record<string, SimulatedHandler<Model>>> | undefined;
  /**
   * A function that acts as a client and uses keys, locks, commands or queues. `simulate` calls it `callsPerSecond` times per simulated
   * second at random times, so calls overlap. The process that runs the function can die or be paused at any `await`. A pause can be so
   * long that the process loses its locks.
   *
   * A call must end. A thrown error counts as a violation, unless the error or its `cause` comes from a `db` call that failed because of a
   * fault. So catch the errors that your commands throw on purpose.
   */
  readonly workload: (process: SimulatedProcess<Model>) => unknown;
  /** Throws or returns `false` if the data of the store is invalid. Called after each committed log entry. Must be synchronous. */
  readonly invariant?: ((seen: StoreSeen<Model>) => unknown) | undefined;
  /**
   * Throws or returns `false` if the result of a run is wrong. Called at the end, when all faults and all jobs have ended. It may return a promise,
   * which must settle without timers and I/O.
   */
  readonly atEnd?: ((end: StoreEnd<Model>) => unknown) | undefined;
}

/** A process in simulated time, with a client of the store. */
export interface SimulatedProcess<Model = undefined> {
  /** A client of the store. Its network delays and loses messages, and its leases last for two seconds. */
  readonly db: Client;
  readonly model: Model;
  /** Randomness of this call. It does not depend on other calls. */
  readonly random: SeededRandom;
  /** Resolves after this number of simulated milliseconds, at least 0. */
  readonly sleep: (ms: number) => Promise<void>;
}

/** A job handler like the one for `Queue.work`, with the simulated process as a third argument. The job's data can have any type. */
export type SimulatedHandler<Model = undefined> = {
  handle(job: Job, tx: JobWrites, process: SimulatedProcess<Model>): unknown;
}["handle"];

/** The argument of `invariant`. */
export interface StoreSeen<Model = undefined> {
  readonly model: Model;
  /** All keys of the store with their values. */
  readonly keys: ReadonlyMap<string, PlainValue>;
  /** Returns the tables of a module, each as a `Map`. */
  readonly tables: <Definition extends Module>(module: Definition) => TablesSeen<Definition>;
}

/** The tables of a module by name. */
export type TablesSeen<Definition extends Module> = {
  readonly [Name in keyof Definition["tables"]]: ReadonlyMap<
    string,
    Definition["tables"][Name] extends TableDefinition<infer Value, unknown> ? Value : never
  >;
};

/** The argument of `atEnd`. */
export interface StoreEnd<Model = undefined> extends StoreSeen<Model> {
  /** The jobs that still wait: for a signal, for a time long after the run, or for such a job with the same key. */
  readonly waiting: readonly {
    readonly queue: string;
    readonly id: string;
    readonly data: unknown;
  }[];
  /** The dead letters of all queues: jobs that have failed and will not be retried. */
  readonly deadLetters: readonly (Omit<DeadLetter, "endedAt" | "stack"> & {
    readonly queue: string;
  })[];
}

/** The options for any type of model. */
export type JobsOptions = SimulateStoreOptions<unknown>;
