/** Results of commands and reads without a promise for each. */

import type { LogIndex } from "../core/types.ts";
import type { RaftError } from "../errors.ts";

/**
 * Receives the results of commands and reads. One handler can serve any number of them, each with an id that the caller has
 * chosen. This avoids a promise and a closure per command.
 *
 * For each id the node calls either `completed` or `failed`, once. It does so before `submit` returns if the node is too
 * busy or has stopped. The methods must not throw.
 */
export interface CompletionHandler<Value> {
  /** The command was applied at log index `index`, or the answer reflects all commands up to `index`. */
  completed(requestId: number, index: LogIndex, value: Value): void;
  /** `error.outcome` says whether a command can still take effect. */
  failed(requestId: number, error: RaftError): void;
  /** The query has begun to wait for a change. Called at most once. `cancel` ends the wait: `failed` then gets its argument. */
  waiting?(requestId: number, cancel: (error: RaftError) => void): void;
}
