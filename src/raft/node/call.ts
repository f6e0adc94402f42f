/** Calls of a `RaftNode`: their options, the promise of one call, and promises that wait for the state of the node. */

import type { LogIndex } from "../../core/types.ts";
import { RaftError } from "../errors.ts";
import type { CompletionHandler } from "../interfaces/results.ts";
import { hasEnded, onAbort, reasonOf, type Scope } from "../util/scope.ts";
import { abortSignal, oneOf, trueOrFalse, type Rules } from "../util/check-options.ts";
import type { Consistency } from "./reads.ts";

/** Options for a single call of a `RaftNode`. For a time limit, pass `AbortSignal.timeout(ms)`. */
export interface NodeCallOptions {
  /** Rejects the call with `RAFT_ABORTED`. A command that is already in the log can still take effect. */
  readonly signal?: AbortSignal | undefined;
}

/** Options for `RaftNode.changeMembers`. */
export interface NodeChangeOptions extends NodeCallOptions {
  /**
   * Set this if you repeat a call whose outcome was `"unknown"`. If the change was cancelled in the meantime, the call rejects
   * with `RAFT_PROPOSAL_DROPPED` instead of starting it again. Default `false`.
   */
  readonly repeated?: boolean | undefined;
}

/** Options for `RaftNode.read`. */
export interface NodeReadOptions extends NodeCallOptions {
  /**
   * `"linearizable"` (default): the answer reflects every command that was acknowledged before the read began. The leader
   * first asks a majority.
   *
   * `"lease"`: the same, but faster, because the leader need not ask while it holds a leader lease. This is only safe if the clocks of the members
   * differ in speed by less than 10 %. A virtual machine whose clock stops during a pause can exceed this limit. Without `checkQuorum`,
   * `"lease"` is the same as `"linearizable"`.
   *
   * `"local"`: the answer reflects what this member has applied, however old. It needs no leader.
   */
  readonly consistency?: Consistency | undefined;
}

const CONSISTENCIES: readonly Consistency[] = ["linearizable", "lease", "local"];

export const callRules: Rules<keyof NodeCallOptions> = { signal: abortSignal };
export const changeRules: Rules<keyof NodeChangeOptions> = { ...callRules, repeated: trueOrFalse };
export const readRules: Rules<keyof NodeReadOptions> = {
  ...callRules,
  consistency: oneOf(...CONSISTENCIES),
};

/** A result and the log index that it belongs to. */
interface IndexedValue<Value> {
  readonly index: LogIndex;
  readonly value: Value;
}

/** The promise of one call. An `AbortSignal` or a `Scope` can end it early. */
export class NodeCall<Value> implements CompletionHandler<Value> {
  readonly promise: Promise<IndexedValue<Value>>;
  /** Whether the signal had aborted before the call. Then the call must not start. */
  readonly isAborted: boolean;
  readonly #stopListening: (() => void) | undefined;
  #cancelWait: ((error: RaftError) => void) | undefined;
  #abortError: RaftError | undefined;
  #resolve: (result: IndexedValue<Value>) => void = () => undefined;
  #reject: (error: RaftError) => void = () => undefined;

  /** `withdraw` is called when `signal` aborts. It tries to cancel the call, and returns true if the call certainly has no effect. */
  constructor(signal: AbortSignal | Scope | undefined, withdraw: () => boolean) {
    this.promise = new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
    });
    this.isAborted = signal !== undefined && hasEnded(signal);
    if (signal === undefined) return;
    const abort = (outcome: "rejected" | "unknown"): void => {
      const options = { outcome, cause: reasonOf(signal) };
      this.#abortError = new RaftError("RAFT_ABORTED", "the caller has given up", options);
      this.failed(0, this.#abortError);
      this.#cancelWait?.(this.#abortError);
    };
    if (this.isAborted) abort("rejected");
    else this.#stopListening = onAbort(signal, () => abort(withdraw() ? "rejected" : "unknown"));
  }

  completed(_requestId: number, index: LogIndex, value: Value): void {
    this.#stopListening?.();
    this.#resolve({ index, value });
  }

  failed(_requestId: number, error: RaftError): void {
    this.#stopListening?.();
    this.#reject(error);
  }

  waiting(_requestId: number, _index: LogIndex, cancel: (error: RaftError) => void): void {
    if (this.#abortError === undefined) this.#cancelWait = cancel;
    else cancel(this.#abortError);
  }
}

/** Promises that wait for a condition on the node's state, which is checked after each turn. */
export class Waiters {
  /** One function per promise. It settles the promise if the wait is over. */
  readonly #checks = new Set<() => void>();
  #ended: RaftError | undefined;

  /** Resolves when `condition` returns a value: now or after a later turn. A `RaftError` that it throws rejects the promise. */
  async until<Value>(
    signal: AbortSignal | undefined,
    condition: () => Value | undefined,
  ): Promise<Value> {
    const call = new NodeCall<Value>(signal, () => this.#checks.delete(check));
    const check = (): void => {
      try {
        if (this.#ended !== undefined) throw this.#ended;
        const value = condition();
        if (value === undefined) return;
        call.completed(0, 0, value);
      } catch (error) {
        call.failed(0, error as RaftError);
      }
      this.#checks.delete(check);
    };
    if (!call.isAborted) {
      this.#checks.add(check);
      check();
    }
    return (await call.promise).value;
  }

  /** Checks that a call may start. Rejects if `refusal` is an error, if the caller has already given up, or if the node has stopped. */
  async admit(signal: AbortSignal | undefined, refusal: RaftError | undefined): Promise<void> {
    if (refusal !== undefined) throw refusal;
    await this.until(signal, () => true);
  }

  onTurn(): void {
    for (const check of this.#checks) check();
  }

  failAll(error: RaftError): void {
    this.#ended = error;
    this.onTurn();
  }
}
