/** The records of locks and of the requests for them. */

import type { LogIndex } from "../../core/types.ts";
import type { LockMode } from "../protocol/locks.ts";
import type { LockEntry } from "../protocol/locks-queries.ts";
import type { LinkedList, Links } from "./linked-records.ts";

/** A lock that is held. A free lock has no record. */
export interface Lock extends LinkedList {
  /** The mode of the holders. */
  mode: LockMode;
  /** Number of holders. */
  holders: number;
  /** The token of the holders. */
  token: LogIndex;
  /** Maximum number of holders in the mode "read". */
  permits: number | undefined;
  /** Number of waiting requests. They are the list. */
  waiters: number;
}

/** A request that holds a lock or waits for it. */
export interface LockRequest extends Omit<LockEntry, "host" | "process">, Readonly<Links> {}
