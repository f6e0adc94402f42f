/** Applies the commands for channels. */

import { INVALID } from "../../protocol/results.ts";
import type { Handlers } from "../../state/moment.ts";
import type { broadcastCommands } from "../protocol/broadcasts.ts";

export function broadcastHandlers(): Handlers<keyof typeof broadcastCommands> {
  return {
    broadcast: () => INVALID,
  };
}
