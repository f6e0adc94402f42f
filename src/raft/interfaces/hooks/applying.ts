/** The hook that bounds the work of `apply`, and reports what the commands alone do not show. */

import type { LogIndex } from "../../../core/types.ts";

export interface Applying {
  /**
   * Whether `apply` may stop as soon as its results and changes take up `maxBytes` of memory, and return fewer results. The node then passes
   * the remaining commands again.
   */
  readonly stopsEarly?: boolean | undefined;
  /** Called after the log entries in a backup were applied. The next command belongs to another cluster, and does not follow them. */
  onBackupApplied?(): void;
  /**
   * Called on each member after a comparison of the states at this log index, if they have differed in it or in the one before. Clients may
   * have read wrong values up to then.
   */
  onDispute?(index: LogIndex): void;
}
