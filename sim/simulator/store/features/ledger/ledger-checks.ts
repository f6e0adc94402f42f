/**
 * Compares what the callers of the module in `module.ts` are told with the history of its keys, as a watch would show it. The checks know
 * nothing about conditions, sessions or further runs.
 *
 * `serializable-commands`: every answer is true at some moment of its call, and a command reads the values that the keys have just before its writes. So all
 * calls are linearizable, in the order of the log. `atomic-commands`: a call takes effect at most once, with all writes and jobs of one run. Its result is
 * that of this run, and a rejected call has no effect. `writes-by-current-release`: only a run of the active version takes effect. `answers-by-current-release`: each answer comes from the
 * version that is active at its moment.
 */

import type { LogIndex } from "../../../../../src/core/types.ts";
import { fromStored } from "../../../../../src/store/protocol/values.ts";
import type { Ghost } from "../../../safety/ghost.ts";
import { deepEqual } from "../../../util/deep-equal.ts";
import {
  CELL_PREFIX,
  CELLS,
  hasEffect,
  labelOf,
  LEDGER_QUEUE,
  RECEIPT_KEYS,
  VERSION_CELL,
} from "./module.ts";
import type { Labels, Run } from "./module.ts";
import type { MachineChecks } from "../../checks/machine-checks.ts";
import type { KeyOperation } from "../../clients/operation.ts";
import type { Scene } from "../../clients/process.ts";

/** The answer to a call on the keys of the module. It is empty if the outcome of the call is unknown. */
export interface LedgerAnswer {
  /** Values that the keys must have had together at some moment of the call. */
  readonly seen?: Labels;
  /** The result of a command. */
  readonly returned?: Run;
  /** The id of the call if it was rejected. */
  readonly rejected?: string | undefined;
}

/** A call that has taken effect. A plain write has no run. */
interface Effect {
  readonly index: LogIndex;
  readonly run: Run | undefined;
}

export class LedgerChecks {
  readonly #ghost: Ghost;
  readonly #machines: MachineChecks;
  /** The last committed index when an operation began, by operation. */
  readonly #atStart = new Map<number, LogIndex>();
  /** By the id of the call. */
  readonly #effects = new Map<string, Effect>();
  readonly #rejected = new Set<string>();
  /** The runs that have taken effect and add a job. */
  readonly #withJobs: Run[] = [];
  #scanned: LogIndex = 0;

  constructor(ghost: Ghost, machines: MachineChecks) {
    this.#ghost = ghost;
    this.#machines = machines;
  }

  onInvoke({ id, type }: KeyOperation): void {
    if (type === "ledger") this.#atStart.set(id, this.#ghost.golden.lastIndex);
  }

