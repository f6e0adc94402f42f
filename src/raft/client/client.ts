/**
 * The client of any state machine. It finds the leader, keeps a session, and retries, so that each command takes effect at
 * most once.
 *
 * Calls are pipelined: calls made in one turn of the event loop are sent in one frame. Calls that do not await each
 * other run concurrently and can take effect in any order.
 */

import { unpackChecked } from "../codec/rules.ts";
import { HeldInputs } from "../codec/sizes.ts";
import { verificationRule } from "../codec/verification.ts";
import type { LogIndex } from "../../core/types.ts";
import { isRaftError, RaftError, rejection } from "../errors.ts";
import type { MemberChange, MembersChanged } from "../interfaces/members.ts";
import type {
  AnswerOf,
  Answered,
  Applied,
  CommandOf,
  QueryOf,
  ReadArguments,
  ResultFor,
  ResultOf,
} from "../interfaces/results.ts";
import { resultFor, type StateMachine } from "../interfaces/state-machine.ts";
import type { Verification } from "../interfaces/verification.ts";
import type { MachineOf } from "../../replicate/definition/json-state.ts";
import {
  callRules,
  checkOptions,
  identifier,
  throwIfInvalid,
  withOptions,
} from "../util/check-options.ts";
import { format } from "../util/format.ts";
import { orReject } from "../util/promises.ts";
import { Calls } from "./calls.ts";
import { read, watch } from "./queries.ts";
import { decodeResult } from "../protocol/encoded-result.ts";
import { encodeMemberRequest, limitSize, type MemberRequest } from "../protocol/requests.ts";
import { MAX_COMMAND_BYTES } from "../protocol/responses.ts";
import type { CallOptions, ConnectOptions, ReadOptions } from "./options.ts";
import { membersFrom, statusFrom, type RemoteStatus } from "../protocol/status.ts";

const VERIFY_TIMEOUT_MS = 3_600_000;

/**
 * A client of a state machine whose members were started with `withClients`. It can run in any process that reaches them.
 *
 * ```ts
 * const endpoints = ["10.0.0.1:7000", "10.0.0.2:7000"];
 * const counter = RaftClient.connect<Counter>({ endpoints, stateMachine: "counter" });
 * const { index, result } = await counter.propose(Uint8Array.of(5));
 * const { answer } = await counter.read();
 * await counter.close();
 * ```
 *
 * In TypeScript, `connect<Counter>` derives the types of queries, results and answers from the state machine `Counter`. Without a
 * type argument, they are `unknown`. For the members of `replicate`, pass the type of their definition, and encode commands with `jsonCommand`.
 *
 * Calls reject with a `RaftError`. Its `outcome` is `"rejected"` only if the command certainly has no effect, now or
 * later. The most common codes are:
 *
 * - `RAFT_TIMEOUT`: the call did not finish within its `timeoutMs`.
 * - `RAFT_ABORTED`: the call was aborted by its `signal`.
 * - `RAFT_STOPPED`: the client was closed.
 * - `RAFT_OVERLOADED`: the client has `maxPending` unfinished calls, their commands are as large as an eighth of the heap, or the call has
 *   waited too long for its turn.
 * - `RAFT_INVALID_COMMAND`, `RAFT_INVALID_OPTION`: an argument is invalid.
 * - `RAFT_TOO_LARGE`: the command or the query is too large.
 * - `RAFT_SESSION_EXPIRED`: the members have forgotten the client's session, or the result of this command, before the
 *   client received an answer.
 * - `RAFT_WRONG_CLUSTER`: the members belong to another cluster, or their state machine does not match the option `stateMachine`.
 * - `RAFT_ROLLED_BACK`: the cluster has lost writes that this client has seen.
 * - `RAFT_HANDSHAKE_REFUSED` and others: every endpoint refuses this client permanently.
 *
 * **Members that change.** While it is connected, the client learns the addresses of all members. So it keeps working when they are
 * replaced one by one, even if none of its endpoints exists any more. If it cannot reach the addresses that the members use among
 * themselves, it depends on its endpoints. One endpoint is enough, because a member relays the connection to the leader.
 *
 * **Another cluster.** The client stays with the cluster that it has used first. It refuses a member of another cluster, for example one
 * that has lost its disk and started a new, empty cluster. If all data was deleted on purpose, the client accepts the new cluster as soon
 * as it has members at all former addresses. If the addresses have changed, create a new client.
 *
 * **A cluster that was rolled back.** If the members are started from older copies of their data, and the client has seen a later state,
 * the client's commands and reads reject with `RAFT_ROLLED_BACK` until a new cluster takes over. A local read rejects only after the client
 * has noticed the rollback. Until then, a rolled-back member looks like a member that lags.
 */
