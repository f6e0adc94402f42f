/** Faults that put another disk, another member or another cluster at the same addresses. */

import { all, type Effect, type FaultWorld } from "./fault-world.ts";
import type { SimProcess } from "./process.ts";
import type { Action, MemberActionType, ReplacementType, Target } from "../schedule/action.ts";

type Replacement = Extract<
  Action,
  { type: MemberActionType | Exclude<ReplacementType, "restore">; readonly target: Target }
>;

/** Applies a fault that concerns one node. */
export function applyReplacement(
  world: FaultWorld,
  action: Replacement,
  process: SimProcess,
): Effect | undefined {
  const nodes = [process.slot];
  switch (action.type) {
    case "remove-member":
      return world.operator.replace(process.slot, undefined) ? { nodes } : undefined;
    case "replace-member":
      return replaceMember(world, action, process);
    case "rebuild-member":
      return rebuildMember(world, action, process);
    case "move":
      return move(world, action, nodes);
    case "replace-disk":
      return replaceDisk(world, action, process);
    case "short-list":
      return shortenList(world, action, process);
    case "foreign-member":
      return lendAddress(world, process);
  }
}

/** Restarts a node with an empty disk. It is another member now, which waits until the cluster admits it. */
function replaceDisk(
  world: FaultWorld,
  { downMs }: Extract<Action, { type: "replace-disk" }>,
  process: SimProcess,
): Effect | undefined {
  const { slot } = process;
  if (process.isForeign || bootstrapsAlone(world, process.listed, slot) || !world.canSpare(slot))
    return undefined;
  world.crash(slot);
  process.replaceDisk(world.newDisk(slot), world.isBootstrapped());
  world.later(downMs * 1000, () => world.start(slot));
  return { nodes: [slot] };
}

/** Replaces a member by another node, or by its own new disk. */
function replaceMember(
  world: FaultWorld,
  { by }: Extract<Action, { type: "replace-member" }>,
  process: SimProcess,
): Effect | undefined {
  const { slot } = process;
  if (by >= world.processes.length) return undefined;
  if (by !== slot) return world.operator.replace(slot, by) ? { nodes: [slot, by] } : undefined;
  if (process.isForeign || !world.canSpare(slot)) return undefined;
  world.operator.renew(slot);
  // The operator starts the new disk first.
  world.later(200_000, () => world.operator.replace(slot, slot));
  return { nodes: [slot, slot] };
}

/** Replaces a member by its own new disk on another node, whose own member is lost if there is one. */
function rebuildMember(
  world: FaultWorld,
  { by }: Extract<Action, { type: "rebuild-member" }>,
  { slot, isForeign }: SimProcess,
): Effect | undefined {
  const other = world.processes[by];
  if (other === undefined || by === slot || isForeign || other.isForeign) return undefined;
  return world.operator.rebuild(slot, by) ? { nodes: [slot, by] } : undefined;
}

/** Restarts nodes at new addresses. Their lists have the new addresses of all of them. */
export function move(
  world: FaultWorld,
  { downMs }: Extract<Action, { type: "move" | "move-all" }>,
  slots: readonly number[],
): Effect | undefined {
  const { addresses } = world.network;
  // Options give one address per name, so two members of one name would not find each other.
  if (slots.some((slot) => world.operator.hasNamesake(slot))) return undefined;
  for (const slot of slots) {
    world.crash(slot);
    addresses.move(slot);
  }
  // If all members have moved at once, no member could tell the clients.
  if (slots.length > 1) addresses.correctEndpoints();
  world.later(downMs * 1000, () => slots.forEach((slot) => world.start(slot)));
  return { nodes: slots };
}

/** Lends the address of a node to a member of another cluster. Each cluster refuses the members of the other. */
function lendAddress(world: FaultWorld, process: SimProcess): Effect | undefined {
  const { slot } = process;
  // A single foreign member would elect itself and answer clients. The fault "new-cluster" covers that case.
  if (world.processes.length === 1 || process.isForeign || process.isLost) return undefined;
  const disk = world.newDisk(slot);
  world.crash(slot);
  process.lendAddress(disk);
  world.start(slot);
  return {
    nodes: [slot],
    end: () => {
      // A new cluster may have taken over the address in the meantime.
      if (process.disk !== disk) return;
      world.crash(slot);
      process.returnAddress();
      world.start(slot);
    },
  };
}

/** Restarts a node with a list that lacks some members. All lists have the first member, so only one cluster can be bootstrapped. */
function shortenList(
  world: FaultWorld,
  { count }: Extract<Action, { type: "short-list" }>,
  process: SimProcess,
): Effect | undefined {
  const isBlank = process.disk.durable.clusters.size === 0;
  if (isBlank && bootstrapsAlone(world, count, process.slot)) return undefined;
  const restartWith = (listed: number): void => {
    world.crash(process.slot);
    process.listed = listed;
    world.start(process.slot);
  };
  restartWith(Math.max(1, count));
  return { nodes: [process.slot], end: () => restartWith(Infinity) };
}

/** Whether the first node would bootstrap a second cluster with an empty disk, because it has a list of one. */
function bootstrapsAlone(
  { processes, isBootstrapped }: FaultWorld,
  count: number,
  slot: number,
): boolean {
  return slot === 0 && count <= 1 && processes.length > 1 && isBootstrapped();
}

/** Crashes all nodes and starts a new cluster with empty disks at their addresses. Clients are not notified. */
export function replaceCluster(
  world: FaultWorld,
  { downMs }: Extract<Action, { type: "new-cluster" }>,
): Effect {
  const nodes = all(world);
  for (const slot of nodes) world.crash(slot);
  for (const process of world.processes)
    process.replaceDisk(world.newDisk(process.slot), world.isBootstrapped());
  world.network.loseAll();
  world.onNewCluster();
  world.later(downMs * 1000, () => nodes.forEach((slot) => world.start(slot)));
  return { nodes };
}
