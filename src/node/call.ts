/** The promise of one call. An `AbortSignal` can end it early. */

import type { LogIndex } from "../core/types.ts";
import { RaftError } from "../errors.ts";
import type { CompletionHandler } from "../interfaces/results.ts";
import { onAbort } from "../util/abort.ts";
import { hasMethods, throwIfInvalid } from "../util/check-options.ts";

/** A result and the log index that it belongs to. */
export interface IndexedValue<Value> {
  readonly index: LogIndex;
  readonly value: Value;
}

export class Call<Value> implements CompletionHandler<Value> {
  readonly promise: Promise<IndexedValue<Value>>;
  /** Whether the signal had aborted before the call. Then the call must not start. */
  readonly isAborted: boolean;
  readonly #stopListening: (() => void) | undefined;
  #cancelWait: ((error: RaftError) => void) | undefined;
  #abortError: RaftError | undefined;
  #resolve: (result: IndexedValue<Value>) => void = () => undefined;
  #reject: (error: RaftError) => void = () => undefined;

  /** `withdraw` cancels the call if it has certainly had no effect, and returns whether it did. */
  constructor(signal: AbortSignal | undefined, withdraw: () => boolean) {
    this.promise = new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
    });
    this.isAborted = signal?.aborted === true;
    if (signal === undefined) return;
    const abort = (outcome: "rejected" | "unknown"): void => {
      const options = { outcome, cause: signal.reason as unknown };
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

  waiting(_requestId: number, cancel: (error: RaftError) => void): void {
    if (this.#abortError === undefined) this.#cancelWait = cancel;
    else cancel(this.#abortError);
  }
}

const handlerRule = hasMethods("completed", "failed");

/** Throws `RAFT_INVALID_OPTION` for an invalid handler, which would otherwise fail in the middle of a turn. */
export function checkHandler(handler: Partial<CompletionHandler<unknown>> | undefined): void {
  // The rule creates hundreds of bytes of garbage, which is too much for each command.
  const isValid = typeof handler?.completed === "function" && typeof handler.failed === "function";
  if (!isValid) throwIfInvalid(handlerRule("handler", handler));
}
