/** Runs the handlers and the workload of a user of `quorate/sim` with the key-value store. */

import { fromStored } from "../../src/kv/protocol/values.ts";
import { messageOf } from "../../src/errors.ts";
import type {
  Application,
  ApplicationMember,
  Workload,
  WorkloadWorld,
} from "../cluster/application.ts";
import type { ClientOperation } from "../engine/trace.ts";
import { kvApplication } from "../kv/application.ts";
import { MachineChecks } from "../kv/machine-checks.ts";
import type { NaiveJob } from "../kv/naive-jobs.ts";
import type { ApplicationChecks } from "../safety/application-checks.ts";
import type { Ghost } from "../safety/ghost.ts";
import type { JobsEnd, JobsOptions } from "./jobs-options.ts";
import { JobsWorkload } from "./jobs-workload.ts";
import { problemAtEnd } from "./settles.ts";

/** Jobs that the workload has delayed by more than this number of milliseconds do not have to run. */
const LONG_DELAY_MS = 30_000;

/** The application of a single run. */
export class JobsApplication implements Application {
  /** The error thrown by the user's function that found the violation. */
  cause: unknown;
  readonly #options: JobsOptions;
  readonly #model: unknown;
  #ghost: Ghost | undefined;
  #machines: MachineChecks | undefined;

  constructor(options: JobsOptions) {
    this.#options = options;
    this.#model = options.model?.();
  }

  member(place: Parameters<Application["member"]>[0]): ApplicationMember {
    return kvApplication.member(place);
  }

  workload(world: WorkloadWorld<ClientOperation>): Workload<ClientOperation> {
    const { jobs } = this.#options;
    return new JobsWorkload({
      world,
      options: this.#options,
      model: this.#model,
      hasJobs: () => this.#unfinished().some(({ queue }) => queue in jobs),
      onThrow: (error, client) => {
        this.cause ??= error;
        const text = `workload threw an error in a call of c${client + 1}: ${messageOf(error)}`;
        this.#ghost?.report("workload", text, undefined);
      },
      onEndless: (text) => this.#ghost?.report("endless", text, undefined),
    });
  }

  checks(ghost: Ghost): ApplicationChecks<ClientOperation> {
    // A user can write the same text twice.
    const machines = new MachineChecks(ghost, false);
    this.#ghost = ghost;
    this.#machines = machines;
    return {
      duplicates: 0,
      onCommit: () => machines.follow(),
      onApplied: (view, { commands, results }) => machines.onApplied(view, commands, results),
      checkSnapshot: (view, index, chunks) => machines.checkSnapshot(view, index, chunks),
      onInvoke: () => undefined,
      onReturn: () => undefined,
      checkEnd: async (_, settled) => {
        if (settled.length > 0) await this.#checkRest(ghost, machines);
      },
    };
  }

  /** Returns the jobs that must still run. */
  #unfinished(): readonly NaiveJob[] {
    if (this.#ghost === undefined || this.#machines === undefined) return [];
    const { golden } = this.#ghost;
    const soon = (golden.at(golden.lastIndex)?.entry.time ?? 0) + LONG_DELAY_MS;
    return this.#machines.model.store.jobs.jobs.filter(
      ({ state, dueAt, at }) =>
        state !== "dead" && !(state === "delayed" && (at !== undefined || dueAt > soon)),
    );
  }

  async #checkRest(ghost: Ghost, { model }: MachineChecks): Promise<void> {
    const [left] = this.#unfinished();
    if (left !== undefined) {
      const { queue, data, state } = left;
      const reason = queue in this.#options.jobs ? `it is ${state}` : "the queue has no handler";
      const text = `after the faults, a job of the queue ${queue} with the data ${data} has not ended: ${reason}`;
      return ghost.report("L13", text, undefined);
    }
    const { store, lastIndex } = model;
    const end: JobsEnd<unknown> = {
      model: this.#model,
      keys: new Map(
        store.keys.flatMap((key) => {
          const found = store.at(key, lastIndex);
          return found === undefined ? [] : [[key, fromStored(found.value)] as const];
        }),
      ),
      deadLetters: store.jobs.jobs
        .filter(({ state }) => state === "dead")
        .map(({ queue, id, data, reason, attempt }) => {
          return { queue, id, data: JSON.parse(data) as unknown, reason, attempts: attempt };
        }),
    };
    const problem = await problemAtEnd(() => this.#options.atEnd?.(end));
    if (problem === undefined) return;
    this.cause ??= problem.cause;
    ghost.report("atEnd", problem.text, undefined);
  }
}
