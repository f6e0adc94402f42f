/** Applies the commands for locks and semaphores. */

import type { lockCommands } from "../protocol.ts";
import { OK } from "../../protocol/results.ts";
import type { Handlers } from "../../state/moment.ts";
import type { CommandState } from "../../state/command-state.ts";

export function lockHandlers(state: CommandState): Handlers<keyof typeof lockCommands> {
  return {
    acquire: (command, moment) => ({
      status: "requested",
      state: state.locks.acquire(command, moment),
    }),
    release: (command, moment) => {
      state.locks.release(command, moment);
      return OK;
    },
    "raise-tokens": ({ above }) => {
      state.locks.raiseTokens(above);
      return OK;
    },
  };
}
