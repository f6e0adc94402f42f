/**
 * Searches for a linearization: an order of the operations in which each takes effect between its start and its end,
 * and all results agree with a sequential model. The algorithm is by Wing and Gong (1993), with Lowe's cache of
 * configurations (2017). As in porcupine, calls and returns are nodes of a doubly linked list, sorted by time. Placing
 * an operation removes its two nodes.
 *
 * There are four additions:
 * - Operations without an end are in a separate list and tried last, because most of them are not needed.
 * - An operation that only reads is placed as soon as it fits, because it does not affect any other.
 * - Of several equal operations without an end, the one that began first is placed first.
 * - An operation that overwrites the state without reading it is not placed directly after one without an end, because
 *   that one can as well be left out.
 */

import { Configurations, NO_CONFIGURATION, SEEN } from "./configurations.ts";

/** Returned by the model if an operation cannot have this result in this state. */
export const REFUSED = -1;

/**
 * A sequential specification. Operations are numbers from 0. States are small numbers, and equal states have equal
 * numbers.
 */
export interface SequentialModel {
  readonly initialState: number;
  /**
   * Returns the state after the operation, or `REFUSED` if the operation cannot have its recorded result in `state`.
   */
  step(state: number, operation: number): number;
  /** Whether the operation has an end and never changes the state. */
  isReadOnly(operation: number): boolean;
  /** Whether the result of the operation and the state after it are the same in every state. */
  isBlind(operation: number): boolean;
  /** Returns equal strings for operations without an end that do the same in every state. */
  likeness(operation: number): string;
}

export interface Interval {
  readonly start: number;
  /** At least `start`. `undefined` if the operation may take effect at any time after `start`, or never. */
  readonly end: number | undefined;
}

export interface SearchBudget {
  /** Maximum number of stored configurations, which limits time and memory. */
  readonly maxConfigurations: number;
  /** Whether to stop the search. Called from time to time. */
  readonly expired: () => boolean;
}

export interface SearchResult {
  readonly verdict: "linearizable" | "violation" | "undecided";
  readonly configurations: number;
  /** The linearization, or that of the longest prefix of the history that has one. */
  readonly order: readonly number[];
  /** The state after `order`. */
  readonly state: number;
  /** If the search failed: the operation whose return ends that prefix, because it could not be placed in time. */
  readonly blocked: number | undefined;
}

/** A step of the search that can be undone. */
interface Frame {
  readonly operation: number;
  readonly stateBefore: number;
  readonly recordBefore: number;
  readonly lastPlacedBefore: number;
  /** For operations without an end: those that began after this position cannot be placed yet. */
  readonly limit: number;
  /** Whether the search can skip the alternatives to this step. */
  readonly forced: boolean;
}

const STEPS_BETWEEN_CHECKS = 1024;

/** `intervals` contains the operations with an end first, then the others, both in the order of their start. */
export function search(
  intervals: readonly Interval[],
  model: SequentialModel,
  budget: SearchBudget,
): SearchResult {
  return new Search(intervals, model, budget).run();
}

class Search {
  readonly #model: SequentialModel;
  readonly #budget: SearchBudget;
  readonly #events: EventLists;
  readonly #placed: Configurations;
  /** For each operation without an end: the previous one that does the same, or -1. */
  readonly #twins: Int32Array;
  readonly #frames: Frame[] = [];
  readonly #completed: number;
  #open: number;
  #state: number;
  #record: number = NO_CONFIGURATION;
  #lastPlaced = -1;
  #best = { position: -1, record: NO_CONFIGURATION, state: 0, blocked: -1 };

  constructor(intervals: readonly Interval[], model: SequentialModel, budget: SearchBudget) {
    const completed = intervals.filter(({ end }) => end !== undefined).length;
    this.#model = model;
    this.#budget = budget;
    this.#events = new EventLists(intervals, completed);
    this.#placed = new Configurations({ completed, unknown: intervals.length - completed });
    this.#twins = twinsOf(intervals.length, completed, model);
    this.#completed = completed;
    this.#open = completed;
    this.#state = model.initialState;
    this.#best.state = model.initialState;
  }

