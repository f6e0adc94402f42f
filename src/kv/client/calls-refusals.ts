/** Results that a client reports as errors, because the members have refused a valid command. */

import { rejection } from "../../errors.ts";
import type { RaftError } from "../../errors.ts";

/** The statuses of results that a client reports as errors. */
export type Refusal = "invalid-command" | "lost" | "overloaded" | "full";

/** Returns the error for the result of a command that the client has checked. */
export function refusalError(status: Refusal): RaftError {
  switch (status) {
    case "invalid-command": {
      const text = "some members run an older version, which does not support this command";
      return rejection("RAFT_FORMAT_VERSION", `${text}: update all members, then try again`);
    }
    case "lost":
      return rejection("RAFT_LOST", "the lease has ended");
    case "overloaded": {
      const text = "too many keys, locks and waiting requests belong to this lease";
      return rejection("RAFT_OVERLOADED", `${text}: the maximum is 10,000`);
    }
    case "full": {
      const text = "too many jobs of this queue are waiting or delayed";
      return rejection("RAFT_OVERLOADED", `${text}: the maximum is 100,000`);
    }
  }
}

/** Returns whether a client reports a result with this status as an error. */
export function isRefusal(status: string): status is Refusal {
  const isFull = status === "overloaded" || status === "full";
  return isFull || status === "invalid-command" || status === "lost";
}
