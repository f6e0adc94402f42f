/** The calls of `replicate`. Commands go through a client with a session, and reads go straight to the member. */

import {
  anyFunction,
  callRules,
  checkOptions,
  integer,
  optional,
  trueOrFalse,
  readRules,
  throwIfInvalid,
} from "../../raft/util/check-options.ts";
import { isObject } from "../../raft/util/objects.ts";
import type { Calls } from "../../raft/client/calls.ts";
import { RaftClient } from "../../raft/client/client.ts";
import type { Batcher, CallLimits, WriteConditions } from "../../raft/client/operation.ts";
import type { CallOptions, ReadOptions } from "../../raft/client/options.ts";
import type { LogIndex } from "../../core/types.ts";
import { isRaftError, rejection, type RaftError } from "../../raft/errors.ts";
import { errorLine, MARK, resultFrom } from "../definition/commands.ts";
import type { Machine } from "../definition/machine.ts";
import { withBareState } from "../draft/views.ts";
import { HeldInputs, PART_BYTES, sizeOfValue } from "../../raft/codec/sizes.ts";
import { copyOf } from "../../raft/codec/values.ts";
import { NodeCall } from "../../raft/node/call.ts";
import type { RaftNode } from "../../raft/node/node.ts";
import type { Consistency } from "../../raft/node/reads.ts";
import { decodeResult } from "../../raft/protocol/encoded-result.ts";
import { orReject } from "../../raft/util/promises.ts";
import { randomHex } from "../../raft/util/random.ts";
import { endingWith, Scope } from "../../raft/util/scope.ts";
import type { StateReadOptions } from "./options.ts";
import { ReadMeter } from "./read-meter.ts";
import { Watch, Watches, type Select } from "../definition/watches.ts";

/** Time in milliseconds between two attempts of a read while there is no leader. */
const RETRY_MS = 20;

/** Time in milliseconds for which a large result is kept for its caller. */
const KEEP_MS = 60_000;

/** Returns the error for the calls of a member that `cause` has stopped. */
export function stoppedBy(cause: RaftError): RaftError {
  return rejection("RAFT_STOPPED", `the member has stopped: ${cause.message}`, { cause });
}

/** The calls for any state machine. */
export class MemberCalls {
  readonly node: RaftNode;
  readonly calls: Calls;
  /** Log index of the last command of this process that has its result. */
  acknowledged: LogIndex = 0;
  readonly #client: RaftClient;
  readonly #reads: ReadMeter;
  #askedFor: LogIndex = 0;

  constructor(node: RaftNode, calls: Calls) {
    this.node = node;
    this.calls = calls;
    this.#client = new RaftClient(calls);
    this.#reads = new ReadMeter(node.id, calls.settings.clock);
  }

  readonly propose = async (command: Uint8Array, options?: CallOptions): Promise<unknown> => {
    this.assertRunning();
    const { index, result } = await this.#client.propose(command, options);
    this.acknowledged = Math.max(this.acknowledged, index);
    return result;
  };

  readonly read = (query: unknown, options?: ReadOptions): Promise<unknown> =>
    orReject(() => {
      if (options !== undefined) checkOptions(options, readRules);
      const { node, acknowledged } = this;
      const { settings } = this.calls;
      const { signal, timeoutMs = settings.timeoutMs } = options ?? {};
      const { consistency = settings.consistency } = options ?? {};
      const answer = this.retried({ signal, timeoutMs }, (scope) => {
        if (consistency !== "local" || node.state.lastApplied >= acknowledged)
          return this.ask(query, consistency, scope);
        return this.untilApplied(acknowledged, scope).then(() =>
          this.ask(query, consistency, scope),
        );
      });
      return this.#reads.measure(answer);
    });

  /** Resolves when this member has applied an entry that a caller knows to be committed. */
  untilApplied(index: LogIndex, { signal }: Scope): Promise<unknown> {
    this.#askForCommit(index);
    return this.node.waitForApplied(index, { signal });
  }

  /** Like `RaftNode.read`, but needs no `AbortSignal`, which would cost more than all the rest. */
  ask(query: unknown, consistency: Consistency, scope: Scope): Promise<unknown> {
    const call = new NodeCall(scope, () => true);
    if (!call.isAborted) this.node.submitRead(query, call, 0, consistency);
    return call.promise.then(({ value }) => value);
  }

