/** The dependencies that the command runner and the query runner share. */

import type { Clock } from "../../../raft/interfaces/clock.ts";
import type { ClientHost } from "../../../raft/server/server.ts";
import type { StoreBounds } from "../../protocol/bounds.ts";
import type { OwnOutcome } from "../../protocol/shared-memory.ts";
import type { Wait } from "../../../raft/interfaces/waiting.ts";
import type { StoreQuery } from "../../member/state-machine.ts";
import type { Module } from "../protocol/define-module.ts";
import type { Rollout } from "../../releases/member/rollout.ts";
import type { TimeLimit } from "./time-limit.ts";

/** Runs the query `name` in a test. Each call of `ask` runs it with the given code, on the same state. */
export type CheckQuery = (
  module: Module,
  name: string,
  ask: (code: Module) => Promise<OwnOutcome | Wait>,
) => Promise<OwnOutcome | Wait>;

export interface Runner {
  readonly host: ClientHost<StoreQuery>;
  /** The modules of this member, by name. */
  readonly modules: ReadonlyMap<string, Module>;
  readonly rollout: Rollout;
  readonly clock: Clock;
  readonly timeLimit: TimeLimit;
  readonly bounds: StoreBounds;
  readonly checkQuery?: CheckQuery | undefined;
}
