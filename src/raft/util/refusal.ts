/** The error with which a user's command says no. */

import { isError } from "../errors.ts";
import { format } from "./format.ts";

/**
 * Refuses a command. Throw it in the command, and the call rejects with a copy, which `isRefusal` recognizes.
 *
 * The command then has no effect, whatever it has changed before.
 *
 * ```ts
 * if (owners.has(seat)) throw new Refusal("SEAT_TAKEN", { owner: owners.get(seat) });
 * ```
 */
export class Refusal extends Error {
  override readonly name: string = "Refusal";
  /** Your own code for the reason. It never begins with `RAFT_`. */
  readonly code: string;
  /** Details for the caller. They may contain the same values as a result. */
  readonly fields: Readonly<Record<string, unknown>>;
  /** The store copies the properties of an error, but not its class, and a subclass can have another name. @internal */
  readonly isRefusal = true;

  /** Throws a `TypeError` if `code` is empty or begins with `RAFT_`. */
  constructor(code: string, fields: Readonly<Record<string, unknown>> = {}) {
    if (typeof code !== "string" || /^(?:RAFT_|$)/.test(code))
      throw new TypeError(`a refusal needs a code without RAFT_, not ${format(code)}`);
    super(`the command was refused: ${code}`);
    this.code = code;
    this.fields = fields;
  }
}

/** Returns whether `error` is a `Refusal`, optionally with this code. Also recognizes those of a subclass, of the store, and of another copy of the package. */
export function isRefusal<Code extends string = string>(
  error: unknown,
  code?: Code,
): error is Refusal & { readonly code: Code } {
  if (!isError(error) || Reflect.get(error, "isRefusal") !== true) return false;
  return code === undefined || Reflect.get(error, "code") === code;
}
