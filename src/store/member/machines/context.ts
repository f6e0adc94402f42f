/** The dependencies that the command runner and the query runner share. */

import type { Clock } from "../../../raft/interfaces/clock.ts";
import type { ClientHost } from "../../../raft/server/server.ts";
import type { StoreBounds } from "../../protocol/bounds.ts";
import type { StoreQuery } from "../state-machine.ts";
import type { Machine } from "../../protocol/define-machine.ts";
import type { Rollout } from "../releases/rollout.ts";
import type { TimeLimit } from "./time-limit.ts";

export interface Runner {
  readonly host: ClientHost<StoreQuery>;
  /** The machines of this member, by name. */
  readonly machines: ReadonlyMap<string, Machine>;
  readonly rollout: Rollout;
  readonly clock: Clock;
  readonly timeLimit: TimeLimit;
  readonly bounds: StoreBounds;
}