  run(): SearchResult {
    let node = this.#events.first;
    let limit = -1;
    for (let steps = 1; this.#open > 0; steps++) {
      if (steps % STEPS_BETWEEN_CHECKS === 0 && this.#budget.expired())
        return this.#stuck("undecided");
      if (this.#placed.count >= this.#budget.maxConfigurations) return this.#stuck("undecided");

      if (this.#events.isReturn(node)) {
        limit = this.#events.positionOf(node);
        this.#recordDeadEnd(node, limit);
        node = this.#events.firstUnknown;
      } else if (this.#events.isEnd(node) || this.#isTooLate(node, limit)) {
        const frame = this.#backtrack();
        if (frame === undefined) return this.#stuck("violation");
        node = this.#events.after(frame.operation);
        limit = frame.limit;
      } else if (this.#place(node, limit)) node = this.#events.first;
      else node = this.#events.after(node);
    }
    const order = this.#placed.pathTo(this.#record);
    return this.#result("linearizable", order, this.#state, undefined);
  }

  #isTooLate(node: number, limit: number): boolean {
    return node >= this.#completed && this.#events.positionOf(node) > limit;
  }

  #place(operation: number, limit: number): boolean {
    const isUnknown = operation >= this.#completed;
    if (isUnknown && this.#twinComesFirst(operation)) return false;
    const last = this.#frames.at(-1);
    const afterUnknown = last !== undefined && last.operation >= this.#completed;
    if (afterUnknown && this.#model.isBlind(operation)) return false;

    const stateBefore = this.#state;
    const state = this.#model.step(stateBefore, operation);
    // An operation without an end that changes nothing can be left out.
    if (state === REFUSED || (isUnknown && state === stateBefore)) return false;

    const recordBefore = this.#record;
    const lastPlacedBefore = this.#lastPlaced;
    this.#lift(operation);
    const record = this.#placed.add(
      state,
      {
        firstOpen: this.#open === 0 ? this.#completed : this.#events.first,
        lastPlaced: this.#lastPlaced,
      },
      { parent: recordBefore, operation },
    );
    if (record === SEEN) {
      this.#unlift(operation, lastPlacedBefore);
      return false;
    }
    this.#record = record;
    this.#state = state;
    const forced = this.#model.isReadOnly(operation);
    this.#frames.push({ operation, stateBefore, recordBefore, lastPlacedBefore, limit, forced });
    return true;
  }

  #twinComesFirst(operation: number): boolean {
    const twin = this.#twins[operation - this.#completed] ?? -1;
    return twin >= 0 && !this.#placed.has(twin);
  }

  /**
   * Undoes all steps back to the last one with alternatives, and returns that step. Returns `undefined` if no step is
   * left.
   */
  #backtrack(): Frame | undefined {
    for (;;) {
      const frame = this.#frames.pop();
      if (frame === undefined) return undefined;
      this.#unlift(frame.operation, frame.lastPlacedBefore);
      this.#state = frame.stateBefore;
      this.#record = frame.recordBefore;
      if (!frame.forced) return frame;
    }
  }

  #lift(operation: number): void {
    this.#events.lift(operation);
    this.#placed.toggle(operation);
    if (operation >= this.#completed) return;
    this.#open--;
    this.#lastPlaced = Math.max(this.#lastPlaced, operation);
  }

  #unlift(operation: number, lastPlacedBefore: number): void {
    this.#events.unlift(operation);
    this.#placed.toggle(operation);
    if (operation >= this.#completed) return;
    this.#open++;
    this.#lastPlaced = lastPlacedBefore;
  }

  #recordDeadEnd(node: number, position: number): void {
    if (position <= this.#best.position) return;
    const blocked = this.#events.operationOf(node);
    this.#best = { position, record: this.#record, state: this.#state, blocked };
  }

