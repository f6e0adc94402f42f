/** Sends the commands and queries of a client to the store. */

import { Calls } from "../../client/calls.ts";
import type { CallOptions, ConnectOptions, ReadCallOptions } from "../../client/options.ts";
import type { LogIndex } from "../../core/types.ts";
import { rejection } from "../../errors.ts";
import type { RaftError } from "../../errors.ts";
import type { Answered } from "../../interfaces/results.ts";
import type { Rules } from "../../util/check-options.ts";
import { orReject } from "../../util/promises.ts";
import { encodeCommand, STORE_NAME } from "../protocol/commands.ts";
import type { KvCommand, KvResult, ResultOf } from "../protocol/commands.ts";
import { detached } from "../protocol/plain.ts";
import { machineQueryFrom } from "../protocol/queries.ts";
import type { AnswerTo, MachineQuery } from "../protocol/queries.ts";
import { pause } from "./call-limit.ts";

/** Maximum time in milliseconds for which a command is repeated because the members do not know it. */
const MAX_REPEATING_MS = 2000;
const REPEAT_AFTER_MS = 50;

/** Returns calls that refuse the members of other state machines. Takes the arguments of `Calls`. */
export function storeCalls(options: ConnectOptions, moreRules: Rules = {}): Calls {
  return new Calls(options, moreRules, STORE_NAME);
}

/**
 * Sends a command and converts its result. Rejects with `RAFT_FORMAT_VERSION` if the members do not know the command, even after a while:
 * a new cluster raises its format version shortly after it has elected its first leader.
 */
export function proposeCommand<Command extends KvCommand, Value>(
  calls: Calls,
  command: Command,
  options: CallOptions | undefined,
  valueOf: (result: ResultOf<Command["type"]>, index: LogIndex) => Value | Promise<Value>,
  rules?: Rules,
): Promise<Value> {
  return orReject(() => {
    const { clock } = calls.settings;
    const bytes = encodeCommand(command);
    const conditions = {
      // In another timeline, the same id can belong to the lease of another client.
      timeline: refersToLease(command) ? calls.timeline : "",
      // The lease could otherwise end because the client has many other calls.
      isUrgent: command.type === "renew-lease",
    };
    let deadline: number | undefined;
    const accept = (index: LogIndex, value: unknown): Value | Promise<Value> => {
      const result = detached(value as KvResult);
      if (result.status !== "invalid-command")
        return valueOf(result as ResultOf<Command["type"]>, index);
      deadline ??= clock.now() + Math.min(MAX_REPEATING_MS, options?.timeoutMs ?? Infinity);
      if (clock.now() >= deadline) return Promise.reject(refusalError(result.status));
      return pause(clock, REPEAT_AFTER_MS, options?.signal).then(propose);
    };
    const propose = (): Promise<Value> => calls.propose(bytes, accept, options, rules, conditions);
    return propose();
  });
}

/** Sends a query. Resolves with its answer, and the log index of the state. */
export async function ask<Query extends MachineQuery>(
  calls: Calls,
  query: Query,
  options?: ReadCallOptions,
): Promise<Answered<AnswerTo<Query>>> {
  return calls.read(machineQueryFrom(query), answered<AnswerTo<Query>>, options);
}

/** Like `ask`, for a query whose answer can wait for a change; see `Calls.poll`. */
export async function poll<Query extends MachineQuery>(
  calls: Calls,
  query: Query,
  options: ReadCallOptions,
  timeline?: string,
): Promise<Answered<AnswerTo<Query>>> {
  return calls.poll(machineQueryFrom(query), answered<AnswerTo<Query>>, options, timeline);
}

function answered<Answer>(index: LogIndex, value: unknown): Answered<Answer> {
  return { index, answer: detached(value as Answer) };
}

function refersToLease(command: KvCommand): boolean {
  if (command.type === "transaction") return [...command.then, ...command.else].some(refersToLease);
  return "lease" in command && command.lease !== undefined;
}

/** The statuses of results that a client reports as errors. */
export type Refusal = "invalid-command" | "lost" | "overloaded" | "full";

/** Returns the error for the result of a command that the client has checked. */
export function refusalError(status: Refusal): RaftError {
  switch (status) {
    case "invalid-command": {
      const text = "some members run an older version, which does not support this command";
      return rejection("RAFT_FORMAT_VERSION", `${text}: update all members, then try again`);
    }
    case "lost":
      return rejection("RAFT_LOST", "the lease has ended");
    case "overloaded": {
      const text = "too many keys, locks and waiting requests belong to this lease";
      return rejection("RAFT_OVERLOADED", `${text}: the maximum is 10,000`);
    }
    case "full": {
      const text = "too many jobs of this queue are waiting or delayed";
      return rejection("RAFT_OVERLOADED", `${text}: the maximum is 100,000`);
    }
  }
}

/** Returns whether a client reports a result with this status as an error. */
export function isRefusal(status: string): status is Refusal {
  const isFull = status === "overloaded" || status === "full";
  return isFull || status === "invalid-command" || status === "lost";
}