export class RaftClient<
  Machine extends StateMachine | { readonly commands: object } = StateMachine,
> implements AsyncDisposable {
  readonly #calls: Calls;
  readonly #inputs = new HeldInputs();

  /**
   * Creates a client from one `host:port` address, several addresses, or an options object. The client connects on its first call; use
   * `waitForLeader` to wait for the cluster. Throws `RAFT_INVALID_OPTION`.
   */
  static connect<Machine extends StateMachine | { readonly commands: object } = StateMachine>(
    this: void,
    options: ConnectOptions,
  ): RaftClient<Machine> {
    return new RaftClient(new Calls(options));
  }

  /**
   * Use `connect` instead. The constructor is for clients that have methods of their own, such as `Client`.
   *
   * @hidden
   */
  constructor(calls: Calls) {
    this.#calls = calls;
  }

  /**
   * Replicates a command of at most 8 MiB. Resolves when it is on the disks of a majority and applied, with the result that the
   * state machine has returned. The bytes are copied.
   *
   * Rejects with `RAFT_APPLY_FAILED` and the outcome `"unknown"` if the command was applied, but its result is not plain data
   * or is longer than 8 MiB.
   */
  propose<Given extends CommandOf<MachineOf<Machine>>>(
    command: Given,
    options?: CallOptions,
  ): Promise<
    Applied<ResultFor<Given, CommandOf<MachineOf<Machine>>, ResultOf<MachineOf<Machine>>>>
  > {
    return orReject(() => {
      if (!(command instanceof Uint8Array)) {
        const text = `a command must be a Uint8Array, not ${format(command)}`;
        throw rejection("RAFT_INVALID_COMMAND", text);
      }
      limitSize("command", command, MAX_COMMAND_BYTES);
      const send = () => this.#calls.propose(new Uint8Array(command), acceptResult<never>, options);
      return this.#inputs
        .during(command.length, send)
        .then(({ index, result }) => ({ index, result: resultFor(command, result) }));
    });
  }

  /**
   * Passes a query to the state machine and resolves with its answer. The query must be plain data of at most 16 KiB in MessagePack. It can
   * be left out if the state machine needs none. A query can wait for a change (see `Notifier`) for up to `timeoutMs`. It does not delay
   * other calls, and is repeated if the client moves to another member.
   *
   * Rejects with `RAFT_QUERY_FAILED` if the state machine throws an error, or if its answer is not plain data or is longer than
   * 8 MiB. The queries and answers of a definition may have all values that its state can have.
   */
  read(
    ...asked: ReadArguments<QueryOf<MachineOf<Machine>>, ReadOptions>
  ): Promise<Answered<AnswerOf<MachineOf<Machine>>>> {
    const [query, options] = asked as [query?: unknown, options?: ReadOptions];
    return orReject(() => read(this.#calls, query, options) as Promise<Answered<never>>);
  }

  /**
   * Yields what `read` would return, and then each different answer. It is for the members of `replicate` and `jsonState`, and goes on at
   * another member after a failure, without going back to an older answer. A slow consumer skips answers, but gets the last one. The query
   * runs at most every 10 ms, and all such watches together take about a fifth of a member's time at most.
   *
   * The loop ends with `signal` or `close`. It throws like `read`, but after the first answer it waits for a member without a limit. It throws
   * `RAFT_UNSUPPORTED` for a class, and for members of 0.4.0.
   */
  watch(
    ...asked: ReadArguments<QueryOf<MachineOf<Machine>>, Pick<CallOptions, "signal">>
  ): AsyncIterableIterator<Answered<AnswerOf<MachineOf<Machine>>>> {
    const [query, options = {}] = asked as [query?: unknown, options?: CallOptions];
    checkOptions(options, { signal: callRules.signal });
    return watch(this.#calls, query, options.signal) as AsyncIterableIterator<Answered<never>>;
  }

  /** Returns the status of the connected node, which is not necessarily the leader. */
  status(options?: CallOptions): Promise<RemoteStatus> {
    return this.#status("status", options);
  }

  /** Waits until the cluster has a leader that answers, and returns the status of that leader. */
  waitForLeader(options?: CallOptions): Promise<RemoteStatus> {
    return this.#status("leader", options);
  }

  /**
   * Adds and removes members. Resolves when the new membership is committed: the data of removed members may then be deleted. To give a
   * member a new disk, name it in both lists.
   *
   * A change that has begun goes on if this call ends early, for example with `RAFT_TIMEOUT` and the outcome `"unknown"`. To
   * wait for its end, repeat the call: a change in progress is not started twice, but a cancelled one is started again.
   *
   * Also rejects with:
   *
   * - `RAFT_INVALID_OPTION`: the change is invalid.
   * - `RAFT_CHANGE_PENDING`: another change is in progress.
   * - `RAFT_CHANGE_UNSAFE`: no voter would be left, or new members do not respond or have old data.
   * - `RAFT_WRONG_NODE`, `RAFT_WRONG_CLUSTER`: another member answers at the address of a new one.
   * - `RAFT_PROPOSAL_DROPPED`: the change was cancelled.
   */
  changeMembers(change: MemberChange, options?: CallOptions): Promise<MembersChanged> {
    const request = { type: "change", change, repeated: false } as const;
    return this.#changeMembers(request, options, { ...request, repeated: true });
  }

  /**
   * Cancels the membership change in progress. Resolves when the previous membership is restored. Rejects like `changeMembers`, and with
   * `RAFT_INVALID_OPTION` if there is no such change.
   */
  cancelMemberChange(options?: CallOptions): Promise<MembersChanged> {
    return this.#changeMembers({ type: "cancel" }, options);
  }

  /**
   * Transfers the leadership to the voter `target`, or to the most up-to-date one. Resolves when another member leads. Rejects
   * with `RAFT_INVALID_OPTION` if `target` is not a voter, and with `RAFT_TRANSFER_FAILED` if it does not take over in time.
   */
  async transferLeadership(target?: string, options: CallOptions = {}): Promise<void> {
    if (target !== undefined) {
      throwIfInvalid(identifier("target", target));
      await this.#changeMembers({ type: "transfer", target, from: "" }, options);
      return;
    }
    const { clock, timeoutMs: defaultMs } = this.#calls.settings;
    const startedAt = clock.now();
    const { id: from } = await this.waitForLeader(options);
    const remainingMs = (options.timeoutMs ?? defaultMs) + startedAt - clock.now();
    const timeoutMs = Math.max(1, remainingMs);
    await this.#changeMembers(
      { type: "transfer", target, from },
      withOptions(options, { timeoutMs }),
    );
  }

  /**
   * Makes all members compute a checksum of their state at the same log index, and resolves with the comparison. Writes continue meanwhile.
   * The client needs the operator role, and the state machine needs a `records` method. A large state takes minutes, so once a leader has
   * answered, the default `timeoutMs` is an hour.
   */
  async verify(options: CallOptions = {}): Promise<Verification> {
    const { clock } = this.#calls.settings;
    const startedAt = clock.now();
    await this.waitForLeader(options);
    const { timeoutMs = VERIFY_TIMEOUT_MS, signal } = options;
    const waitedMs = options.timeoutMs === undefined ? 0 : clock.now() - startedAt;
    const query = encodeMemberRequest({ type: "verify" });
    try {
      return await this.#calls.run(
        { type: "members", query, repetition: query },
        acceptVerification,
        { timeoutMs: Math.max(1, timeoutMs - waitedMs), signal },
      );
    } catch (cause) {
      if (!isRaftError(cause, "RAFT_TIMEOUT")) throw cause;
      const text = `the check has not ended within ${timeoutMs} ms`;
      throw new RaftError(cause.code, text, { outcome: cause.outcome });
    }
  }

  /** Closes all connections. Unfinished calls reject with `RAFT_STOPPED`. Can be called more than once. */
  async close(): Promise<void> {
    await this.#calls.close();
  }

  /** Calls `close`, for `await using`. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /** Requests a membership change. A retry sends `repetition` instead of `request` if an earlier attempt may have taken effect. */
  #changeMembers(
    request: MemberRequest,
    options: CallOptions | undefined,
    repetition: MemberRequest = request,
  ): Promise<MembersChanged> {
    return orReject(() => {
      const query = encodeMemberRequest(request);
      const again = encodeMemberRequest(repetition);
      return this.#calls.run({ type: "members", query, repetition: again }, acceptMembers, options);
    });
  }

  #status(type: "status" | "leader", options: CallOptions | undefined): Promise<RemoteStatus> {
    return orReject(() => this.#calls.run({ type }, (_, value) => statusFrom(value), options));
  }
}

function acceptResult<Result>(
  index: LogIndex,
  value: unknown,
): Applied<Result> | Promise<Applied<Result>> {
  const decoded = decodeResult(value);
  if ("value" in decoded) return { index, result: decoded.value as Result };
  const text = `the command was applied at index ${index}, but its result cannot be sent: ${decoded.problem}`;
  return Promise.reject(new RaftError("RAFT_APPLY_FAILED", text, { outcome: "unknown" }));
}

function acceptMembers(index: LogIndex, value: unknown): MembersChanged {
  return { index, members: membersFrom(value) };
}

function acceptVerification(_: LogIndex, value: unknown): Verification {
  return unpackChecked(verificationRule, "result of a check", value);
}
