/**
 * Compares the databases of two-phase commit with the decisions in the log, whenever one of them changes.
 *
 * `atomic-two-phase`: a transaction takes effect in all of its databases and in the store, or nowhere. `true-two-phase-outcome`: its caller is told the truth. `two-phase-resolves`: after the
 * faults, nothing stays prepared and no decision is left, and recovery never needs an operator for a change of its own cluster.
 */

import type { LogIndex } from "../../../../../src/core/types.ts";
import { keyOf } from "../../../../../src/integrations/two-phase/records.ts";
import { isObject } from "../../../../../src/raft/util/objects.ts";
import type { Ghost } from "../../../safety/ghost.ts";
import { counterOfOrder, type Order } from "./databases.ts";
import type { MachineChecks } from "../../checks/machine-checks.ts";

/** Transactions have just changed, recovery leaves them to an operator, or it had time to finish them. */
export type News = "changed" | "given-up" | "recovered";

export class TwoPhaseChecks {
  readonly #ghost: Ghost;
  readonly #machines: MachineChecks;
  /** All transactions that were reported while this cluster existed. */
  readonly #orders = new Set<Order>();
  /** The transactions that this cluster has decided. */
  readonly #decided = new Set<Order>();
  #scanned: LogIndex = 0;

  constructor(ghost: Ghost, machines: MachineChecks) {
    this.#ghost = ghost;
    this.#machines = machines;
  }

  onCommit(): void {
    const { model } = this.#machines;
    this.#machines.follow();
    while (this.#scanned < model.lastIndex) {
      this.#scanned += 1;
      for (const order of this.#orders) this.#checkEntry(order, this.#scanned);
    }
  }

  onNews(type: News, orders: readonly Order[], isExcused: () => boolean): void {
    this.onCommit();
    for (const order of orders) {
      this.#orders.add(order);
      this.#check(order);
      if (type === "changed" || !this.#hasBegunHere(order)) continue;
      let problem: string | undefined;
      if (type === "given-up") problem = "is left to an operator";
      else if ([...order.states.values()].includes("prepared"))
        problem = "stays prepared after the faults";
      else if (this.#hasDecisionAt(order, this.#scanned))
        problem = "keeps its record after the faults";
      if (problem !== undefined && !isExcused()) this.#report("two-phase-resolves", order, problem);
    }
  }

  #checkEntry(order: Order, index: LogIndex): void {
    if (!this.#decided.has(order) && this.#hasDecisionAt(order, index)) {
      this.#decided.add(order);
      order.isDecided = true;
      this.#check(order);
    }
    const count = this.#machines.model.store.dataAt(counterOfOrder(order.id), index) ?? 0;
    if (count === (this.#decided.has(order) ? 1 : 0)) return;
    this.#report(
      "atomic-two-phase",
      order,
      `has written ${Number(count)} times to the store at index ${index}`,
    );
  }

  #check(order: Order): void {
    const { participants, states, isDecided, told } = order;
    const all = participants.map((name) => states.get(name));
    const lacksDecision = !isDecided && this.#hasBegunHere(order);
    if (all.includes("committed") && (all.includes("aborted") || lacksDecision))
      this.#report("atomic-two-phase", order, "is committed in a database, but not everywhere");
    else if (isDecided && (all.includes("aborted") || all.includes(undefined)))
      this.#report("atomic-two-phase", order, "cannot be committed in all databases");
    if (told === undefined) return;
    if (told === "rejected") {
      if (isDecided) this.#report("true-two-phase-outcome", order, "was rejected");
    } else if (
      lacksDecision ||
      participants.some((name) => !told.pending.includes(name) && states.get(name) !== "committed")
    )
      this.#report(
        "true-two-phase-outcome",
        order,
        `has resolved with [${told.pending.join()}] pending`,
      );
  }

  /** Whether this cluster has or had the record. Otherwise it knows nothing about the decision. */
  #hasBegunHere({ id }: Order): boolean {
    // A coordinator that moves to a new cluster deletes its record there, too.
    return this.#machines.model.store.hasExisted(keyOf(id));
  }

  #hasDecisionAt({ id }: Order, index: LogIndex): boolean {
    const record: unknown = this.#machines.model.store.dataAt(keyOf(id), index);
    return isObject(record) && record["state"] === "committed";
  }

  #report(property: string, { id, participants, states, isDecided }: Order, text: string): void {
    const places = participants.map((name) => `${states.get(name) ?? "not prepared"} in ${name}`);
    const state = [isDecided ? "decided" : "not decided", ...places].join(", ");
    this.#ghost.report(property, `the transaction ${id} ${text}: it is ${state}`, undefined);
  }
}
