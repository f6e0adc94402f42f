/** The state of the store as the handlers of the features see it. `StoreState` implements it. */

import type { LogIndex } from "../../core/types.ts";
import type { KeyItem, Obstacle, StoreCommand, Sender } from "../protocol/commands.ts";
import type { RequestId } from "../locks/protocol.ts";
import type { Jobs, Execute, JobListener } from "../jobs/state/jobs.ts";
import type { Schedules } from "../jobs/state/schedules.ts";
import type { Keys } from "../keys/state/keys.ts";
import type { Leases } from "../leases/state/leases.ts";
import type { Locks } from "../locks/state/locks.ts";
import type { Releases } from "../releases/state/releases.ts";
import type { UndoableTables } from "./undoable-tables.ts";
import type { Expiry } from "../keys/state/expiry.ts";

/** Callbacks with which a member follows the state. They must not change it. */
export interface StateListener extends JobListener {
  /** Lets the event loop handle other events during a long command. */
  readonly pause: () => Promise<void>;
  readonly beforeKeyChange: (key: string) => void;
  readonly onKeyChanges: (changes: ReturnType<Keys["takeChanges"]>) => void;
  /** Called when all watches and caches must load their keys again, at this log index. */
  readonly onReload: (index: LogIndex) => void;
  /** Called when something has expired. */
  readonly onExpired: () => void;
  /** Gets each request for a lock whose state has changed. */
  readonly onLockRequest: (id: RequestId) => void;
  readonly onDecision: (command: StoreCommand<"steer-release">) => void;
  readonly onSchedule: ConstructorParameters<typeof Schedules>[2];
  /** Gets the wall time of each command that moves schedules on. */
  readonly onClock: (time: number) => void;
}

export interface CommandState {
  readonly tables: UndoableTables;
  readonly releases: Releases;
  readonly leases: Leases;
  readonly locks: Locks;
  readonly keys: Keys;
  readonly jobs: Jobs;
  readonly schedules: Schedules;
  readonly expiry: Expiry;
  readonly listener: StateListener;
  /** The client that has sent the current command, if the command is about a lease. */
  readonly sender: Sender | undefined;
  /** Number of the calls and ends of jobs that this member has applied in shared entries. No result depends on it. */
  appliedParts: number;
  readonly execute: Execute;
  /** Returns `FOREIGN` if the items name another application's lease, `EXCESSIVE` if they touch too much data, otherwise `undefined`. */
  obstacleTo(items: readonly KeyItem[], sender: Sender | undefined): Obstacle | undefined;
  /** Passes the changed keys to the listener. Must be called after each command, or the old values of a large key would fill the memory. */
  reportChanges(): void;
}
