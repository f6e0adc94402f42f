/** The position and the time of a command, and the functions that execute commands. */

import type { LogIndex } from "../../core/types.ts";
import type { CommandType, Obstacle, StoreCommand, ResultOf } from "../protocol/commands.ts";

/** The log index and the time of a command. Both are the same on every member. */
export interface Moment {
  readonly index: LogIndex;
  /** Cluster time in milliseconds. */
  readonly time: number;
}

/** A function for each type of command. It returns a promise only if it must search the tables. */
export type Handlers<Types extends CommandType = CommandType> = {
  readonly [Type in Types]: (
    command: StoreCommand<Type>,
    moment: Moment,
  ) => ResultOf<Type> | Obstacle | Promise<ResultOf<Type> | Obstacle>;
};

/**
 * Returns the first cluster time at which `durationMs` has certainly passed. The result is `time + durationMs + 1`, because cluster time is
 * rounded down.
 */
export function timeAfter({ time }: Moment, durationMs: number): number {
  return time + durationMs + 1;
}
