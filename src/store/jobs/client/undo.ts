/** Chooses what undoes the steps of a workflow, the last step first, and checks that the code of the workflow can do so safely. */

import { isRaftError } from "../../../raft/errors.ts";
import { format } from "../../../raft/util/format.ts";
import { isJobOperation } from "../protocol/job-operations.ts";
import { recordedError, type NewEntry } from "../protocol/journals.ts";
import { prefixIn } from "../../protocol/values.ts";
import { reasonFrom, type JobAttempt } from "./attempt.ts";
import { isReversal, keyOf, valueOf, type Journal, type Label } from "./journal.ts";
import type { StepAttempt, Task } from "./step.ts";

/** All steps and children that the function has asked for, by name. */
type Asked = ReadonlyMap<string, Pick<Task, "kind" | "options">>;

export class Undos {
  /** Says why this attempt has skipped writes. The job becomes a dead letter after all other undos, and `redrive` tries these writes again. */
  problem: string | undefined;
  /** The prefixes of the migrated tables of each skipped reversal, by its key. */
  readonly #skipped = new Map<string, readonly string[]>();
  readonly #job: JobAttempt;
  readonly #journal: Journal;
  readonly #steps: Asked;

  constructor(job: JobAttempt, journal: Journal, steps: Asked) {
    this.#job = job;
    this.#journal = journal;
    this.#steps = steps;
  }

  /** Returns the `revertWrites` or `undo` that must run next, if there is one. */
  next(): Task | undefined {
    const { undoable } = this.#journal;
    for (let name = undoable.at(-1); name !== undefined; undoable.pop(), name = undoable.at(-1)) {
      if (this.#isMissing(name)) break;
      const task = this.reversalOf(name);
      if (task !== undefined) return task;
    }
    return undefined;
  }

  /** Returns what must run next to undo a step that has started. */
  reversalOf(name: string): Task | undefined {
    const { options = {} } = this.#steps.get(name) ?? {};
    const end = this.#journal.endOf(name);
    // If the `undo` is done and no revert was recorded, `revertWrites` was added by newer code. It could repeat the writes of that `undo`.
    const isOpen = !this.#isUndone(name) || this.#journal.of({ kind: "revert", name });
    const mustRevert = options.revertWrites && end?.type === "done" && isOpen;
    const kind = mustRevert && !this.#isUndone(name, "revert") ? "revert" : "undo";
    const reverse = kind === "revert" ? options.revertWrites : options.undo;
    if (!reverse || this.#isUndone(name, kind)) return undefined;
    return { kind, name, options, run: (context) => reverse(context, end && valueOf(end)) };
  }

  /** Whether the function has not asked for a step that must be undone. */
  get isIncomplete(): boolean {
    return this.#journal.undoable.some((name) => this.#isMissing(name));
  }

  #isMissing(name: string): boolean {
    const kind = this.#steps.get(name)?.kind;
    const isAsked = kind !== undefined && this.#journal.of({ kind, name }) !== undefined;
    return !isAsked && !this.#isUndone(name);
  }

  #isUndone(name: string, kind: "undo" | "revert" = "undo"): boolean {
    if (this.#skipped.has(keyOf({ kind, name }))) return true;
    return this.#journal.of({ kind, name })?.last.type === "done";
  }

  /** Returns the entry to record for an attempt that is done. If its writes could do harm, skips them or makes the job a dead letter. */
  checked(task: Task, step: StepAttempt, entry: NewEntry): NewEntry | undefined {
    if (task.kind !== "step") {
      const harm = this.#harmOf(task, step);
      if (harm !== undefined) return this.#skip(task, step, harm);
      return this.#acceptsWrites(task, step) ? entry : undefined;
    }
    if (!task.options.undo && !task.options.revertWrites) return entry;
    const tables = [...step.tx.migrations].map(([prefix, migrations]) => ({ prefix, migrations }));
    return tables.length === 0 ? entry : { ...entry, tables };
  }

  /** Skips a reversal that has failed for good on a migrated table, for example because the schema refuses an old row. Returns its entry then. */
  skippedAfter(step: StepAttempt, entry: NewEntry): NewEntry | undefined {
    const isFinal = entry.type === "failed" || isRaftError(step.error, "RAFT_INVALID_COMMAND");
    if (!isReversal(entry) || !isFinal || this.#migratedFor(entry, step).length === 0)
      return undefined;
    return this.#skip(entry, step, `fails after a migration (${reasonFrom(step.error)})`);
  }

  /** Returns why a reversal's writes are unsafe, if they are. For example, an old row from a step's result would count as migrated. */
  #harmOf(task: Task, step: StepAttempt): string | undefined {
    const [migrated, skipped] = [this.#migratedFor(task, step), [...this.#skipped.values()].flat()];
    for (const write of step.tx.operations) {
      if (write.type !== "put" && write.type !== "delete") continue;
      if (skipped.includes(prefixIn(write.key))) return "must wait for the writes of a later step";
      if (write.type !== "put" || !migrated.includes(prefixIn(write.key))) continue;
      if ([...this.#steps.keys()].some((each) => this.#journal.endOf(each)?.value))
        return `may put an old row back as ${format(write.key)}, because that step has run before the migration ${format(write.migration)}`;
    }
    return undefined;
  }

  /** Returns the prefixes of the tables that a reversal uses with more migrations than its step, or with others than a step that has read them. */
  #migratedFor({ name }: Label, { tx: { migrations: own } }: StepAttempt): readonly string[] {
    const { tables = [] } = this.#journal.of({ kind: "step", name })?.last ?? {};
    // New code converts the rows that it reads, even if its release is rolled back before the migration.
    const reads = [...this.#journal.reads.values()];
    return [
      ...tables.filter(({ prefix, migrations }) => migrations < (own.get(prefix) ?? 0)),
      ...reads.filter(({ prefix, migrations }) => migrations !== (own.get(prefix) ?? migrations)),
    ].map(({ prefix }) => prefix);
  }

  #skip({ kind, name }: Label, step: StepAttempt, why: string): NewEntry {
    const text = reasonFrom(`the undo of the step ${format(name)} ${why}`);
    this.#skipped.set(keyOf({ kind, name }), this.#migratedFor({ kind, name }, step));
    this.problem ??= `${text}: write the row in a command that converts it, then redrive the job`;
    return { kind, name, type: "failed", error: recordedError("RAFT_VERSION_MISMATCH", text) };
  }

  /**
   * Makes the job a dead letter and returns false if an `undo` may reverse writes that its step never made. Jobs and signals are allowed,
   * because their receivers must cope with that case anyway.
   */
  #acceptsWrites({ kind, name, options }: Task, { tx }: StepAttempt): boolean {
    if (kind !== "undo" || options.revertWrites !== undefined) return true;
    if (tx.call === undefined && tx.operations.every(isJobOperation)) return true;
    const problem = `the undo of the step ${format(name)} changes the store, and also runs if the writes of that step have not taken effect`;
    const advice = `reverse these writes in the option revertWrites, or set it to false if the changes are right in both cases`;
    const isHarmless = this.#journal.endOf(name)?.type === "done";
    if (isHarmless) this.#job.warn(`can become a dead letter, because ${problem}: ${advice}`);
    else this.#job.deadLetter(`${problem}: ${advice}, then redrive the job`, true);
    return isHarmless;
  }
}