  /** Sends a barrier, whose answer brings the commit index sooner than the leader's announcement (`NEWS_DELAY_MS`). No call waits for it. */
  #askForCommit(index: LogIndex): void {
    if (index <= Math.max(this.#askedFor, this.node.state.commitIndex)) return;
    this.#askedFor = index;
    this.node.submitBarrier({ completed: () => undefined, failed: () => undefined }, 0);
  }

  readonly ready = async (options: CallOptions = {}): Promise<void> => {
    checkOptions(options, callRules);
    await this.retried(options, ({ signal }) => this.node.ready({ signal }));
  };

  assertRunning(): void {
    if (this.node.failure !== undefined) throw stoppedBy(this.node.failure);
  }

  /** Repeats a call of the member while it has no leader or no cluster. */
  async retried<Value>(
    { signal, timeoutMs }: CallOptions,
    call: (scope: Scope) => Promise<Value>,
  ): Promise<Value> {
    const { node } = this;
    const scope = new Scope(this.calls.settings.clock, signal);
    if (timeoutMs !== undefined) scope.endAfter(timeoutMs);
    try {
      for (;;)
        try {
          return await call(scope);
        } catch (error) {
          if (isRaftError(error, "RAFT_NOT_LEADER") || isRaftError(error, "RAFT_UNAVAILABLE"))
            await scope.sleep(RETRY_MS);
          else if (!scope.hasEnded || signal?.aborted === true) throw error;
          else break;
        }
    } finally {
      scope.dispose();
    }
    const { waitingFor = "it may not have caught up with a leader" } = node.status();
    throw rejection("RAFT_TIMEOUT", `${node.id} has waited for ${timeoutMs} ms: ${waitingFor}`);
  }
}

/** The calls for a definition. `Replicated` describes them. */
export class DefinitionCalls {
  readonly #member: MemberCalls;
  readonly #machine: Machine;
  readonly #batched: WriteConditions;
  /** The results for which their batch had no room, by their keys. The log of this member has them, too. */
  readonly #kept = new Map<string, { readonly line: string; readonly at: number }>();
  #wasReady = false;
  readonly #inputs = new HeldInputs();
  readonly #watches: Watches;

  constructor(member: MemberCalls, machine: Machine) {
    this.#member = member;
    this.#machine = machine;
    this.#watches = new Watches(machine, member.calls.settings.clock, (query, signal) =>
      this.#poll(query, { signal }),
    );
    const own = randomHex(member.calls.settings.random);
    this.#batched = { batcher: batcherOf(own) };
    machine.keep = (sender, key, line) => {
      for (const [old, { at }] of this.#kept) if (this.#now > at + KEEP_MS) this.#kept.delete(old);
      if (sender === own) this.#kept.set(key, { line, at: this.#now });
    };
  }

  readonly propose = (name: string, input?: unknown, options?: CallOptions): Promise<unknown> =>
    orReject(() => {
      this.#member.assertRunning();
      if (this.#knowsVersion) {
        const command = this.#machine.parse(name, input);
        return this.#inputs.during(command.length, () => this.#send(command, options));
      }
      if (options !== undefined) checkOptions(options, callRules);
      const { bytes, parts } = sizeOfValue("input", input);
      const release = this.#inputs.hold(bytes + PART_BYTES * parts);
      const copy = captured(input);
      const call = (rest: CallOptions) => (release(), this.propose(name, copy, rest));
      return this.#whenReady(options, call).finally(release);
    });

