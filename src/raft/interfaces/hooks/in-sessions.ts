/** The hook through which the sessions of clients apply commands and read their results. The node never sees it. */

import type { AppliedCommand } from "../state-machine.ts";

export interface InSessions<Result = unknown> {
  /**
   * Replaces `apply` and `Applying.stopsEarly`. It applies the commands that `next` returns, until none is left or they have used
   * `maxBytes` of memory. It takes them one by one, because taking a command already updates the command's session.
   */
  applyEach?(
    next: () => AppliedCommand | undefined,
    maxBytes?: number,
  ): readonly Result[] | Promise<readonly Result[]>;
  /** Returns whether a result means that the command had no effect and may be resent with the same number. Default: always false. */
  isProvisional?(result: Result): boolean;
  /** Returns the result of one of the commands that share a payload. Without it, a command with a `count` is invalid. */
  resultAt?(result: Result, position: number): Result;
}
