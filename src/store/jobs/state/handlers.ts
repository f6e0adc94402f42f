/** Applies the commands for schedules. `Jobs.handlers` has those for queues and jobs. */

import type { Handlers } from "../../state/moment.ts";
import type { CommandState } from "../../state/command-state.ts";
import type { scheduleCommands } from "../protocol/schedules.ts";

export function scheduleHandlers(state: CommandState): Handlers<keyof typeof scheduleCommands> {
  return {
    "set-schedule": (command, moment) => state.schedules.set(command, moment),
    "delete-schedule": ({ name }) => state.schedules.delete(name),
    clock: async (command, moment) => {
      state.listener.onClock(command.time);
      await state.expiry.wakeJobs(moment, command.time);
      return state.schedules.execute(command, moment);
    },
  };
}