  readonly read = (select: unknown, options?: StateReadOptions): Promise<unknown> => {
    const { read } = this.#member;
    if (isObject(options) && "unsafeBareState" in options)
      return orReject(() => {
        const { unsafeBareState, ...rest } = options as StateReadOptions;
        throwIfInvalid(optional(trueOrFalse)("unsafeBareState", unsafeBareState));
        return this.read(unsafeBareState === true ? withBareState(select) : select, rest);
      });
    if (this.#knowsVersion || options?.consistency === "local") return read(select, options);
    return this.#whenReady(options, (rest) => read(select, rest));
  };

  readonly ready = async (options?: CallOptions): Promise<void> => {
    await this.#member.ready(options);
    this.#wasReady = true;
  };

  readonly version = async (options?: CallOptions): Promise<number> =>
    (await this.read(() => this.#machine.version, options)) as number;

  readonly waitForVersion = async (version: number, options: CallOptions = {}): Promise<void> => {
    const machine = this.#machine;
    throwIfInvalid(integer(1, machine.newest)("version", version));
    checkOptions(options, callRules);
    await this.#poll(() => machine.header.version >= version || machine.nextChange(), options);
  };

  readonly watch = (
    select: Select = (state) => state,
    options: Pick<CallOptions, "signal"> = {},
  ): AsyncIterableIterator<unknown> => {
    throwIfInvalid(anyFunction("select", select));
    checkOptions(options, { signal: callRules.signal });
    const scope = new Scope(this.#member.calls.settings.clock);
    return endingWith(this.#values(select, scope, options.signal), scope);
  };

  #send(command: string, options: CallOptions | undefined): Promise<unknown> {
    return this.#member.calls.propose(command, this.#accept, options, callRules, this.#batched);
  }

  get #now(): number {
    return this.#member.calls.settings.clock.now();
  }

  /** Whether the active version is known. A member that is starting may not have applied the last switch yet. */
  get #knowsVersion(): boolean {
    const { versions, header, newest } = this.#machine;
    return this.#wasReady || versions.size === 1 || header.version === newest;
  }

  async #whenReady(options: CallOptions | undefined, call: (rest: CallOptions) => unknown) {
    const { signal, timeoutMs = this.#member.calls.settings.timeoutMs } = options ?? {};
    const deadline = this.#now + timeoutMs;
    await this.ready({ signal, timeoutMs });
    return call({ ...options, ...this.#restOf({ signal, deadline }) });
  }

  /** Returns the signal of a call, and the time that it has left. */
  #restOf({ signal, deadline }: CallLimits): CallOptions {
    return { signal, timeoutMs: Math.max(1, Math.ceil(deadline - this.#now)) };
  }

  readonly #accept = (index: LogIndex, result: unknown, call: CallLimits): unknown => {
    this.#member.acknowledged = Math.max(this.#member.acknowledged, index);
    return this.#resultOf(Array.isArray(result) ? (result[0] as string) : textOf(result), call);
  };

  /** Never throws, because the client would take that for an invalid answer. */
  #resultOf(line: string, call: CallLimits): unknown {
    if (line.startsWith(MARK.kept))
      return this.#keptLine(line, this.#restOf(call)).then((own) => this.#resultOf(own, call));
    try {
      return resultFrom(line);
    } catch (refusal) {
      return Promise.reject(refusal);
    }
  }

  /** Uses no read, because too many other reads would then cost the caller its result. */
  async #keptLine(key: string, options: CallOptions): Promise<string> {
    const member = this.#member;
    await member
      .retried(options, (scope) => member.untilApplied(member.acknowledged, scope))
      .catch(() => undefined);
    const { line } = this.#kept.get(key) ?? {};
    this.#kept.delete(key);
    const text = "the command has run, but this member has not got its large result";
    return line ?? errorLine("RAFT_APPLY_FAILED", "unknown", text);
  }

  /** Runs a query that can wait for a change. By default, it has no time limit. */
  #poll(query: Select, options: CallOptions): Promise<unknown> {
    return this.#member.retried(options, (scope) => this.#member.ask(query, "local", scope));
  }

  async *#values(select: Select, scope: Scope, given?: AbortSignal): AsyncGenerator<unknown, void> {
    const [machine, { node, calls }] = [this.#machine, this.#member];
    const { signal } = scope.endWith(given).endWith(calls.closing);
    const watch = new Watch(machine, select);
    try {
      await this.read(watch.look, { signal });
      for (;;) {
        yield watch.take();
        await this.#watches.nextOf(watch, scope);
      }
    } catch (error) {
      if (!scope.hasEnded || node.failure !== undefined) throw node.failure ?? error;
    } finally {
      this.#watches.forget(watch);
      scope.dispose();
    }
  }
}

/** Joins commands to the payload that `MARK.batch` describes. Each result is wrapped in an array, by which `#accept` tells it from an unbatched one. */
function batcherOf(sender: string): Batcher<string> {
  let last: { result?: unknown; lines: string[] } = { lines: [] };
  return {
    join: (commands) =>
      Buffer.from([MARK.batch + sender, ...commands.map((each) => each ?? MARK.parsed)].join("")),
    resultAt(result, position) {
      if (last.result !== result) last = { result, lines: textOf(result).split("\n") };
      return [last.lines[position]];
    },
  };
}

/** Copies an input that has to wait, because the caller may change it. An input that cannot be copied is returned as it is: its schema may accept it. */
function captured(input: unknown): unknown {
  try {
    return copyOf("input", input);
  } catch {
    return input;
  }
}

function textOf(result: unknown): string {
  const decoded = decodeResult(result);
  if ("value" in decoded) return decoded.value as string;
  const text = `the command was applied, but its result cannot be sent: ${decoded.problem}`;
  return errorLine("RAFT_APPLY_FAILED", "unknown", text);
}
