/**
 * An operator who asks single members for backups, above all those that are behind. `safe-recovery`: a backup has all entries that were committed
 * before the request. `faithful-snapshots`: it equals the model at its index.
 */

import { MemberConnection } from "../../../../src/raft/client/member-connection.ts";
import type { LogIndex } from "../../../../src/core/types.ts";
import type { WorkloadWorld } from "../../cluster/application.ts";
import { readBackup } from "../../cluster/recovery.ts";
import { Oscillator, SimClock } from "../../engine/clock.ts";
import type { Actor } from "../../engine/scheduler.ts";
import { SimClientLink } from "../../network/client-link.ts";
import type { NodeView } from "../../safety/ghost.ts";
import { checkBackup } from "../../safety/recovery.ts";
import { Rng } from "../../util/random.ts";
import { ignoreFault } from "./process.ts";

/** Time between two looks at the members. A member is behind if it lacks an entry that was committed at the last look. */
const LOOK_EVERY_MS = 50;
const TIMEOUT_MS = 2000;
const CLIENT = 2000;

/** Asks for backups until the faults end, if the schedule has any. */
export function takeBackups(world: WorkloadWorld<never>): void {
  const { schedule, scheduler, network, nodeAt, ghost, count } = world;
  const { seed, nodes, durationMs, backupEveryMs } = schedule;
  if (backupEveryMs === undefined) return;
  const actor: Actor = { slot: nodes + CLIENT, isAlive: true, gateUs: 0 };
  const rng = new Rng(seed, "backups");
  const clock = new SimClock(scheduler, new Oscillator(scheduler, 0, 0), actor, rng);
  const resolve = (address: string) => network.network.addresses.slotAt(address);
  const link = new SimClientLink({ clients: network, actor, seed, resolve });
  /** When each member was last asked in each situation. */
  const askedAt = new Map<string, number>();
  const look = (committed: LogIndex): void => {
    if (clock.now() >= durationMs) return;
    for (let slot = 0; slot < nodes; slot += 1) {
      const state = nodeAt(slot)?.state;
      const view = state && ghost().view(state.options.id);
      if (state === undefined || view === undefined) continue;
      const isBehind = state.lastApplied < committed;
      const isDeposed =
        state.role === "leader" && state.currentTerm < Math.max(...ghost().leaders.keys());
      const situation = `${slot} ${isBehind} ${isDeposed}`;
      const isRested = clock.now() >= (askedAt.get(situation) ?? -Infinity) + backupEveryMs;
      const isChosen = isBehind || rng.below(nodes * backupEveryMs) < LOOK_EVERY_MS;
      if (!isRested || !isChosen) continue;
      askedAt.set(situation, clock.now());
      if (isBehind && isDeposed) count("backupsOfDeposedLeaders");
      if (isBehind && state.role !== "leader") count("backupsOfLateFollowers");
      void backUp(world, view, { link, clock, timeoutMs: TIMEOUT_MS });
    }
    const { lastIndex } = ghost().golden;
    clock.setTimer(LOOK_EVERY_MS, () => look(lastIndex));
  };
  clock.setTimer(LOOK_EVERY_MS, () => look(0));
}

async function backUp(
  world: WorkloadWorld<never>,
  view: NodeView,
  settings: Parameters<typeof MemberConnection.open>[1],
): Promise<void> {
  const ghost = world.ghost();
  const committed = ghost.golden.lastIndex;
  const backup = await MemberConnection.open(
    world.network.network.addresses.of(view.slot),
    settings,
  )
    .then((connection) => connection.backup())
    .then(readBackup)
    .catch(ignoreFault);
  if (backup === undefined || world.ghost() !== ghost) return;
  checkBackup(ghost, view, committed, backup.captured);
  await world.checks().checkSnapshot(view, backup.captured.index, backup.chunks);
}
