/** The commands for locks and semaphores, and their results. */

import type { LogIndex } from "../../core/types.ts";
import { integer, must, oneOf, optional, trueOrFalse } from "../../util/check-options.ts";
import type { Rule } from "../../util/check-options.ts";
import type { Fields } from "../../util/typed-rules.ts";
import { command, resultOf } from "./declarations.ts";
import type { CommandIn } from "./declarations.ts";
import { leaseRequest } from "./leases.ts";
import type { Bare } from "./results.ts";
import { isWellFormed, MAX_KEY_LENGTH } from "./values.ts";

/** Returns the rule for names that are part of a key. `prefix` is the rest of the key. */
export function nameAfter(prefix: string): Rule<string> {
  const maxLength = MAX_KEY_LENGTH - prefix.length;
  return must(
    `a text of 1 to ${maxLength} characters without a lone surrogate`,
    (value) => isWellFormed(value) && value !== "" && value.length <= maxLength,
  );
}

/** Names of locks follow the rules for keys. */
export const nameRule = nameAfter("");

/** Identifies a request for a lock. */
export const requestId = { name: nameRule, ...leaseRequest };

export const lockCommands = {
  /** Requests a lock. A copy of the command returns the current state of the request and changes nothing. */
  acquire: command({
    fields: {
      ...requestId,
      /** The holders in the mode "read" share the lock. The mode "write" is exclusive. */
      mode: oneOf("read", "write"),
      /** For semaphores: the maximum number of holders from now on, with the mode "read". By default, there is no maximum. */
      permits: optional(integer(1)),
      /** Whether to wait if the lock is taken. */
      wait: trueOrFalse,
    },
    result: resultOf<{ readonly status: "requested"; readonly state: RequestState }>(),
    whenDiskIsFull: "accept",
  }),
  /** Releases a lock or stops waiting for it. If the `acquire` has not arrived yet, it will be refused. */
  release: command({ fields: requestId, result: resultOf<Bare<"ok">>(), whenDiskIsFull: "accept" }),
};

export type RequestId = Fields<typeof requestId>;
export type AcquireCommand = CommandIn<typeof lockCommands, "acquire">;
export type LockMode = AcquireCommand["mode"];

/** The result of `acquire`, and the state of a request. */
export type RequestState =
  /** `token` is the fencing token, as in `LockEntry`. */
  | { readonly status: "granted"; readonly token: LogIndex }
  | {
      readonly status:
        /** The request is in the queue. */
        | "waiting"
        /** The request does not exist any more, because it was released or its lease has ended. */
        | "gone"
        /** The lock is taken, and the request does not wait. */
        | "taken"
        /** The lease has ended. */
        | "lost"
        /** The number was used before, or is lower than those of all open requests. The client must use a new one. */
        | "refused"
        /** 10,000 requests wait for the lock, or 10,000 things belong to the lease. */
        | "overloaded";
    };
