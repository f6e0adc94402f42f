/**
 * Assertions for conditions that always hold if the program, its disk and its peers work correctly. A
 * failed assertion stops the node.
 */

/**
 * An invariant of the algorithm does not hold, because of a bug, lost data on a disk, or a peer that violates the
 * protocol. The message names the invariant. The core must not be used any further.
 */
export class InvariantViolation extends Error {
  override readonly name = "InvariantViolation";
  /** Set if the likely cause is not a bug, but a server that was started from an old copy of its disk. */
  readonly oldCopy: OldCopy | undefined;

  /** Creates the error. `rule` becomes its message. */
  constructor(rule: string, oldCopy?: OldCopy) {
    super(rule);
    this.oldCopy = oldCopy;
  }
}

/**
 * Says which server may have lost entries or votes. It is `"any server"` if two logs contradict each other, because either could be wrong.
 */
export type OldCopy = "this server" | "any server";

export function assert(condition: boolean, rule: string, oldCopy?: OldCopy): asserts condition {
  if (!condition) throw new InvariantViolation(rule, oldCopy);
}

/** The `default` case of a `switch`. It does not compile if the `switch` has not handled each case. */
export function unreachable(value: never): never {
  throw new InvariantViolation(`unreachable: ${String(value)}`);
}
