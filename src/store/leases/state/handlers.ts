/** Applies the commands for leases. */

import { LOST, OK } from "../../protocol/results.ts";
import type { Handlers } from "../../state/moment.ts";
import type { CommandState } from "../../state/command-state.ts";
import type { leaseCommands } from "../protocol.ts";

export function leaseHandlers(state: CommandState): Handlers<keyof typeof leaseCommands> {
  return {
    "grant-lease": (command, moment) => {
      state.leases.grant(command, moment, state.sender);
      return OK;
    },
    "renew-lease": ({ lease, lowestRequest }, moment) =>
      state.leases.renew(lease, lowestRequest, moment) ? OK : LOST,
    "end-lease": ({ lease }, moment) => state.expiry.endLease(lease, moment),
    "revoke-lease": ({ lease }, moment) => state.expiry.endLease(lease, moment),
    tick: ({ reloadsWatches }, { index }) => {
      if (reloadsWatches) state.listener.onReload(index);
      return state.expiry.refresh();
    },
  };
}
