/**
 * `same-state`: each node returns the same results as a model that applies the golden log. `faithful-snapshots`: a snapshot contains the model's
 * state at its index, including the client sessions.
 */

import type { Entry, LogIndex } from "../../../../src/core/types.ts";
import type { AppliedCommand } from "../../../../src/raft/interfaces/state-machine.ts";
import type { GoldenCommand } from "../../history/golden-log.ts";
import type { Limits } from "../../schedule/schedule.ts";
import { goldenCommand } from "./to-history.ts";
import { deepEqual } from "../../util/deep-equal.ts";
import { checkCommitted } from "../../safety/applied.ts";
import type { Ghost, NodeView } from "../../safety/ghost.ts";
import { BlameChecks } from "./blame-checks.ts";
import { Model } from "../model/model.ts";
import { indexIn, OnceChecks } from "./exactly-once.ts";
import { partsOf, Readings } from "../model/decoded-commands.ts";
import { QueueLimits } from "./queue-limits.ts";
import { guardLeases } from "./rights-checks.ts";
import { problemOf } from "./schedule-checks.ts";
import { differenceFrom } from "../model/snapshot-difference.ts";

/** Number of log entries between two saved copies of the model. */
const CHECKPOINT_EVERY = 64;

export class MachineChecks {
  /** The model after all committed entries. */
  readonly model: Model;
  readonly once: OnceChecks;
  readonly readings: Readings;
  /** Called after the model has applied an entry. */
  readonly listeners: ((entry: Entry) => void)[] = [];
  readonly #ghost: Ghost;
  readonly #limits = new QueueLimits();
  readonly #blame = new BlameChecks();
  /** The model's result for the command at each index. */
  readonly #results: unknown[] = [];
  readonly #checkpoints: Model[];
  /** Snapshots that were found correct, by index. Usually, several nodes take the same snapshot. */
  readonly #right = new Map<LogIndex, readonly Uint8Array[]>();
  /**
   * The model at the index of the last checked snapshot. The next snapshot often has the same index or a slightly
   * higher one.
   */
  #latest: Model;

  /** `hasUniqueTexts`: whether the clients write each text only once. */
  constructor(ghost: Ghost, hasUniqueTexts: boolean = true, limits?: Limits) {
    this.model = new Model(limits);
    this.#latest = new Model(limits);
    this.#checkpoints = [this.#latest];
    this.#ghost = ghost;
    this.readings = new Readings(ghost.golden);
    this.once = new OnceChecks(ghost, hasUniqueTexts);
  }

  /** Applies new entries of the golden log to the model. */
  follow(): void {
    const { model } = this;
    const { golden } = this.#ghost;
    while (model.lastIndex < golden.lastIndex) {
      const next = golden.at(model.lastIndex + 1);
      if (next === undefined) return;
      const harm = guardLeases(model.store, next.entry, (at) => this.readings.at(at)?.hostile);
      this.#results[next.entry.index] = model.apply(next.entry, this.readings.at(next.entry.index));
      for (const key of model.store.refusedIncrements.splice(0))
        this.#ghost.excuses.record(`refused increment ${key}`);
      const harmed = harm();
      if (harmed !== undefined) this.#ghost.report("access-control", harmed, undefined);
      const problem = this.#limits.problemIn(model.store.jobs);
      if (problem !== undefined) this.#ghost.report("exclusive-claims", problem, undefined);
      const blame =
        next.entry.kind === "command" && this.#blame.problemIn(model.store, next.entry.time);
      if (typeof blame === "string") this.#ghost.report("no-shared-blame", blame, undefined);
      if (this.readings.at(next.entry.index)?.command?.type === "clock") this.#checkSchedules();
      for (const listener of this.listeners) listener(next.entry);
      if (next.entry.index % CHECKPOINT_EVERY === 0) this.#checkpoints.push(model.clone());
    }
  }

  /** Returns the model's result for the command at `index`, which must be committed. */
  resultAt(index: LogIndex): unknown {
    return this.#results[index];
  }

  /** Returns all executed commands by index. Of several copies, only the first was executed. Leaves out those of hostile clients. */
  executed(): readonly GoldenCommand[] {
    this.follow();
    const commands: GoldenCommand[] = [];
    for (let index = 1; index <= this.#ghost.golden.lastIndex; index += 1) {
      const reading = this.readings.at(index);
      if (indexIn(this.#results[index]) !== index || reading?.hostile !== undefined) continue;
      for (const part of partsOf(reading?.command)) {
        const command = goldenCommand(index, part);
        if (command !== undefined) commands.push(command);
      }
    }
    return commands;
  }

  onApplied(
    view: NodeView,
    commands: readonly AppliedCommand[],
    results: readonly unknown[],
  ): void {
    this.follow();
    if (!checkCommitted(this.#ghost, view, commands)) return;
    for (const [at, command] of commands.entries()) {
      this.once.onApplied(view, command, results[at]);
      const expected = this.#results[command.index];
      if (!deepEqual(expected, results[at])) {
        const text = `returned ${JSON.stringify(results[at])} for command ${command.index}, expected ${JSON.stringify(expected)}`;
        return this.#report("same-state", view, text);
      }
    }
  }

  /** Checks a snapshot at `index` that this node has taken, installed or restored. */
  async checkSnapshot(
    view: NodeView,
    index: LogIndex,
    chunks: readonly Uint8Array[],
  ): Promise<void> {
    this.follow();
    if (index > this.#ghost.golden.lastIndex) {
      return this.#report(
        "faithful-snapshots",
        view,
        `has a snapshot at ${index}, which is not committed`,
      );
    }
    if (sameBytes(this.#right.get(index), chunks)) return;
    const model = this.#modelAt(index);
    let problem: string | undefined;
    try {
      problem = await differenceFrom(model, chunks);
    } catch (error) {
      problem = `cannot be read: ${String(error)}`;
    }
    if (problem === undefined) this.#right.set(index, chunks);
    else this.#report("faithful-snapshots", view, `has a snapshot at ${index} that ${problem}`);
  }

  #checkSchedules(): void {
    for (const schedule of this.model.store.schedules.all.values()) {
      const problem = problemOf(schedule);
      if (problem !== undefined) this.#ghost.report("one-job-per-occurrence", problem, undefined);
    }
  }

  #modelAt(index: LogIndex): Model {
    const checkpoint = this.#checkpoints[Math.floor(index / CHECKPOINT_EVERY)] as Model;
    const isNearer =
      this.#latest.lastIndex <= index && this.#latest.lastIndex > checkpoint.lastIndex;
    const start = isNearer ? this.#latest : checkpoint;
    if (start.lastIndex === index) return start;
    const model = start.clone();
    while (model.lastIndex < index) {
      const next = this.#ghost.golden.at(model.lastIndex + 1);
      if (next === undefined) break;
      model.apply(next.entry, this.readings.at(next.entry.index));
    }
    this.#latest = model;
    return model;
  }

  #report(property: string, view: NodeView, text: string): void {
    this.#ghost.report(property, `${view.id} ${text}`, view.slot);
  }
}

function sameBytes(
  known: readonly Uint8Array[] | undefined,
  chunks: readonly Uint8Array[],
): boolean {
  return (
    known?.length === chunks.length &&
    chunks.every((chunk, at) => Buffer.compare(chunk, known[at] ?? new Uint8Array(0)) === 0)
  );
}
