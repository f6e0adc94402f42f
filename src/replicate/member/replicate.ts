/** `replicate`: a member for a state of your own, in one call. */

import type { CallOptions, ReadOptions } from "../../raft/client/options.ts";
import { rejection, type RaftError } from "../../raft/errors.ts";
import type { ReadArguments } from "../../raft/interfaces/results.ts";
import type {
  CallArguments,
  CheckedDefinition,
  CommandInfo,
  CommandResult,
  CommandsOf,
  Definition,
  StatesOf,
} from "../definition/definition.ts";
import type { DeepReadonly } from "../../raft/codec/values.ts";
import type { NodeOptions, RaftNode } from "../../raft/node/node.ts";
import type { HealthHandler } from "../../raft/util/http-responses.ts";
import type { ReplicateOptions, StateReadOptions } from "./options.ts";

/** A running member. Its calls work whether it leads or not, and wait for a leader for up to `timeoutMs`. */
export interface Replica<Command, Result> extends AsyncDisposable {
  /** The member itself, with its status and its events. */
  readonly node: Omit<RaftNode, "propose" | "read">;
  /** Listens for the error that stops the member, like `node.on`. Without a listener, it ends the process, unless the member holds deleted files. A removed member exits with code 4. */
  on(this: void, event: "error", listener: (error: RaftError) => void): void;
  /** Answers `GET /healthz` and `/readyz`. */
  readonly handler: HealthHandler;
  /**
   * Replicates a command, and resolves with a copy of its result. The command takes effect at most once, also if it has to be sent again.
   * Rejects like `RaftClient.propose`.
   */
  propose(this: void, command: Command, options?: CallOptions): Promise<Result>;
  /** Resolves when the member has caught up with a leader. By default it waits without a limit. Rejects with `RAFT_TIMEOUT`, or like `RaftNode.ready`. */
  ready(this: void, options?: CallOptions): Promise<void>;
  /**
   * Rejects unfinished calls with `RAFT_STOPPED`, hands over the leadership, and stops the member. With `discover`, it first hands over the vote
   * like `RaftNode.leave`. With a definition, it saves a snapshot like `RaftNode.stop`. `timeoutMs` limits these two steps. Can be called more than once.
   * After `timeoutMs`, it also stops waiting for a call of the storage that has taken 500 ms. The storage then stays locked until that call ends.
   */
  close(this: void, options?: Pick<CallOptions, "timeoutMs">): Promise<void>;
}

/** Picks a value from the state. It must be synchronous. */
type Select<State, Answer> = (
  state: DeepReadonly<State>,
  info: Pick<CommandInfo, "version">,
) => Answer;

/**
 * The result of `replicate` for a definition, as in `Replicated<typeof till>`. Until a switch, the state and the commands are those of
 * `previous`.
 */
