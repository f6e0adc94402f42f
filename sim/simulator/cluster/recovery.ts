/**
 * An operator who creates a new cluster from the disks that are left, or from a backup, with the code that ships (`src/raft/node/survivors.ts`).
 * All nodes are down meanwhile, and the disks take no time, so that no other fault interferes. The other nodes then start with empty disks.
 *
 * If the checks of the application cannot follow it into a new cluster, the operator only asks for the verdicts or takes the backup, and
 * the old cluster goes on.
 */

import type { Entry } from "../../../src/core/types.ts";
import { isRaftError } from "../../../src/raft/errors.ts";
import { UNNAMED, type CapturedState } from "../../../src/raft/interfaces/state-machine.ts";
import type { Storage } from "../../../src/raft/interfaces/storage.ts";
import { idOf } from "../../../src/raft/cluster/peer-addresses.ts";
import { bootstrapFrom } from "../../../src/raft/cluster/first-snapshot.ts";
import { restoreBackup } from "../../../src/raft/node/backup-log.ts";
import { backupOfStorage, mostRecent, type Survivor } from "../../../src/raft/node/survivors.ts";
import { causesOf } from "../engine/recorder.ts";
import type { Actor } from "../engine/scheduler.ts";
import type { NodeView } from "../safety/ghost.ts";
import { checkBackup, checkChoices, checkFirstMember, entriesOf } from "../safety/recovery.ts";
import type { Choose } from "../safety/recovery.ts";
import type { Action } from "../schedule/action.ts";
import type { Rng } from "../util/random.ts";
import { all, type Effect, type FaultWorld } from "./fault-world.ts";
import type { OfflineData, SimProcess } from "./process.ts";
import { inTurn } from "../util/in-turn.ts";

const CLUSTER_NAME = "quorate";
/** The first log index of a new cluster is the wall time multiplied by this. */
const ENTRIES_PER_MS = 1024;

/** The opened disk of a member. */
interface OpenedDisk extends Survivor, OfflineData {
  readonly view: NodeView;
  readonly process: SimProcess;
  readonly storageId: string;
}

/** The beginning of a new cluster. */
interface Origin {
  readonly process: SimProcess;
  readonly captured: CapturedState;
  /** The entries whose effects the state must contain. */
  readonly entries: readonly Entry[];
}

/** Stops all nodes, asks for a recovery from every set of their disks, and carries out one of those that are accepted. */
export function recover(
  world: FaultWorld,
  { downMs }: Extract<Action, { type: "recover" }>,
  rng: Rng,
): Effect | undefined {
  if (world.ghost().golden.lastIndex === 0) return undefined;
  world.later(0, () =>
    offline(world, downMs, async (actor) => {
      const disks = await openDisks(world, actor);
      const views = disks.map(({ view }) => view);
      const accepted = checkChoices(world.ghost(), views, chooseAmong(disks));
      const chosen = world.isRecoverable && accepted.length > 0 ? rng.pick(accepted) : undefined;
      const source = disks.find(({ view }) => view === chosen);
      if (source !== undefined) {
        const { process, view } = source;
        const captured = await rescue(source);
        const entries = entriesOf(world.ghost(), view);
        await bootstrap(world, actor, { process, captured, entries }, rng);
      }
      for (const { storage } of disks) await storage.close();
    }),
  );
  return { nodes: all(world) };
}

/** Makes a backup of a disk, and applies the log in it, as the command line does for the store. */
async function rescue({
  storage,
  state,
  stateMachine: machine,
  storageId,
}: OpenedDisk): Promise<CapturedState> {
  const flushed = machine.durable && { machine, index: await machine.durable.open(storageId) };
  const { captured, chunks } = await readBackup(
    await backupOfStorage(storage, state, machine.name ?? UNNAMED, flushed),
  );
  // The files of a simulated log are small, and each gives a chunk. A real chunk has many entries, and can end within one.
  const bytes = Buffer.concat(chunks);
  const parts = [bytes.subarray(0, bytes.length >> 3), bytes.subarray(bytes.length >> 3)];
  await restoreBackup(machine, { ...captured, chunks: inTurn(parts) });
  if (machine.durable?.readsFlushedState === true) await machine.durable.flush(captured.index, []);
  return { ...captured, logBytes: 0, chunks: machine.snapshot() };
}

