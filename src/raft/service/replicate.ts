/** `replicate`: a member for a state of your own, in one call. */

import type { IncomingMessage, ServerResponse } from "node:http";
import type { CallOptions, ReadOptions } from "../client/options.ts";
import type { ReadArguments } from "../interfaces/results.ts";
import type { Definition } from "../json/definition.ts";
import type { NodeOptions, RaftNode } from "../node/node.ts";
import type { ReplicateOptions } from "./options.ts";

/** A running member. Its calls work whether it leads or not, and wait for a leader for up to `timeoutMs`. */
export interface Replica<Command, Result> extends AsyncDisposable {
  /** The member itself, with its status and its events. */
  readonly node: Omit<RaftNode, "propose" | "read">;
  /** A request handler for `node:http` that answers `GET /healthz` and `/readyz`. Its method `fetch` takes a `Request`. */
  readonly handler: {
    (request: IncomingMessage, response: ServerResponse): void;
    readonly fetch: (request: Request) => Promise<Response>;
  };
  /**
   * Replicates a command, and resolves with a copy of its result. The command takes effect at most once, also if it has to be sent again.
   * Rejects like `RaftClient.propose`, and with `RAFT_APPLY_FAILED` if `apply` throws.
   */
  propose(this: void, command: Command, options?: CallOptions): Promise<Result>;
  /** Resolves when the member has caught up with a leader. By default it waits without a limit. Rejects with `RAFT_TIMEOUT`, or like `RaftNode.ready`. */
  ready(this: void, options?: CallOptions): Promise<void>;
  /**
   * Rejects unfinished calls with `RAFT_STOPPED`, hands over the leadership, and stops the member. With `discover`, it first hands over the vote
   * like `RaftNode.leave`, for at most `timeoutMs`. Can be called more than once.
   */
  close(this: void, options?: Pick<CallOptions, "timeoutMs">): Promise<void>;
}

/** The result of `replicate` for a definition. */
export interface Replicated<State, Command, Result> extends Replica<Command, Result> {
  /**
   * Resolves with a copy of the value that `select` returns, or of the whole state. The read is linearizable by default. Rejects with
   * `RAFT_QUERY_FAILED` if `select` throws or tries to change the state, and with `RAFT_TIMEOUT`, `RAFT_ABORTED` or `RAFT_STOPPED`.
   */
  read<Answer = State>(
    this: void,
    select?: (state: State) => Answer,
    options?: ReadOptions,
  ): Promise<Answer>;
}

/**
 * Starts a member in this process. Without options, it is a durable cluster of one. For more members, it takes the options and the
 * environment variables of `embed`.
 *
 * ```ts
 * const counter = await replicate({ initial: { total: 0 }, apply: (state, add: number) => (state.total += add) });
 * await counter.propose(5);
 * await counter.read((state) => state.total);
 * ```
 *
 * The cluster stores each field of `initial` once. A later version can add fields, but another value for a stored field has no effect.
 *
 * Resolves when the member has started, which can be before the cluster has a leader. Rejects with `RAFT_INVALID_OPTION`,
 * `RAFT_DATA_IN_USE`, `RAFT_WRONG_CLUSTER` if the folder does not fit `peers`, or like `RaftNode.start`.
 */
export function replicate<State extends object, Command, Result>(
  options: Definition<State, Command, Result> & ReplicateOptions,
): Promise<Replicated<State, Command, Result>>;
/** Starts a member for a full `StateMachine`. Its results must be plain data, as `withClients` describes. */
export function replicate<Result, Query, Answer, Command extends Uint8Array = Uint8Array>(
  options: Pick<NodeOptions<Result, Query, Answer, Command>, "stateMachine" | "whileLeading"> &
    ReplicateOptions,
): Promise<
  Replica<Command, Result> & { read(...asked: ReadArguments<Query, ReadOptions>): Promise<Answer> }
>;
export async function replicate(options: ReplicateOptions): Promise<Replica<never, unknown>> {
  // A program with a bare `RaftNode` loads neither the client nor the sessions.
  return (await import("./replica.ts")).startReplica(options);
}
