/**
 * Makes all watches and caches load their keys again when the states of the members have differed, and after the repair. They only follow
 * changes, so they would keep a wrong value until its key changes.
 *
 * It is not enough that the repaired member ends its own polls: its clients have moved to other members by then, and a position does not say
 * where the values came from. So the leader puts a tick into the log, and no member continues a watch from before that tick.
 */

import type { LogIndex } from "../../../core/types.ts";
import type { StoreCommand } from "../../protocol/commands.ts";

const RELOAD = { type: "tick", reloadsWatches: true } as const;

/** The format version that this tick needs. */
const RELOAD_SINCE = 2;

export class Reloads {
  /** The log indexes of the last comparison that asks for a reload, and of the last reload. */
  #disputedAt = -1;
  #reloadedAt = 0;

  /** See `Applying.onDispute`. */
  onDispute(index: LogIndex): void {
    this.#disputedAt = Math.max(this.#disputedAt, index);
  }

  onReload(index: LogIndex): void {
    this.#reloadedAt = index;
  }

  commandDue(formatVersion: number): StoreCommand | undefined {
    const isDue = this.#reloadedAt <= this.#disputedAt && formatVersion >= RELOAD_SINCE;
    return isDue ? RELOAD : undefined;
  }
}
