/** Runs the modules, the handlers and the workload of a user of `quorate/sim` with the key-value store. */

import { dataIn } from "../../../src/store/protocol/plain-data.ts";
import { fromStored } from "../../../src/store/protocol/values.ts";
import { messageOf } from "../../../src/raft/errors.ts";
import { tablesIn as declaredIn } from "../../../src/store/modules/protocol/define-module.ts";
import type { Module } from "../../../src/store/modules/protocol/define-module.ts";
import { runWithTimeLimit } from "../../../src/store/modules/member/time-limit.ts";
import { kvStore } from "../../../src/store/member/kv-store.ts";
import { durableTables } from "../../../src/tables/durable.ts";
import { memoryTables } from "../../../src/tables/memory.ts";
import { askingTwice, withTimeAndRandom } from "../../../src/store/testing/replaced-globals.ts";
import { isObject } from "../../../src/raft/util/objects.ts";
import type {
  Application,
  ApplicationMember,
  Workload,
  WorkloadWorld,
} from "../../simulator/cluster/application.ts";
import type { Scheduler } from "../../simulator/engine/scheduler.ts";
import type { ClientOperation } from "../../simulator/engine/trace.ts";
import { MachineChecks } from "../../simulator/store/checks/machine-checks.ts";
import type { NaiveJob } from "../../simulator/store/model/naive-jobs.ts";
import type { StoreModel } from "../../simulator/store/model/store-model.ts";
import type { ApplicationChecks } from "../../simulator/safety/application-checks.ts";
import type { Ghost } from "../../simulator/safety/ghost.ts";
import { isDeployed } from "../../simulator/schedule/deployment.ts";
import { Rng } from "../../simulator/util/random.ts";
import { watchAwaits } from "./awaits.ts";
import type { Remark } from "../difference.ts";
import { Fates } from "./fates.ts";
import type { StoreEnd, JobsOptions, StoreSeen, TablesSeen } from "./options.ts";
import { JobsWorkload } from "./workload.ts";
import { watchWorkflows } from "./workflows.ts";
import { Journal } from "./journal.ts";
import { stateLine, valueText } from "../operation.ts";
import { seeded, seedGlobals } from "./seeded-globals.ts";
import { checkInvariantResult, problemAtEnd } from "../settles.ts";
import type { Plan } from "../shorten.ts";
import type { ExtendedMachine } from "../../../src/raft/interfaces/hooks/hooks.ts";
import type { Stamping } from "../../../src/raft/interfaces/hooks/wall-time.ts";

/** Jobs that the workload has delayed by more than this number of milliseconds do not have to run. */
const LONG_DELAY_MS = 30_000;

/** A command that takes this number of real milliseconds is considered an endless loop. */
const ENDLESS_MS = 5000;

/** Number of runs that need the replaced globals now, and the functions that restore these. */
const globals = { users: 0, restores: [] as readonly (() => void)[] };

/** Replaces the globals that a `JobsApplication` needs until `run` has ended. */
export async function withReplacedGlobals<Value>(run: () => Promise<Value>): Promise<Value> {
  if (globals.users++ === 0) globals.restores = [watchAwaits(), seedGlobals(), watchWorkflows()];
  try {
    return await run();
  } finally {
    if (--globals.users === 0) for (const restore of globals.restores) restore();
  }
}

/** The application of a single run. */
export class JobsApplication implements Application {
  /** The error thrown by the user's function that found the violation. */
  cause: unknown;
  /** Describes the keys for which `invariant` has failed. */
  failedState: string | undefined;
  readonly fates: Fates;
  /** It exists once the run has begun. */
  journal: Journal | undefined;
  readonly #options: JobsOptions;
  readonly #model: unknown;
  readonly #random: Rng;
  /** The moment at which each entry was committed, from the first one on. */
  readonly #commits: { step: number; timeUs: number }[] = [];
  #scheduler: Scheduler | undefined;
  #ghost: Ghost | undefined;
  #machines: MachineChecks | undefined;
  /** Index of the last entry after which the invariant was checked. */
  #checked = 0;

