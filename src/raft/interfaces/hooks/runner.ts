/** The hook that runs commands on the leader, so that the log gets their effects. */

import type { LogIndex, Term } from "../../../core/types.ts";
import type { AppliedCommand } from "../state-machine.ts";

/** Turns a command into the entries that the log gets in its place. The leader works on one run at a time. */
export interface Runner {
  /** Whether the log has the commands themselves, as long as a member may have the previous release. */
  readonly logsCommands?: boolean | undefined;
  /** Returns whether a payload is the last entry of a run. Later entries build on it, so `apply` must get it. */
  hasRun(payload: Uint8Array): boolean;
  /** Returns whether another run may begin before the earlier ones of this term are applied. */
  hasRoom(term: Term): boolean;
  begin(payload: Uint8Array, place: RunPlace): Run;
}

/** The index and the time of the next entry when a run begins, and the maximum size in bytes of each of its entries. */
export interface RunPlace extends Omit<AppliedCommand, "payload"> {
  readonly maxBytes: number;
}

export interface Run {
  /** Works for a few milliseconds. Returns the entries once the work is done. The caller of the command gets the result of the last one. */
  readonly step: () => readonly Uint8Array[] | undefined;
  /** Returns whether a full disk may take the entries. Call it right after the last step. */
  readonly shrinks: () => boolean;
  /** Gets the index of the last entry once that is in the log, or `undefined` if it never will be. */
  readonly end: (index: LogIndex | undefined) => void;
}
