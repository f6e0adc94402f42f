/** The internal parts of a `Client`, on which the methods of the features work. */

import type { Calls } from "../../raft/client/calls.ts";
import type { plainPuts, StoreCalls } from "./calls.ts";
import type { Channels } from "../watch/client/channels.ts";
import type { CronJobs } from "../jobs/client/cron.ts";
import type { JobIds } from "../jobs/protocol/job-arguments.ts";
import type { ClientLeases } from "../leases/client/leases.ts";
import type { LockRequests } from "../locks/client/locks.ts";
import type { Shortcuts } from "../modules/client/modules.ts";
import type { Turns } from "../keys/client/transaction-turns.ts";

/** The key of the parts in a client. */
export const PARTS: unique symbol = Symbol("parts");

export interface Parts {
  readonly calls: Calls;
  readonly store: StoreCalls;
  readonly putPlain: ReturnType<typeof plainPuts>;
  readonly ids: JobIds;
  readonly leases: ClientLeases;
  readonly locks: LockRequests;
  readonly turns: Turns;
  readonly cronJobs: CronJobs;
  readonly channels: Channels;
  /** Set if reads can use a member in this process. */
  own: Shortcuts | undefined;
}