  constructor(options: JobsOptions, { schedule, fates }: Plan) {
    this.fates = new Fates(schedule, fates);
    this.#random = new Rng(schedule.seed, "commands of machines");
    this.#options = options;
    this.#model = seeded(new Rng(schedule.seed, "model"), () => options.model?.());
  }

  /** Returns the lines of the journal and the writes of keys, in their order. */
  remarks(): readonly Remark[] {
    const remarks = (this.journal?.lines ?? []).map(({ step, timeUs, task, text }) => {
      return { step, timeUs, text: `${task.process}, ${task.name}: ${text}` };
    });
    const store = this.#machines?.model.store;
    for (const key of store?.keys ?? []) {
      for (
        let at = store?.at(key, Infinity);
        at !== undefined;
        at = store?.at(key, at.modifiedIndex - 1)
      ) {
        const text = `the key ${valueText(key)} gets the value ${valueText(fromStored(at.value))}`;
        remarks.push({ step: 0, timeUs: 0, ...this.#commits[at.modifiedIndex - 1], text });
      }
    }
    return remarks.toSorted((a, b) => a.step - b.step);
  }

  member(
    { clock, store, schedule, scheduler }: Parameters<Application["member"]>[0],
    modules: JobsOptions["modules"] = this.#options.modules,
  ): ApplicationMember {
    const { deploy } = this.#options;
    const isNew = isDeployed(schedule, scheduler.nowUs);
    const member = kvStore({
      clock,
      tables: store === undefined ? memoryTables() : durableTables(store, clock),
      modules: isNew ? deploy : modules,
      checkQuery: askingTwice((text) => this.#ghost?.report("read", text, undefined)),
      runCommands: (run) =>
        withTimeAndRandom(
          () => clock.wallTime(),
          () => this.#random.fraction(),
          () => seeded(this.#random, () => this.#runCommands(run)),
        ),
    });
    // The wall clock jumps by hours, so that schedules occur. Keys must not end because of that.
    const { raftHooks = {} } = member.stateMachine as ExtendedMachine;
    const { stamper } = raftHooks;
    const steady: Stamping = (term) => stamper?.(term, undefined);
    if (scheduler.steadyClocks === undefined) Object.assign(raftHooks, { stamper: steady });
    return { ...member, release: isNew ? "new" : "old" };
  }

  /** With the usual time limit, a run would depend on the speed of the host. */
  #runCommands(run: () => void): void {
    try {
      runWithTimeLimit(run, ENDLESS_MS);
    } catch (error) {
      if (isObject(error) && error["code"] === "ERR_SCRIPT_EXECUTION_TIMEOUT") {
        const text = `a command or a query has not returned within ${ENDLESS_MS} ms of real time`;
        this.#ghost?.report("endless", text, undefined);
      }
      throw error;
    }
  }

  workload(world: WorkloadWorld<ClientOperation>): Workload<ClientOperation> {
    const { jobs = {} } = this.#options;
    this.#scheduler = world.scheduler;
    this.journal = new Journal(world);
    return new JobsWorkload({
      world,
      journal: this.journal,
      fates: this.fates,
      mostAttempts: () =>
        this.#unfinished().reduce((most, { attempt }) => Math.max(most, attempt), 0),
      options: this.#options,
      model: this.#model,
      hasJobs: () => this.#unfinished().some(({ queue }) => queue in jobs),
      onThrow: (error) => {
        this.cause ??= error;
        const text = `workload threw an error: ${messageOf(error)}`;
        this.#ghost?.report("workload", text, undefined);
      },
      report: (property, text) => this.#ghost?.report(property, text, undefined),
    });
  }

  checks(ghost: Ghost): ApplicationChecks<ClientOperation> {
    // A user can write the same text twice.
    const machines = new MachineChecks(ghost, false);
    this.#ghost = ghost;
    this.#machines = machines;
    return {
      duplicates: 0,
      onCommit: () => {
        machines.follow();
        const { steps: step = 0, nowUs: timeUs = 0 } = this.#scheduler ?? {};
        while (this.#commits.length < machines.model.lastIndex)
          this.#commits.push({ step, timeUs });
        this.#checkInvariant(ghost, machines);
      },
      onApplied: (view, { commands, results }) => machines.onApplied(view, commands, results),
      checkSnapshot: (view, index, chunks) => machines.checkSnapshot(view, index, chunks),
      onInvoke: () => undefined,
      onReturn: () => undefined,
      checkEnd: async (_, settled) => {
        if (settled.length > 0) await this.#checkRest(ghost, machines);
      },
    };
  }

  #checkInvariant(ghost: Ghost, { model }: MachineChecks): void {
    const { invariant } = this.#options;
    if (invariant === undefined) return;
    while (this.#checked < model.lastIndex) {
      this.#checked += 1;
      try {
        checkInvariantResult(invariant(this.#seen(model.store, this.#checked)));
      } catch (error) {
        this.cause ??= error;
        this.failedState ??= stateLine(this.#seen(model.store, this.#checked).keys);
        const text = `invariant failed after log entry ${this.#checked}: ${messageOf(error)}`;
        return ghost.report("invariant", text, undefined);
      }
    }
  }

  #seen(store: StoreModel, index: number): StoreSeen<unknown> {
    const keys = new Map(
      store.keys.toSorted().flatMap((key) => {
        const found = store.at(key, index);
        return found === undefined ? [] : [[key, fromStored(found.value)] as const];
      }),
    );
    return { model: this.#model, keys, tables: (module) => tablesIn(keys, module) };
  }

  /** Returns the jobs that must still run. */
  #unfinished(): readonly NaiveJob[] {
    if (this.#ghost === undefined || this.#machines === undefined) return [];
    const { golden } = this.#ghost;
    const soon = (golden.at(golden.lastIndex)?.entry.time ?? 0) + LONG_DELAY_MS;
    // A blocked job waits for another one with its key, which counts in its place.
    return this.#machines.model.store.jobs.jobs.filter(({ state, dueAt, at }) =>
      state === "delayed"
        ? at === undefined && dueAt <= soon
        : state !== "dead" && state !== "blocked",
    );
  }

  async #checkRest(ghost: Ghost, { model }: MachineChecks): Promise<void> {
    const [left] = this.#unfinished();
    if (left !== undefined) {
      const { queue, data, state, error } = left;
      const why = state === "parked" ? `: ${error}` : "";
      const reason =
        queue in (this.#options.jobs ?? {}) ? `it is ${state}${why}` : "the queue has no handler";
      const text = `after the faults, a job of the queue ${queue} with the data ${data} has not ended: ${reason}`;
      return ghost.report("work-finishes", text, undefined);
    }
    const { store, lastIndex } = model;
    const end: StoreEnd<unknown> = {
      ...this.#seen(store, lastIndex),
      waiting: store.jobs.jobs
        .filter(({ state }) => state !== "dead")
        .map(({ queue, id, data }) => ({ queue, id, data: dataIn(data) })),
      deadLetters: store.jobs.jobs
        .filter(({ state }) => state === "dead")
        .map(({ queue, id, data, reason, attempt }) => {
          return {
            queue,
            id,
            data: dataIn(data),
            error: reason,
            attempts: attempt,
          };
        }),
    };
    const problem = await problemAtEnd(() => this.#options.atEnd?.(end));
    if (problem === undefined) return;
    this.cause ??= problem.cause;
    ghost.report("atEnd", problem.text, undefined);
  }
}

function tablesIn<Definition extends Module>(
  keys: StoreSeen["keys"],
  module: Definition,
): TablesSeen<Definition> {
  const tables = declaredIn(module).map(({ name, prefix }) => {
    const own = [...keys].filter(([key]) => key.startsWith(prefix));
    return [name, new Map(own.map(([key, value]) => [key.slice(prefix.length), value]))];
  });
  return Object.fromEntries(tables) as TablesSeen<Definition>;
}
