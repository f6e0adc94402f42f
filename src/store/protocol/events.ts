/** The events that the store adds to those of Raft, and their channels. */

import { channel } from "node:diagnostics_channel";
import type { EventChannel } from "../../raft/util/diagnostics-channels.ts";

export { callsChannel, type CallCount } from "../../raft/util/diagnostics-channels.ts";

declare module "../../raft/util/diagnostics-channels.ts" {
  interface MonitoringEvents {
    /**
     * An event of a two-phase commit. `"committed"` and `"aborted"`: recovery has finished a change in a participant. `"failed"`: a call made by
     * recovery or by `run` has failed. In each round, recovery also reports the changes that it must leave prepared. `"unknown-participant"`: this
     * process lacks the participant. `"foreign"`: this cluster never had the change's record, or lost it in a rollback.
     */
    readonly "quorate:two-phase": {
      readonly type: "committed" | "aborted" | "failed" | "unknown-participant" | "foreign";
      /** The name that was passed to `twoPhase`. */
      readonly name: string;
      readonly participant?: string | undefined;
      /** The id of the transaction. */
      readonly id?: string | undefined;
      readonly message: string;
      readonly error?: unknown;
    };
  }
}

export const twoPhaseChannel: EventChannel<"quorate:two-phase"> = channel("quorate:two-phase");
