/** The position and the time of a command, and the functions that execute commands. */

import type { LogIndex } from "../../raft/core/types.ts";
import type { CommandType, KvCommand, ResultOf } from "../protocol/commands.ts";

/** When a command is applied. It is the same on every member. */
export interface Moment {
  readonly index: LogIndex;
  /** Cluster time in milliseconds. */
  readonly time: number;
}

/** A function for each type of command. It returns a promise only if it must search the tables. */
export type Handlers<Types extends CommandType = CommandType> = {
  readonly [Type in Types]: (
    command: KvCommand<Type>,
    moment: Moment,
  ) => ResultOf<Type> | Promise<ResultOf<Type>>;
};

/**
 * Returns the first cluster time at which `durationMs` have passed for certain. It is one more than the sum, because cluster time is
 * rounded down.
 */
export function timeAfter({ time }: Moment, durationMs: number): number {
  return time + durationMs + 1;
}