  #stuck(verdict: "violation" | "undecided"): SearchResult {
    const { record, state, blocked } = this.#best;
    return this.#result(
      verdict,
      this.#placed.pathTo(record),
      state,
      blocked < 0 ? undefined : blocked,
    );
  }

  #result(
    verdict: SearchResult["verdict"],
    order: readonly number[],
    state: number,
    blocked: number | undefined,
  ): SearchResult {
    return { verdict, configurations: this.#placed.count, order, state, blocked };
  }
}

/**
 * Two linked lists of events. The node of a call has the number of its operation. The nodes of returns come after those
 * of all calls, followed by the heads of the two lists.
 */
class EventLists {
  readonly #operations: number;
  readonly #completed: number;
  readonly #head: number;
  readonly #unknownHead: number;
  readonly #next: Int32Array;
  readonly #previous: Int32Array;
  readonly #positions: Int32Array;

  constructor(intervals: readonly Interval[], completed: number) {
    this.#operations = intervals.length;
    this.#completed = completed;
    this.#head = intervals.length + completed;
    this.#unknownHead = this.#head + 1;
    this.#next = new Int32Array(this.#head + 2);
    this.#previous = new Int32Array(this.#head + 2);
    this.#positions = new Int32Array(this.#head + 2);

    let last = this.#head;
    let lastUnknown = this.#unknownHead;
    for (const [position, node] of this.#nodesInOrder(intervals).entries()) {
      this.#positions[node] = position;
      const isUnknown = node >= completed && node < intervals.length;
      this.#join(isUnknown ? lastUnknown : last, node);
      if (isUnknown) lastUnknown = node;
      else last = node;
    }
    this.#join(last, this.#head);
    this.#join(lastUnknown, this.#unknownHead);
  }

  get first(): number {
    return this.after(this.#head);
  }

  get firstUnknown(): number {
    return this.after(this.#unknownHead);
  }

  after(node: number): number {
    return this.#next[node] ?? this.#head;
  }

  isReturn(node: number): boolean {
    return node >= this.#operations && node < this.#head;
  }

  isEnd(node: number): boolean {
    return node >= this.#head;
  }

  operationOf(node: number): number {
    return this.isReturn(node) ? node - this.#operations : node;
  }

  positionOf(node: number): number {
    return this.#positions[node] ?? 0;
  }

  lift(operation: number): void {
    this.#take(operation);
    if (operation < this.#completed) this.#take(this.#operations + operation);
  }

  /** Must be called in the reverse order of `lift`. */
  unlift(operation: number): void {
    if (operation < this.#completed) this.#putBack(this.#operations + operation);
    this.#putBack(operation);
  }

  /**
   * Sorts by time. At the same time, calls come before returns, so that operations that touch each other count as
   * concurrent.
   */
  #nodesInOrder(intervals: readonly Interval[]): readonly number[] {
    const times = new Float64Array(this.#head);
    for (const [operation, { start, end }] of intervals.entries()) {
      times[operation] = start;
      if (end !== undefined) times[this.#operations + operation] = end;
    }
    const nodes = Array.from(times.keys());
    return nodes.toSorted(
      (left, right) => (times[left] ?? 0) - (times[right] ?? 0) || left - right,
    );
  }

  #join(left: number, right: number): void {
    this.#next[left] = right;
    this.#previous[right] = left;
  }

  #take(node: number): void {
    this.#join(this.#previous[node] ?? 0, this.#next[node] ?? 0);
  }

  #putBack(node: number): void {
    this.#next[this.#previous[node] ?? 0] = node;
    this.#previous[this.#next[node] ?? 0] = node;
  }
}

function twinsOf(operations: number, completed: number, model: SequentialModel): Int32Array {
  const twins = new Int32Array(operations - completed);
  const last = new Map<string, number>();
  for (let operation = completed; operation < operations; operation++) {
    const likeness = model.likeness(operation);
    twins[operation - completed] = last.get(likeness) ?? -1;
    last.set(likeness, operation);
  }
  return twins;
}
