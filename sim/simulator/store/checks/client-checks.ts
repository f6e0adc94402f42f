/**
 * Checks of client results. `correct-results`: a result is correct. `fresh-reads`: a read reflects everything that was acknowledged before it began, and equals
 * the model's state at its index. `fresh-embedded-reads`: a read through the own member equals the model at one index,
 * which is at least the last one that was committed when the read began.
 */

import type { LogIndex } from "../../../../src/core/types.ts";
import type { Ghost } from "../../safety/ghost.ts";
import { deepEqual } from "../../util/deep-equal.ts";
import type { MachineChecks } from "./machine-checks.ts";
import { indexIn } from "./exactly-once.ts";
import { CELLS, labelOf, VERSION_CELL } from "../features/ledger/module.ts";
import type { KeyOperation, OwnRead } from "../clients/operation.ts";
import { textsWrittenBy } from "../model/decoded-commands.ts";

export class ClientChecks {
  readonly #ghost: Ghost;
  readonly #machines: MachineChecks;
  /** The highest log index in any result so far. */
  #acknowledged: LogIndex = 0;
  /** The last acknowledged and the last committed entry when an operation began, by operation. */
  readonly #atStart = new Map<number, { acknowledged: LogIndex; committed: LogIndex }>();
  /** Values of rejected writes. Each value is written only once, so none of these may ever be visible. */
  readonly #rejected = new Set<string>();
  readonly #executed = new Set<string>();
  #scanned: LogIndex = 0;

  constructor(ghost: Ghost, machines: MachineChecks) {
    this.#ghost = ghost;
    this.#machines = machines;
  }

  onInvoke(operation: KeyOperation): void {
    const committed = this.#ghost.golden.lastIndex;
    this.#atStart.set(operation.id, { acknowledged: this.#acknowledged, committed });
  }

  onReturn(operation: KeyOperation): void {
    const { index, outcome, type } = operation;
    const { acknowledged: floor = 0, committed = 0 } = this.#atStart.get(operation.id) ?? {};
    const hasBegunHere = this.#atStart.delete(operation.id);
    // Until a new cluster has committed an entry, a service can still hold a read lease of the one that it replaces.
    if (operation.ownRead !== undefined && committed > 0)
      this.#checkOwnRead(operation, operation.ownRead, committed);
    if (outcome === "rejected") return this.#onRejected(operation);
    if (outcome !== "ok" || index === undefined) return;
    // `AwkwardCalls` can delay an answer until its cluster has been replaced.
    const mayBeOlder = operation.step !== undefined && !hasBegunHere;
    if (mayBeOlder && operation.cluster !== this.#ghost.configuration?.clusterUid) return;

    this.#machines.follow();
    if (index > this.#ghost.golden.lastIndex) {
      return this.#report(
        "correct-results",
        operation,
        `returned a result of index ${index}, which is not committed`,
      );
    }
    const isRead = type === "get" || operation.step?.isRead === true;
    if (isRead) this.#ghost.onChecked("linearizable");
    if (isRead && index < floor) {
      const text = `reflects index ${index}, although index ${floor} was acknowledged before it began`;
      return this.#report("fresh-reads", operation, text);
    }
    if (type === "get" || type === "local-get") {
      this.#checkRead(operation, index);
    } else if (type === "command") {
      this.#machines.once.onReply(operation, index);
      this.#checkResult(operation, index, operation.result);
    } else if (operation.step === undefined) {
      this.#checkWrite(operation, index);
    }
    // The index of a local read counts too: what it has returned is committed, so later linearizable reads must reflect
    // it.
    this.#acknowledged = Math.max(this.#acknowledged, index);
  }

