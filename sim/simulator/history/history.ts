/**
 * Histories: the operations of all clients with their start, end and result. The simulator and the tests with real
 * processes record them, the checkers (`linearizability`, `witness`) read them, and
 * `history-file` stores them.
 *
 * Rules for recording outcomes:
 * - All attempts of a command are one operation, from the first call to the last response.
 * - An operation with an unknown outcome has no end. A write may take effect at any later time, or never. A read
 *   without a result is ignored.
 * - "rejected" guarantees that a write has no effect, now or later. It is a violation if anyone sees such a write.
 * - Times are taken at the client, from one counter for the whole history.
 */

import type { LogIndex } from "../../../src/core/types.ts";

/** An absent key is represented by `undefined`, not by `""`. */
export type HistoryValue = string | number;

/** The condition of a compare-and-set. `index` is the log index of the key's last write. */
export type HistoryExpectation =
  | { readonly type: "absent" }
  | { readonly type: "value"; readonly value: HistoryValue }
  | { readonly type: "index"; readonly index: LogIndex };

/** The request of a client. A range is recorded as one simultaneous get for each key in it. */
export type Call =
  | {
      readonly op: "get";
      readonly key: string;
      /**
       * Default: linearizable. A local read must only reflect a prefix of the log.
       */
      readonly consistency?: "linearizable" | "local" | undefined;
    }
  | { readonly op: "put"; readonly key: string; readonly value: HistoryValue }
  | { readonly op: "delete"; readonly key: string }
  | {
      readonly op: "cas";
      readonly key: string;
      readonly expected: HistoryExpectation;
      /** `undefined` deletes the key. */
      readonly value: HistoryValue | undefined;
    }
  | { readonly op: "append"; readonly key: string; readonly value: string }
  | { readonly op: "increment"; readonly key: string; readonly value: number };

/** The state of a key. */
export interface Found {
  /** `undefined` if the key is absent. */
  readonly value: HistoryValue | undefined;
  /** Log index of the key's last write. `undefined` if the key is absent or the index was not reported. */
  readonly index: LogIndex | undefined;
}

export type ResultStatus = "ok" | "mismatch" | "wrong-type" | "too-large" | "rejected";

export interface Result {
  /** An operation with any status other than `"ok"` has changed nothing. */
  readonly status: ResultStatus;
  /** The state before a write, or the state that a get has read. `undefined` if it was not reported. */
  readonly previous: Found | undefined;
  /**
   * Log index of a write, also if it failed, or the last index that a read reflects. `undefined` if it was not
   * reported.
   */
  readonly index: LogIndex | undefined;
}

export interface Operation {
  readonly client: string;
  readonly call: Call;
  readonly start: number;
  /** At least `start`. `undefined` while the outcome is unknown. */
  readonly end: number | undefined;
  /** `undefined` while the outcome is unknown. */
  readonly result: Result | undefined;
}

/** An operation in progress. Its outcome is unknown until one of these methods is called. */
export interface OpenOperation {
  /** Records the result. It also counts if it arrives after `unknown` was called. */
  complete(result: Result): void;
  /** Records that the operation certainly has no effect, now or later. */
  reject(): void;
  /** Records that the client no longer waits. Its next operations are recorded under a new name. */
  unknown(): void;
}

const REJECTED: Result = Object.freeze({
  status: "rejected",
  previous: undefined,
  index: undefined,
});

/** Whether the call can change the key. */
export function isWrite(call: Call): boolean {
  return call.op !== "get";
}

/** Records the operations of all clients of a run. */
export class HistoryRecorder {
  readonly #operations: RecordedOperation[] = [];
  readonly #names = new Map<string, ClientName>();
  readonly #tick: () => number;

  /**
   * `tick` returns the current time. It must never decrease, and the checks are stricter if it rarely returns the same
   * value twice. By default, it returns a new number for each start and each end.
   */
  constructor(tick: () => number = counter()) {
    this.#tick = tick;
  }

  /** All operations in the order of their start. The array and its items are updated during the run. */
  get operations(): readonly Operation[] {
    return this.#operations;
  }

  /** Records the start of an operation. Must be called before the request is sent. */
  start(client: string, call: Call): OpenOperation {
    let name = this.#names.get(client);
    if (name === undefined) {
      name = new ClientName(client);
      this.#names.set(client, name);
    }
    const operation = new RecordedOperation(name, call, this.#tick);
    this.#operations.push(operation);
    return operation;
  }
}

/** The name of a client: "c1", and after each unknown outcome "c1/2", "c1/3" and so on. */
class ClientName {
  readonly #base: string;
  #generation = 1;
  current: string;

  constructor(base: string) {
    this.#base = base;
    this.current = base;
  }

  renew(): void {
    this.#generation++;
    this.current = `${this.#base}/${this.#generation}`;
  }
}

class RecordedOperation implements Operation, OpenOperation {
  readonly client: string;
  readonly call: Call;
  readonly start: number;
  end: number | undefined = undefined;
  result: Result | undefined = undefined;
  readonly #name: ClientName;
  readonly #tick: () => number;

  constructor(name: ClientName, call: Call, tick: () => number) {
    this.client = name.current;
    this.call = call;
    this.start = tick();
    this.#name = name;
    this.#tick = tick;
  }

  complete(result: Result): void {
    if (this.result !== undefined) throw new Error("an operation has one outcome");
    this.end = this.#tick();
    this.result = result;
  }

  reject(): void {
    this.complete(REJECTED);
  }

  unknown(): void {
    if (this.result !== undefined) throw new Error("an operation has one outcome");
    // If a client gives up several simultaneous calls, only the first one changes the name.
    if (this.#name.current === this.client) this.#name.renew();
  }
}

function counter(): () => number {
  let last = 0;
  return () => ++last;
}
