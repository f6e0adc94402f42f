/** Compares the calls of a workflow with the records of its earlier attempts, which other code may have written. */

import { format } from "../../../raft/util/format.ts";
import { givenNameOf, keyOf, type Journal, type Label } from "./journal.ts";

export class Replay {
  readonly #journal: Journal;
  /** The records that the function has not asked for, the oldest first. */
  readonly #unasked: Map<string, Label>;
  /** The names for which the last `ran` was true, with their `insteadOf`, and whether the function has reached that call since. */
  readonly #oldPaths = new Map<string, { readonly next: string; isPast: boolean }>();
  /** A call that would run a step again after `ran` chose its old place. The step has probably moved, and its new place lacks a `ran` check. */
  #repeat: Label | undefined;

  constructor(journal: Journal) {
    this.#journal = journal;
    this.#unasked = new Map(journal.calls);
  }

  /** Whether the calls so far fit all records. */
  get isMatch(): boolean {
    return this.#unasked.size === 0 && this.#repeat === undefined;
  }

  onCall(call: Label): void {
    this.#unasked.delete(keyOf(call));
    if (this.#oldPaths.size === 0) return;
    const name = givenNameOf(call);
    const hasEffect = call.kind === "step" || call.kind === "child";
    if (hasEffect && this.#oldPaths.get(name)?.isPast && this.#journal.of(call) === undefined)
      this.#repeat ??= call;
    for (const path of this.#oldPaths.values()) path.isPast ||= path.next === name;
  }

  /** See `Flow.ran`. */
  ran(old: string, next: string): boolean {
    this.#oldPaths.delete(old);
    for (const record of this.#unasked.values()) {
      const name = givenNameOf(record);
      if (name === old) this.#oldPaths.set(old, { next, isPast: false });
      if (name === old || name === next) return name === old;
    }
    return false;
  }

  /** Describes a mismatch and its repair. `open` has the calls without a recorded end. */
  explain(open: readonly Label[]): string {
    const [record] = this.#unasked.values();
    if (record === undefined) return repeatText(this.#repeat as Label);
    const added = open.find((call) => this.#journal.of(call) === undefined);
    // If a call was dropped, the function has asked for a later record in its place.
    const all = [...this.#journal.calls.values()];
    const later = all.slice(all.indexOf(record)).find((each) => !this.#unasked.has(keyOf(each)));
    return mismatchText(record, added ?? later);
  }
}

function repeatText(call: Label): string {
  const name = givenNameOf(call);
  const problem = `the workflow has kept an old path, and would run the ${call.kind} ${format(name)} again`;
  return `${problem}. If it has moved, skip its new place when flow.ran was true. In a loop, call flow.ran in each round. If it is meant to run twice, ${adviceFor(name, name)}`;
}

/** Says how to repair a workflow whose code has the call `next` in the place of a record. */
function mismatchText(record: Label, next: Label | undefined): string {
  const found = next ? `goes on with the ${next.kind} ${format(next.name)}` : "does not reach it";
  const problem = `the workflow has recorded the ${record.kind} ${format(record.name)}, but its code ${found}`;
  const advice = adviceFor(givenNameOf(record), next ? givenNameOf(next) : "end");
  // Any call of a repeated name can be the new one, and has then taken the record of another.
  const repeated = next?.name.includes("#") ? givenNameOf(next) : undefined;
  const other =
    repeated &&
    `. If you have added a call before one of the same name, ${adviceFor(repeated, repeated)}`;
  return `${problem}: deploy the code that has recorded it, or ${advice}${other ?? ""}`;
}

function adviceFor(old: string, name: string): string {
  const other = format(name === old ? `${name}-2` : name);
  const rename = name === old ? `name the new call ${other} and ` : "";
  return `${rename}keep the old path if flow.ran(${format(old)}, { insteadOf: ${other} })`;
}
