/**
 * Two databases outside of the store, which take part in two-phase commit. They never lose a change. But a call can fail, take effect
 * without an answer, or arrive long after its caller has given up or died.
 */

import type { Clock } from "../../../../../src/raft/interfaces/clock.ts";
import type { TwoPhaseParticipant } from "../../../../../src/integrations/two-phase/participant.ts";
import { pause } from "../../../../../src/raft/util/scope.ts";
import { KIND, type Scheduler } from "../../../engine/scheduler.ts";
import type { Rng } from "../../../util/random.ts";

export const DATABASES: readonly string[] = ["accounts", "stock"];

/** Maximum delay of a late call in milliseconds. It is longer than every transaction may take. */
export const MAX_LATE_MS = 1500;

type ChangeState = "prepared" | "committed" | "aborted";

/** A transaction of two-phase commit, as an observer of the store and of all databases sees it. */
export interface Order {
  readonly id: string;
  /** The databases that its function wants to change. */
  readonly participants: readonly string[];
  /** By database. A database is missing until `prepare` arrives. */
  readonly states: Map<string, ChangeState>;
  /** Set by the checks. It outlives the cluster that has decided. */
  isDecided: boolean;
  /** The answer of `run`, unless the outcome is unknown. */
  told?: "rejected" | { readonly pending: readonly string[] };
}

/** The number at this key says how often the writes of a transaction have taken effect in the store. */
export function counterOfOrder(id: string): string {
  return `ordered/${id}`;
}

/** The process that calls a database. */
export interface Caller {
  readonly clock: Clock;
  readonly rng: Rng;
  /** Aborts when the faults have ended. */
  readonly ending: AbortSignal;
  /** Called when a change is requested, and when the answer arrives. Returns whether the process is still alive. */
  readonly survives: () => boolean;
  readonly onChange: (order: Order, text: string) => void;
  /** Called when recovery asks an operator to resolve a change. */
  readonly onGivenUp: (order: Order) => void;
}

const FAULTS = ["refused", "broken", "silent", "slow", "late"] as const;

export class Databases {
  readonly orders: Map<string, Order> = new Map();
  readonly #scheduler: Scheduler;
  #onTheirWay = 0;

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  /** Whether nothing is prepared, and no call can still change that. */
  get isIdle(): boolean {
    return this.#onTheirWay === 0 && DATABASES.every((name) => this.#preparedIn(name).length === 0);
  }

  /** Returns the connection of a process to a database. */
  connect(name: string, caller: Caller): TwoPhaseParticipant {
    const change = async (id: string, from: ChangeState | undefined, to: ChangeState) => {
      const order = this.#orderOf(id);
      if (!caller.survives()) await never();
      await this.#call(caller, to === "prepared", () => {
        if (order.states.get(name) !== from) return;
        order.states.set(name, to);
        caller.onChange(order, `has ${to} ${id} in ${name}`);
      });
      if (!caller.survives()) await never();
    };
    return {
      prepare: (id, work) => work(undefined).then(() => change(id, undefined, "prepared")),
      commit: (id) => change(id, "prepared", "committed"),
      abort: (id) => change(id, "prepared", "aborted"),
      prepared: () => this.#call(caller, false, () => this.#preparedIn(name)),
      manualCommands: (id) => {
        caller.onGivenUp(this.#orderOf(id));
        return "";
      },
    };
  }

  async #call<Value>(
    { clock, rng, ending }: Caller,
    isPrepare: boolean,
    execute: () => Value,
  ): Promise<Value> {
    const fault = !ending.aborted && rng.chance(150_000) ? rng.pick(FAULTS) : undefined;
    if (fault === "refused") throw new Error("the database is down");
    const delayMs = rng.below(fault === "slow" || fault === "late" ? MAX_LATE_MS : 10);
    if (isPrepare) this.#onTheirWay += 1;
    // The call belongs to no process, so it also arrives if its caller is paused or dead.
    const executed = new Promise<Value>((resolve) => {
      this.#scheduler.after(1000 * delayMs, KIND.operation, undefined, () => {
        if (isPrepare) this.#onTheirWay -= 1;
        resolve(execute());
      });
    });
    if (fault === "late") throw new Error("the connection is lost");
    const value = await executed;
    await pause(clock, rng.below(10));
    if (fault === "broken") throw new Error("the connection is lost");
    return fault === "silent" ? never() : value;
  }

  #orderOf(id: string): Order {
    const order = this.orders.get(id);
    if (order === undefined) throw new RangeError(`no transaction has the id ${id}`);
    return order;
  }

  #preparedIn(name: string): readonly string[] {
    const all = [...this.orders.values()];
    return all.filter(({ states }) => states.get(name) === "prepared").map(({ id }) => id);
  }
}

function never(): Promise<never> {
  return new Promise(() => undefined);
}
