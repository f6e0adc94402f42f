/** Simulates the key-value store with its own client, and with checks that know its semantics. */

import type { Clock } from "../../../src/raft/interfaces/clock.ts";
import type { ConnectionHandler } from "../../../src/raft/interfaces/transport.ts";
import { FORMAT_VERSION } from "../../../src/store/protocol/commands.ts";
import { storeOfBuild } from "../../../src/store/member/kv-store.ts";
import { OwnRelease } from "../../../src/store/releases/member/own-release.ts";
import { durableTables } from "../../../src/tables/durable.ts";
import { memoryTables } from "../../../src/tables/memory.ts";
import type { Application } from "../cluster/application.ts";
import { isDeployed } from "../schedule/deployment.ts";
import { StoreChecks } from "./checks/checks.ts";
import { ledgerOptions } from "./features/ledger/module.ts";
import { recordEntries } from "./features/tables/table-checks.ts";
import { moduleFor } from "./features/tables/module.ts";
import { withDeliveries } from "./features/jobs/claim-checks.ts";
import type { KeyOperation } from "./clients/operation.ts";
import { steadyClocksOf } from "./checks/wall-clocks.ts";
import { probeTables } from "./checks/table-probes.ts";
import { Rng } from "../util/random.ts";
import { checkWakeUps } from "./checks/wake-ups.ts";
import { StoreWorkload } from "./clients/workload.ts";
import { FEATURES } from "./features/features.ts";
import { notaryFor } from "./features/unique-index-rollout.ts";
import { RefusedRetries } from "./refused-retries.ts";
import type { ExtendedMachine } from "../../../src/raft/interfaces/hooks/hooks.ts";

export const kvApplication: Application<KeyOperation> = {
  member: (place) => {
    const { schedule, limits, scheduler, slot, clock, store, report, excuses } = place;
    // An upgraded cluster refuses to add a node with the old build.
    const isInitial = scheduler.nowUs === 0 && slot < (schedule.initialMembers ?? schedule.nodes);
    const isUpgraded = schedule.upgrades === true && !isInitial;
    const tables = store === undefined ? memoryTables() : durableTables(store, clock, limits);
    // Probes also fill the cache, so half of the seeds have none.
    if (store && report && schedule.seed % 2 === 0)
      probeTables(tables, new Rng(schedule.seed, `probes ${slot} ${scheduler.nowUs}`), report);
    const { modules = [], runCommands } = ledgerOptions(
      slot,
      clock,
      isDeployed(schedule, scheduler.nowUs),
      // A leader with another release hands over, which would spoil the time of a drill.
      schedule.drills === undefined,
    );
    const others = new Set(FEATURES.flatMap((feature) => feature.modules ?? []));
    const { nowUs } = scheduler;
    for (const each of [moduleFor(schedule, clock, scheduler), notaryFor(schedule, nowUs)])
      if (each !== undefined) others.add(each);
    const takeEntries = recordEntries(tables);
    const options = { clock, tables, modules: [...modules, ...others], runCommands };
    const member = storeOfBuild(FORMAT_VERSION + Number(isUpgraded), options, limits);
    // A batch that meets a damaged record ends without a result, and the repair discards its writes.
    const restore = member.stateMachine.restore.bind(member.stateMachine);
    member.stateMachine.restore = (...given) => (takeEntries(), restore(...given));
    if (report && excuses) checkWakeUps(member.stateMachine, clock, excuses, report);
    const retries = new RefusedRetries(place, member.stateMachine);
    const recorded = withDeliveries({
      ...member,
      onClient(host, connection) {
        const server = member.onClient(host, connection);
        retries.onClient(host, connection, server);
        return reportingErrors(server, clock);
      },
    });
    const { announcer } = (member.stateMachine as ExtendedMachine).raftHooks ?? {};
    return {
      ...recorded,
      release: announcer instanceof OwnRelease ? announcer.release?.id : undefined,
      observe: (index) => [recorded.observe?.(index), takeEntries()],
    };
  },
  workload: (world) => new StoreWorkload(world),
  checks: (ghost, schedule) =>
    new StoreChecks(ghost, steadyClocksOf(schedule)?.wrong?.untilUs, schedule),
};

/** No client sends an invalid frame. So an exception must not just close its connection, but becomes an uncaught one (`no-uncaught-error`). */
function reportingErrors(handler: ConnectionHandler, clock: Clock): ConnectionHandler {
  const onFrame = handler.onFrame.bind(handler);
  handler.onFrame = (frame) => {
    try {
      onFrame(frame);
    } catch (error) {
      clock.soon(() => {
        throw error;
      });
    }
  };
  return handler;
}
