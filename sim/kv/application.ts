/** Simulates the key-value store with its own client, and with checks that know its semantics. */

import { FORMAT_VERSION } from "../../src/kv/protocol/commands.ts";
import { storeOfBuild } from "../../src/kv/store.ts";
import { durableTables } from "../../src/tables/durable.ts";
import { memoryTables } from "../../src/tables/memory.ts";
import type { Application } from "../cluster/application.ts";
import { allowsLeases } from "../schedule/leases.ts";
import { KvChecks } from "./checks.ts";
import { ledgerOptions } from "./ledger.ts";
import { withDeliveries } from "./claim-checks.ts";
import type { KvOperation } from "./operation.ts";
import { steadyClocksOf } from "./wall-clocks.ts";
import { KvWorkload } from "./workload.ts";

export const kvApplication: Application<KvOperation> = kvApplicationOf(() => FORMAT_VERSION);

/**
 * Like `kvApplication`, with members of several builds. `formatVersionOf` returns the highest format version that the build of a node
 * supports, and is called at each of its starts.
 */
export function kvApplicationOf(
  formatVersionOf: (slot: number) => number,
): Application<KvOperation> {
  return {
    member: ({ slot, clock, store }) => {
      const tables = store === undefined ? memoryTables() : durableTables(store, clock);
      return withDeliveries(
        storeOfBuild(formatVersionOf(slot), { clock, tables, ...ledgerOptions(slot, clock) }),
      );
    },
    workload: (world) => new KvWorkload(world),
    checks: (ghost, schedule) =>
      new KvChecks(ghost, allowsLeases(schedule), steadyClocksOf(schedule)?.wrong?.untilUs),
  };
}