  /** Checks new entries of the golden log: no executed command may contain a rejected value. */
  onCommit(): void {
    const { golden } = this.#ghost;
    this.#machines.follow();
    while (this.#scanned < golden.lastIndex) {
      this.#scanned += 1;
      if (indexIn(this.#machines.resultAt(this.#scanned)) !== this.#scanned) continue;
      for (const value of textsWrittenBy(this.#machines.readings.at(this.#scanned)?.command)) {
        this.#executed.add(value);
        if (!this.#rejected.has(value)) continue;
        const text = `${value} was rejected, but executed at index ${this.#scanned}`;
        this.#ghost.report("correct-results", text, undefined);
      }
    }
  }

  #onRejected(operation: KeyOperation): void {
    const { value, type } = operation;
    if (typeof value !== "string" || type === "get" || type === "local-get") return;
    this.onCommit();
    if (this.#executed.has(value))
      this.#report("correct-results", operation, "was rejected, but executed");
    this.#rejected.add(value);
    this.#ghost.onChecked("honest");
  }

  #checkRead(operation: KeyOperation, index: LogIndex): void {
    const { key, found, foundIndex } = operation;
    const expected = this.#machines.model.store.at(key, index);
    if (expected?.value === found && expected?.modifiedIndex === foundIndex) return;
    this.#report(
      "fresh-reads",
      operation,
      `read ${String(found)} (written at ${String(foundIndex)}) at index ${index}, expected ${JSON.stringify(expected?.value)} (written at ${String(expected?.modifiedIndex)})`,
    );
  }

  #checkOwnRead(operation: KeyOperation, read: OwnRead, committed: LogIndex): void {
    this.#machines.follow();
    const { store } = this.#machines.model;
    const { lastIndex } = this.#ghost.golden;
    const holdsAt = (index: LogIndex): boolean =>
      "key" in read
        ? store.at(read.key, index)?.modifiedIndex === read.modifiedIndex
        : CELLS.every(
            (cell) => labelOf(store.dataAt(read.prefix + cell, index)) === read.labels[cell],
          );
    let first = committed;
    while (first <= lastIndex && !holdsAt(first)) first += 1;
    const isOwnIndexRight = !("key" in read) || (read.index <= lastIndex && holdsAt(read.index));
    const hasValues = first <= lastIndex && isOwnIndexRight;
    const version = "key" in read ? undefined : read.labels[VERSION_CELL];
    const isActiveAt = (index: LogIndex): boolean =>
      version === undefined || version === String(store.versionAt("ledger", index));
    while (first <= lastIndex && !(holdsAt(first) && isActiveAt(first))) first += 1;
    if (hasValues && first <= lastIndex) return;
    const text = `${operation.call} ${operation.answer}, although index ${committed} was committed before it began`;
    this.#ghost.report(
      hasValues ? "answers-by-current-release" : "fresh-embedded-reads",
      text,
      undefined,
    );
  }

  #checkWrite(operation: KeyOperation, index: LogIndex): void {
    this.#machines.once.onReply(operation, index);
    const texts = textsWrittenBy(this.#machines.readings.at(index)?.command);
    if (typeof operation.value === "string" && !texts.includes(operation.value)) {
      return this.#report(
        "correct-results",
        operation,
        `succeeded at index ${index}, but the command there writes ${texts.join(" and ") || "no text"}`,
      );
    }
    const previous =
      operation.foundIndex === undefined
        ? undefined
        : { value: operation.found, modifiedIndex: operation.foundIndex };
    this.#checkResult(operation, index, { status: operation.status, previous });
  }

  #checkResult(operation: KeyOperation, index: LogIndex, result: unknown): void {
    const told = { type: "applied", index, result };
    const expected = this.#machines.resultAt(index);
    if (!deepEqual(told, expected)) {
      this.#report(
        "correct-results",
        operation,
        `returned ${JSON.stringify(told)}, expected ${JSON.stringify(expected)}`,
      );
    }
  }

  #report(property: string, { client, type, key, id }: KeyOperation, text: string): void {
    const who = `operation ${id} (${type} ${key} of client ${client + 1})`;
    this.#ghost.report(property, `${who} ${text}`, undefined);
  }
}
