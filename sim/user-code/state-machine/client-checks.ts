/**
 * Checks of client results for any state machine. `correct-results`: a result is correct. `applied-once`: a command is not committed more often
 * than it was proposed. `fresh-reads`: a linearizable read reflects everything that was acknowledged before it began.
 *
 * `MachineChecks` compares each result with the state at its index. Together this proves linearizability, with the log
 * as the order of operations.
 */

import type { LogIndex } from "../../../src/core/types.ts";
import type { AppliedCommand } from "../../../src/raft/interfaces/state-machine.ts";
import type { Ghost } from "../../simulator/safety/ghost.ts";
import type { MachineChecks } from "./machine-checks.ts";
import type { CustomOperation, Request } from "../operation.ts";

/** Counts of commands with the same bytes. */
interface Copies {
  /** Number of proposals that a member has received, and that were not rejected. */
  proposed: number;
  committed: number;
}

/** Returns the payload that was proposed for an entry, or `undefined` if the entry is only a part of a longer run. */
export type ProposedFor = (entry: AppliedCommand) => Uint8Array | undefined;

export class ClientChecks {
  readonly #ghost: Ghost;
  readonly #machines: MachineChecks;
  readonly #proposedFor: ProposedFor;
  readonly #copies = new Map<string, Copies>();
  /** The copies among which a proposal counts. A schema can give each attempt another payload. */
  readonly #received = new WeakMap<Request, Copies>();
  /** The highest log index in any result so far. */
  #acknowledged: LogIndex = 0;
  /** Value of `#acknowledged` when an operation began, by operation. */
  readonly #atStart = new Map<number, LogIndex>();
  #scanned: LogIndex = 0;

  constructor(ghost: Ghost, machines: MachineChecks, proposedFor: ProposedFor) {
    this.#ghost = ghost;
    this.#machines = machines;
    this.#proposedFor = proposedFor;
  }

  onInvoke({ id }: CustomOperation): void {
    this.#atStart.set(id, this.#acknowledged);
  }

  /** Records the payload that a member has made of a proposal. Earlier attempts of this proposal were rejected. */
  onReceived(request: Request, payload: Uint8Array): void {
    const [earlier, copies] = [this.#received.get(request), this.#copiesOf(payload)];
    if (earlier !== undefined) earlier.proposed -= 1;
    copies.proposed += 1;
    this.#received.set(request, copies);
  }

  /** Records a command that a leader proposes by itself. */
  onLeaderCommand(command: Uint8Array): void {
    this.#copiesOf(command).proposed += 1;
  }

  onReturn(operation: CustomOperation): void {
    const { id, request, outcome, index } = operation;
    const floor = this.#atStart.get(id) ?? 0;
    this.#atStart.delete(id);
    const copies = this.#received.get(request);
    if (outcome === "rejected" && copies !== undefined) {
      copies.proposed -= 1;
      if (copies.committed > copies.proposed) {
        this.#report("correct-results", operation, "was rejected, but is committed");
      }
    }
    if (outcome !== "ok" || index === undefined) return;
    if (index > this.#ghost.golden.lastIndex) {
      return this.#report(
        "correct-results",
        operation,
        `returned a result of index ${index}, which is not committed`,
      );
    }
    if (request.type === "propose") this.#checkPlace(operation, copies, index, floor);
    else if (request.consistency === "linearizable" && index < floor) {
      const text = `reflects index ${index}, although index ${floor} was acknowledged before it began`;
      this.#report("fresh-reads", operation, text);
    }
    this.#machines.onAnswer(operation);
    this.#acknowledged = Math.max(this.#acknowledged, index);
  }

  /** Checks new entries of the golden log: each must match a proposal that was not rejected. */
  onCommit(): void {
    const { golden } = this.#ghost;
    while (this.#scanned < golden.lastIndex) {
      this.#scanned += 1;
      const copies = this.#copiesAt(this.#scanned);
      if (copies === undefined) continue;
      copies.committed += 1;
      if (copies.committed <= copies.proposed) continue;
      const text = `the command at index ${this.#scanned} was committed ${copies.committed} times, but proposed only ${copies.proposed} times (without rejected proposals)`;
      this.#ghost.report("applied-once", text, undefined);
    }
  }

  #checkPlace(
    operation: CustomOperation,
    copies: Copies | undefined,
    index: LogIndex,
    floor: LogIndex,
  ): void {
    if (copies === undefined || this.#copiesAt(index) !== copies) {
      this.#report(
        "correct-results",
        operation,
        `succeeded at index ${index}, but another entry is committed there`,
      );
    } else if (index <= floor) {
      const text = `was applied at index ${index}, although index ${floor} was acknowledged before it began`;
      this.#report("correct-results", operation, text);
    }
  }

  #copiesAt(index: LogIndex): Copies | undefined {
    const entry = this.#ghost.golden.at(index)?.entry;
    const payload = entry?.kind === "command" ? this.#proposedFor(entry) : undefined;
    return payload && this.#copiesOf(payload);
  }

  #copiesOf(command: Uint8Array): Copies {
    const key = Buffer.from(command).toString("latin1");
    const known = this.#copies.get(key);
    if (known !== undefined) return known;
    const copies = { proposed: 0, committed: 0 };
    this.#copies.set(key, copies);
    return copies;
  }

  #report(property: string, { client, call }: CustomOperation, text: string): void {
    this.#ghost.report(property, `c${client + 1}'s ${call} ${text}`, undefined);
  }
}