  onCommit(): void {
    this.#machines.follow();
    if (this.#scanned === this.#machines.model.lastIndex) return;
    while (this.#scanned < this.#machines.model.lastIndex) this.#checkEntry((this.#scanned += 1));
    this.#checkJobs();
  }

  onAnswer({ seen, returned, rejected }: LedgerAnswer, { operation, isExcused }: Scene): void {
    const { id, client, call, answer } = operation;
    const first = this.#atStart.get(id) ?? 0;
    const report = (property: string, text: string): void =>
      this.#report(property, `client ${client + 1}: ${call} ${answer}, but ${text}`);
    this.onCommit();
    if (rejected !== undefined) {
      this.#rejected.add(rejected);
      if (this.#effects.has(rejected)) report("atomic-commands", "it has taken effect");
    }
    if (returned !== undefined) {
      const effect = this.#effects.get(returned.id)?.run;
      if (!deepEqual(effect, hasEffect(returned) ? returned : undefined) && !isExcused())
        report(
          "atomic-commands",
          `the run that has taken effect is ${JSON.stringify(effect) ?? "missing"}`,
        );
    }
    if (seen === undefined || this.#wasTrueSince(first, seen) || isExcused()) return;
    const { [VERSION_CELL]: version, ...cells } = seen;
    if (!this.#wasTrueSince(first, cells))
      report(
        "serializable-commands",
        `the store had these values at no index from ${first} to ${this.#scanned}`,
      );
    else
      report(
        "answers-by-current-release",
        `version ${version} was not active while the store had these values`,
      );
  }

  #checkEntry(index: LogIndex): void {
    const runs = RECEIPT_KEYS.flatMap((key) => {
      const receipt = this.#machines.model.store.at(key, index);
      return receipt?.modifiedIndex === index ? (fromStored(receipt.value) as unknown as Run) : [];
    });
    for (const run of runs) this.#checkRun(index, run, runs);
    if (runs.length > 0) return;
    for (const cell of CELLS) {
      const key = CELL_PREFIX + cell;
      const { store } = this.#machines.model;
      if (store.at(key, index)?.modifiedIndex === store.at(key, index - 1)?.modifiedIndex) continue;
      const label = this.#labelAt(cell, index);
      const type = this.#machines.readings.at(index)?.command?.type;
      if (type !== "put" && type !== "batch" && type !== "delete")
        this.#report("atomic-commands", `${key} has changed at index ${index} without a receipt`);
      else if (label !== null) this.#onEffect(label, { index, run: undefined });
    }
  }

  #checkRun(index: LogIndex, run: Run, ofEntry: readonly Run[]): void {
    const text = `the run ${JSON.stringify(run)} has taken effect at index ${index}`;
    const before = this.#labelsAt(index - 1);
    const after = this.#labelsAt(index);
    const active = this.#labelAt(VERSION_CELL, index);
    if ((run.read[VERSION_CELL] ?? active) !== active)
      this.#report("writes-by-current-release", `${text}, but version ${active} is active`);
    else if (!this.#isTrueAt(index - 1, run.read))
      this.#report(
        "serializable-commands",
        `${text}, but the cells were ${JSON.stringify(before)} before it`,
      );
    const written = ofEntry.flatMap((each) => Object.entries(each.written));
    if (new Map(written).size < written.length)
      this.#report(
        "atomic-commands",
        `${text}, but another run has written one of its cells at the same index`,
      );
    if (!deepEqual(after, { ...before, ...Object.fromEntries(written) }))
      this.#report(
        "atomic-commands",
        `${text}, but the cells are ${JSON.stringify(after)} after it`,
      );
    if (run.addsJob) this.#withJobs.push(run);
    this.#onEffect(run.id, { index, run });
  }

  #onEffect(id: string, effect: Effect): void {
    const text = `the call ${id} has taken effect at index ${effect.index}`;
    const earlier = this.#effects.get(id);
    if (earlier !== undefined)
      this.#report("atomic-commands", `${text}, and before at ${earlier.index}`);
    if (this.#rejected.has(id))
      this.#report("atomic-commands", `${text}, although it was rejected`);
    this.#effects.set(id, effect);
  }

  #checkJobs(): void {
    const { jobs } = this.#machines.model.store.jobs;
    const found = jobs.filter(({ queue }) => queue === LEDGER_QUEUE).map(({ data }) => data);
    const expected = this.#withJobs.map(({ stamp }) => JSON.stringify(stamp));
    // The receipts do not show the order within an entry.
    if (deepEqual(found.toSorted(), expected.toSorted())) return;
    const text = `there are jobs of the runs [${found.join()}], but [${expected.join()}] have taken effect`;
    this.#report("atomic-commands", text);
  }

  #wasTrueSince(first: LogIndex, labels: Labels): boolean {
    for (let index = this.#scanned; index >= first; index -= 1)
      if (this.#isTrueAt(index, labels)) return true;
    return false;
  }

  #isTrueAt(index: LogIndex, labels: Labels): boolean {
    return Object.entries(labels).every(([cell, label]) => this.#labelAt(cell, index) === label);
  }

  #labelsAt(index: LogIndex): Labels {
    return Object.fromEntries(CELLS.map((cell) => [cell, this.#labelAt(cell, index)]));
  }

  #labelAt(cell: string, index: LogIndex): string | null {
    const { store } = this.#machines.model;
    if (cell === VERSION_CELL) return String(store.versionAt("ledger", index));
    const found = store.at(CELL_PREFIX + cell, index);
    return labelOf(found && fromStored(found.value));
  }

  #report(property: string, text: string): void {
    this.#ghost.report(property, text, undefined);
  }
}
