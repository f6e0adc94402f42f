/**
 * Digests: a short form of a state machine's state, computed by the user's `digest` function. Two states are equal if their
 * digests are.
 */

import type { StateMachine } from "../../../src/raft/interfaces/state-machine.ts";
import { valueText } from "../operation.ts";
import type { Digest } from "../options.ts";

/** Computes the digest of the current state. Throws a `TypeError` if `digest` returns a value of another type. */
export function digestOf(digest: (machine: StateMachine) => Digest, machine: StateMachine): Digest {
  const found: unknown = digest(machine);
  // The state machine may reuse the same buffer for the next digest.
  if (found instanceof Uint8Array) return new Uint8Array(found);
  if (typeof found === "string" || typeof found === "number" || typeof found === "bigint") {
    return found;
  }
  throw new TypeError(`digest must return a string, a number or bytes, not ${valueText(found)}`);
}
