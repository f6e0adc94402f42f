/**
 * Checks of the trivial state machine and its calls. `same-state`, `faithful-snapshots`: results and snapshots are those of the golden log. `correct-results`: a write returns
 * the result of its own entry, and a rejected one is never committed. `applied-once`: no command is committed twice. `fresh-reads`: a read returns the state
 * at its index, which contains everything that was acknowledged or read before. Together, these make the history linearizable.
 */

import type { LogIndex } from "../../../src/core/types.ts";
import { memoryTables } from "../../../src/tables/memory.ts";
import type { ApplicationChecks, AppliedBatch } from "../safety/application-checks.ts";
import { checkCommitted } from "../safety/applied.ts";
import type { Ghost, NodeView } from "../safety/ghost.ts";
import { applyTo, checksumIn, checksumMachine, numberIn } from "./machine.ts";
import type { Records } from "./machine.ts";
import { withoutSessions } from "./metadata-machine.ts";
import type { DirectCall } from "./workload.ts";
import { inTurn } from "../util/in-turn.ts";

/** The state of the state machine after a committed entry. */
interface State {
  readonly records: Records;
  /** Index of the last command. */
  readonly index: LogIndex;
}

const EMPTY: State = { records: new Map(), index: 0 };

export class ChecksumChecks implements ApplicationChecks<DirectCall> {
  readonly duplicates = 0;
  readonly #ghost: Ghost;
  readonly #usesMetadata: boolean;
  /** The states by log index. */
  readonly #states: State[] = [EMPTY];
  /** The log index of each committed command, by the id of its call. */
  readonly #committed = new Map<number, LogIndex>();
  readonly #rejected = new Set<number>();
  /** The last command that a caller has seen. */
  #seen: LogIndex = 0;
  /** The value of `#seen` at the start of each open call. */
  readonly #open = new Map<DirectCall, LogIndex>();

  constructor(ghost: Ghost, usesMetadata = false) {
    this.#usesMetadata = usesMetadata;
    this.#ghost = ghost;
  }

  onCommit(): void {
    const { golden, report } = this.#ghost;
    for (let index = this.#states.length; index <= golden.lastIndex; index += 1) {
      const before = this.#states[index - 1] ?? EMPTY;
      const entry = golden.at(index)?.entry;
      if (entry?.kind !== "command") {
        this.#states.push(before);
        continue;
      }
      const records = new Map(before.records);
      applyTo(records, entry.payload);
      this.#states.push({ records, index });
      const id = numberIn(entry.payload);
      if (this.#committed.has(id))
        report("applied-once", `command ${id} was committed again at ${index}`, undefined);
      this.#committed.set(id, index);
      this.#checkRejected(id);
    }
  }

  onApplied(view: NodeView, { commands, results }: AppliedBatch): void {
    if (!checkCommitted(this.#ghost, view, commands)) return;
    for (const [at, { index }] of commands.entries()) {
      const expected = this.#checksumAt(index);
      if (results[at] === expected) continue;
      const text = `${view.id} returned ${String(results[at])} for command ${index}, expected ${expected}`;
      return this.#ghost.report("same-state", text, view.slot);
    }
  }

  async checkSnapshot(
    view: NodeView,
    index: LogIndex,
    chunks: readonly Uint8Array[],
  ): Promise<void> {
    const expected = this.#stateAt(index)?.records;
    const machine = checksumMachine(memoryTables());
    await machine.restore(
      inTurn(this.#usesMetadata ? await withoutSessions(inTurn(chunks)) : chunks),
    );
    if (expected !== undefined && areSame(expected, await machine.contents())) return;
    const text = `${view.id} has a snapshot at ${index} that differs from the committed state`;
    this.#ghost.report("faithful-snapshots", text, view.slot);
  }

  onInvoke(call: DirectCall): void {
    this.#open.set(call, this.#seen);
  }

  onReturn(call: DirectCall): void {
    const { id, kind, outcome, index = 0, answer } = call;
    const seenBefore = this.#open.get(call);
    // The call went to a cluster that this one has replaced.
    if (seenBefore === undefined) return;
    this.#open.delete(call);
    if (kind === "write" && outcome === "rejected") {
      this.#rejected.add(id);
      this.#ghost.onChecked("honest");
      this.#checkRejected(id);
    }
    if (outcome !== "ok") return;

    const state = this.#stateAt(index) ?? EMPTY;
    const report = (problem: string): void =>
      this.#ghost.report(
        kind === "write" ? "correct-results" : "fresh-reads",
        `${call.call} ${problem}`,
        undefined,
      );
    if (kind === "write" && this.#committed.get(id) !== index)
      report(`returned index ${index}, but the command is not committed there`);
    if (answer !== `returns ${this.#checksumAt(index)}`)
      report(`${answer} at index ${index}, expected ${this.#checksumAt(index)}`);
    if (kind === "local") return;
    if (kind !== "write") this.#ghost.onChecked("linearizable");
    if (state.index < seenBefore)
      report(`returned the state at ${index}, but an earlier call has seen command ${seenBefore}`);
    this.#seen = Math.max(this.#seen, state.index);
  }

  checkEnd(): void {
    // Each call was checked when it ended.
  }

  #checkRejected(id: number): void {
    const index = this.#committed.get(id);
    if (index === undefined || !this.#rejected.has(id)) return;
    this.#ghost.report(
      "correct-results",
      `command ${id} was rejected, but is committed at ${index}`,
      undefined,
    );
  }

  #stateAt(index: LogIndex): State | undefined {
    this.onCommit();
    return this.#states[index];
  }

  #checksumAt(index: LogIndex): number | undefined {
    const state = this.#stateAt(index);
    return state && checksumIn(state.records);
  }
}

function areSame(a: Records, b: Records): boolean {
  const isInB = ([key, value]: readonly [string, Uint8Array]): boolean =>
    Buffer.compare(value, b.get(key) ?? new Uint8Array(0)) === 0;
  return a.size === b.size && [...a].every(isInB);
}