export interface Replicated<Given> extends Omit<Replica<never, never>, "propose"> {
  /**
   * Replicates the command with this name, and resolves with a copy of its result. The command takes effect at most once, also if it has to
   * be sent again. Rejects like `RaftClient.propose`, and with:
   *
   * - the `Refusal` of the command, or `RAFT_APPLY_FAILED` after any other exception or for a value that cannot be stored. It then has no effect;
   * - `RAFT_TOO_LARGE` if its input or its result has more than 8 MiB. It then has no effect;
   * - `RAFT_OVERLOADED` if the inputs of the unfinished calls fill an eighth of the heap;
   * - `RAFT_INVALID_COMMAND` if the input cannot be stored or does not fit its schema;
   * - `RAFT_VERSION_MISMATCH` if the active version has no such command. It then has no effect.
   */
  propose<Name extends keyof CommandsOf<Given> & string, Input = never>(
    this: void,
    name: Name,
    ...rest: CallArguments<CommandsOf<Given>[Name], CallOptions, Input>
  ): Promise<CommandResult<CommandsOf<Given>[Name]>>;
  /**
   * Resolves with a copy of the value that `select` returns, or of the whole state. The read is linearizable by default. A local one sees at
   * least the acknowledged commands of this process. Rejects with `RAFT_QUERY_FAILED` if `select` throws, with `RAFT_TIMEOUT`,
   * `RAFT_ABORTED`, `RAFT_OVERLOADED` or `RAFT_STOPPED`, and with the error that stops the member during the read.
   *
   * `select` gets a view of the state, which throws at a write. Each object of the view is new after a change of the state, so `select` can
   * remember its result by any of them.
   */
  read<Answer = StatesOf<Given>>(
    this: void,
    select?: Select<StatesOf<Given>, Answer>,
    options?: StateReadOptions,
  ): Promise<Answer>;
  /**
   * Yields what `read` would return, and then each different value, as this member applies commands. A slow consumer skips values, but gets
   * the last one. `select` runs at most every 10 ms, and all watches together take about a fifth of the time at most.
   *
   * The loop ends with `signal` or `close`. It throws like `read`, but after the first value it waits for a leader without a limit.
   */
  watch<Answer = StatesOf<Given>>(
    this: void,
    select?: Select<StatesOf<Given>, Answer>,
    options?: Pick<CallOptions, "signal">,
  ): AsyncIterableIterator<Answer>;
  /** Resolves with the active version. Rejects like `read`. */
  version(this: void, options?: CallOptions): Promise<number>;
  /** Resolves when this version or a later one is active. Waits and rejects like `ready`, and with `RAFT_INVALID_OPTION` for a version above the definition's. */
  waitForVersion(this: void, version: number, options?: CallOptions): Promise<void>;
}

/**
 * Starts a member in this process. Without options, it is a durable cluster of one. For more members, set `peers` or `discover`,
 * or their environment variables.
 *
 * ```ts
 * const counter = await replicate({ name: "counter", initial: { total: 0 }, commands: { add: (state, n: number) => (state.total += n) } });
 * await counter.propose("add", 5);
 * await counter.read((state) => state.total);
 * ```
 *
 * Resolves when the member has started, which can be before the cluster has a leader. Rejects with `RAFT_INVALID_OPTION`,
 * `RAFT_DATA_IN_USE`, `RAFT_WRONG_CLUSTER` if the folder does not fit `name` or `peers`, `RAFT_FORMAT_VERSION` if the definition has
 * other fields or commands than the active version, `RAFT_CHANGE_UNSAFE` if a cluster of one has an empty `storage` and a log in its
 * data folder, or like `RaftNode.start`.
 */
export function replicate<
  State extends object,
  Commands,
  Schemas,
  Previous = never,
  Query = void,
  Answer = never,
>(
  options: CheckedDefinition<State, Commands, Previous, Schemas, Query, Answer> & ReplicateOptions,
): Promise<Replicated<Definition<State, Commands, Previous>>>;
/** Starts a member for a full `StateMachine` instead of a definition. Its results must be plain data, as `withClients` describes. */
export function replicate<Result, Query, Answer, Command extends Uint8Array = Uint8Array>(
  options: Pick<NodeOptions<Result, Query, Answer, Command>, "stateMachine" | "whileLeading"> &
    ReplicateOptions,
): Promise<
  Replica<Command, Result> & { read(...asked: ReadArguments<Query, ReadOptions>): Promise<Answer> }
>;
// The common form comes twice. The first form decides whether `() => ["name"]` returns a tuple, and errors explain only the last one.
export function replicate<
  State extends object,
  Commands,
  Schemas,
  Previous = never,
  Query = void,
  Answer = never,
>(
  options: CheckedDefinition<State, Commands, Previous, Schemas, Query, Answer> & ReplicateOptions,
): Promise<Replicated<Definition<State, Commands, Previous>>>;
export async function replicate(
  options: ReplicateOptions,
  second?: unknown,
): Promise<Replica<never, unknown>> {
  // Without its `data` and `peers`, the member would start as an empty cluster of one. `map` passes a number, which does no harm.
  if (typeof second === "object")
    throw rejection(
      "RAFT_INVALID_OPTION",
      "replicate takes one object: write replicate({ ...definition, ...options })",
    );
  // A program with a bare `RaftNode` loads neither the client nor the sessions.
  return (await import("./replica.ts")).startReplica(options);
}
