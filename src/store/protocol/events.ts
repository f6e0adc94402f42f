/** The events that the store adds to those of Raft, and their channels. */

import { channel } from "node:diagnostics_channel";
import type { EventChannel } from "../../raft/util/diagnostics-channels.ts";

/** The running totals of a command or a query of a module. `ms` is the time for which its code has run. */
export interface CallCount extends Record<"calls" | "errors" | "conflicts" | "ms", number> {
  readonly kind: "command" | "query";
  readonly module: string;
  readonly name: string;
}

declare module "../../raft/util/diagnostics-channels.ts" {
  interface MonitoringEvents {
    /** Published when a member of the store begins a turn of commands or queries. It keeps updating the same `counts`. */
    readonly "quorate:calls": {
      readonly member: string;
      readonly counts: readonly Readonly<CallCount>[];
    };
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

export const callsChannel: EventChannel<"quorate:calls"> = channel("quorate:calls");
export const twoPhaseChannel: EventChannel<"quorate:two-phase"> = channel("quorate:two-phase");
