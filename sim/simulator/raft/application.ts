/** Simulates Raft alone: a trivial state machine, and calls that go directly to the nodes. */

import { durableTables } from "../../../src/tables/durable.ts";
import { memoryTables } from "../../../src/tables/memory.ts";
import type { Application, ApplicationMember } from "../cluster/application.ts";
import { ChecksumChecks } from "./checks.ts";
import { checksumMachine } from "./machine.ts";
import { metadataMachine, usesMetadata } from "./metadata-machine.ts";
import { DirectWorkload, type DirectCall } from "./workload.ts";
import type { ExtendedCluster } from "../../../src/raft/interfaces/hooks/announcer.ts";
import type { ExtendedMachine } from "../../../src/raft/interfaces/hooks/hooks.ts";

/** Time in microseconds for which a new release needs a vote. */
const CANARY_US = 10_000_000;

export const raftApplication: Application<DirectCall> = {
  member({ clock, store, schedule, limits, scheduler }) {
    const hasReleases = schedule.platform?.accident === "bad-release" && schedule.seed % 2 === 0;
    const memberOf = (stateMachine: ApplicationMember["stateMachine"]) =>
      hasReleases ? withRelease(stateMachine, scheduler) : { stateMachine };
    const machine = checksumMachine(
      store === undefined ? memoryTables() : durableTables(store, clock, limits),
    );
    return memberOf(usesMetadata(schedule) ? metadataMachine(machine, clock, limits) : machine);
  },
  isRecoverable: true,
  workload: (world) => new DirectWorkload(world),
  checks: (ghost, schedule) => new ChecksumChecks(ghost, usesMetadata(schedule)),
};

/** Instances that start together have one release. The leader asks for a voter with the newest one, as the store does for a canary. */
function withRelease(
  machine: ExtendedMachine,
  scheduler: { readonly nowUs: number },
): ApplicationMember {
  const announcer = {
    announcement: `${scheduler.nowUs}`,
    isReady: true,
    waitingFor: undefined,
    onAnswer: () => undefined,
  };
  return {
    stateMachine: Object.assign(machine, { raftHooks: { ...machine.raftHooks, announcer } }),
    whileLeading({ members }: ExtendedCluster) {
      const newest = Math.max(
        ...(members?.all ?? []).map((each) => Number(each.announcement ?? 0)),
      );
      // Later, only the zones decide, so that `discovery-settles` holds.
      const isWanted = scheduler.nowUs < newest + CANARY_US;
      members?.advise({
        needed: members.all.filter((each) => isWanted && each.announcement === `${newest}`),
        held: [],
      });
      return undefined;
    },
  };
}
