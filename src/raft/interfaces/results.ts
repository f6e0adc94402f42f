/** Arguments and results of the calls that reach a state machine, at a member and at a client. */

import type { LogIndex } from "../../core/types.ts";
import type { StateMachine } from "./state-machine.ts";
import type { RaftError } from "../errors.ts";

/** Result of a command that is committed and applied. */
export interface Applied<Result> {
  /** Log index of the command. It is unique in this cluster and ascending, so it can serve as a fencing token. */
  readonly index: LogIndex;
  readonly result: Result;
}

/** Result of a query. */
export interface Answered<Answer> {
  /** The answer reflects all commands up to this log index. */
  readonly index: LogIndex;
  readonly answer: Answer;
}

/** Arguments of `read`. The query can be left out if the state machine's `query` takes none. */
export type ReadArguments<Query, Options> = unknown extends Query
  ? [query?: Query, options?: Options]
  : [query: Query, options?: Options];

/** The type of a state machine's results. */
export type ResultOf<Machine> = Machine extends StateMachine<infer Result> ? Result : never;

/** The result of the command `Given`. It is `Result`, unless each type in `Command` names a result of its own. */
export type ResultFor<Given, Command, Result> = Command extends unknown
  ? "~result" extends keyof Command
    ? Given extends Command
      ? NonNullable<Command["~result"]> extends [infer Own]
        ? Own
        : never
      : never
    : Result
  : never;

/** The type of a state machine's commands. */
export type CommandOf<Machine> =
  Machine extends StateMachine<unknown, never, unknown, infer Command> ? Command : Uint8Array;

/** The type of the queries that a state machine answers. */
export type QueryOf<Machine> = Machine extends StateMachine<unknown, infer Query> ? Query : never;

/** The type of a state machine's answers to queries. */
export type AnswerOf<Machine> =
  Machine extends StateMachine<unknown, unknown, infer Answer> ? Answer : never;

/**
 * Receives the results of commands and reads. One handler can serve many requests, which it tells apart by the `requestId` that the caller
 * has chosen. This avoids a promise and a closure per command.
 *
 * For each id the node calls either `completed` or `failed`, once. It does so before `submit` returns if the node is too
 * busy or has stopped. The methods must not throw.
 */
export interface CompletionHandler<Value> {
  /** Reports success. `index` is the log index of the command. For a read, the answer reflects all commands up to `index`. */
  completed(requestId: number, index: LogIndex, value: Value): void;
  /** Reports that a command or a read has failed. `error.outcome` says whether a command can still take effect. */
  failed(requestId: number, error: RaftError): void;
  /**
   * Reports that the query has begun to wait for a change after log index `index`. Called at most once. Call `cancel(error)` to end the
   * wait; `failed` then receives that error.
   */
  waiting?(requestId: number, index: LogIndex, cancel: (error: RaftError) => void): void;
  /**
   * Returns an error if there is no room for the answer of a read. The node calls it before it runs the query, and fails the read with that
   * error.
   *
   * @internal
   */
  refusal?(): RaftError | undefined;
  /**
   * Returns whether a new read should be answered in a later turn of the event loop.
   *
   * @internal
   */
  isBusy?(): boolean;
}