/** Takes a backup from a member. Some time later all disks are lost, and the backup is restored on the same node. */
export function restore(
  world: FaultWorld,
  { afterMs, downMs }: Extract<Action, { type: "restore" }>,
  process: SimProcess,
  rng: Rng,
): Effect | undefined {
  const ghost = world.ghost();
  const { node, incarnation, disk } = process;
  const view = ghost.viewOn(disk.durable);
  if (node === undefined || view === undefined) return undefined;
  const committed = ghost.golden.lastIndex;
  const onBackup = ({ captured, chunks }: Backup): void => {
    if (world.ghost() !== ghost) return;
    checkBackup(ghost, view, committed, captured);
    world.onBackup(view, captured.index, chunks);
    if (!world.isRecoverable) return;
    const entries = Array.from({ length: captured.index }, (_, at) => at + 1).flatMap(
      (index) => ghost.golden.at(index)?.entry ?? [],
    );
    const origin = { process, captured: { ...captured, chunks: inTurn(chunks) }, entries };
    world.later(afterMs * 1000, () =>
      offline(world, downMs, (actor) => bootstrap(world, actor, origin, rng)),
    );
  };
  node
    .capture()
    .then(readBackup)
    .then(
      (backup) => {
        // The checks only see at the end of a step what the node has committed in it.
        if (incarnation?.actor.isAlive === true) world.later(0, () => onBackup(backup));
      },
      // A backup can fail, for example without a leader.
      () => undefined,
    );
  return { nodes: [process.slot] };
}

export interface Backup {
  readonly captured: CapturedState;
  readonly chunks: readonly Uint8Array[];
}

/** Reads all chunks of a backup. */
export async function readBackup(captured: CapturedState): Promise<Backup> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of captured.chunks) chunks.push(Uint8Array.from(chunk));
  return { captured, chunks };
}

/** Crashes all nodes, runs a program of the operator within the current step, and starts the nodes `downMs` later. */
function offline(world: FaultWorld, downMs: number, run: (actor: Actor) => Promise<void>): void {
  const actor: Actor = { slot: 0, isAlive: true, gateUs: 0, isInstant: true };
  for (const slot of all(world)) world.crash(slot);
  run(actor).catch((error: unknown) =>
    world.ghost().report("safe-recovery", `a recovery has failed: ${causesOf(error)}`, undefined),
  );
  world.later(downMs * 1000, () => all(world).forEach((slot) => world.start(slot)));
}

/** Opens the intact disks that have a part of the cluster's log. */
async function openDisks(world: FaultWorld, actor: Actor): Promise<readonly OpenedDisk[]> {
  const disks: OpenedDisk[] = [];
  for (const process of world.processes) {
    const { disk, name, isDamaged } = process;
    const view = world.ghost().viewOn(disk.durable);
    if (view === undefined || isDamaged || disk.durable.lastIndex === 0) continue;
    disk.heal();
    const data = process.offlineData(actor);
    const { state, storageId } = await open(data.storage, name, data.stateMachine.name);
    disks.push({ ...data, view, process, state, storageId, id: idOf(name, storageId) });
  }
  return disks;
}

function open(
  storage: Storage,
  name: string,
  stateMachine: string = UNNAMED,
): ReturnType<Storage["open"]> {
  return storage.open({
    clusterName: CLUSTER_NAME,
    name,
    stateMachine,
    newStorageId: "0".repeat(32),
  });
}

function chooseAmong(disks: readonly OpenedDisk[]): Choose {
  return (survivors, lost) => {
    try {
      const given = disks.filter(({ view }) => survivors.includes(view));
      return mostRecent(given, lost).view;
    } catch (error) {
      if (isRaftError(error, "RAFT_CHANGE_UNSAFE")) return error.message;
      throw error;
    }
  };
}

/** Writes the first disk of a new cluster, and gives all other nodes empty ones. */
async function bootstrap(
  world: FaultWorld,
  actor: Actor,
  { process, captured, entries }: Origin,
  rng: Rng,
): Promise<void> {
  const { slot, name, address } = process;
  const old = world.ghost();
  const disks = world.processes.map(({ memberDisk }) => memberDisk.durable);
  const used = Math.max(
    old.golden.lastIndex,
    ...disks.flatMap(({ lastIndex, hardState }) => [lastIndex, hardState.currentTerm]),
  );
  // The earliest time that is ahead of the old log, because the checks have arrays of all log indexes.
  const wallTime = Math.floor(Math.max(used, ...old.leaders.keys()) / ENTRIES_PER_MS) + 1;
  process.replaceDisk(world.newDisk(slot), true);
  const { storage } = process.offlineData(actor);
  const options = { wallTime, random: () => rng.fraction() };
  await bootstrapFrom(storage, { clusterName: CLUSTER_NAME, name, address }, captured, options);

  const { durable } = process.disk;
  const firstMember = { slot, id: idOf(name, durable.storageId), durable };
  if (!checkFirstMember(old, firstMember, { address, last: entries.at(-1), used })) return;
  world.network.loseAll();
  world.onNewCluster();
  world.onRecovered(firstMember, entries);
  for (const other of all(world)) if (other !== slot) world.operator.renew(other);
}
