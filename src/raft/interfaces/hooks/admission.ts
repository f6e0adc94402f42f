/** The hook that converts and counts commands before they enter the log. */

/** A `payload` is what `apply` would receive. */
export interface Admission {
  /**
   * Converts a command of `RaftNode.propose` or `whileLeading` to its payload. By default the payload is the command itself. If it throws,
   * the command is rejected with `RAFT_INVALID_COMMAND`.
   */
  encodeCommand?(command: Uint8Array, isOfLeaderTask?: boolean): Uint8Array;
  /** Returns the payload that enters the log in place of a caller's. If it throws, the command is rejected as by `checkCommand`. */
  readonly prepareCommand?: ((payload: Uint8Array) => Uint8Array) | undefined;
  /** Returns how many writes a command contains. Default 1. Only metrics use it. It must not throw, whatever the bytes are. */
  readonly writesIn?: (payload: Uint8Array) => number;
}
