/** Applies the faults of a schedule and ends them. */

import { applyToDisk, isDiskAction, type DiskAction } from "./disk-faults.ts";
import { all, others, type Effect, type FaultWorld } from "./fault-world.ts";
import {
  applyToLink,
  bridge,
  isolate,
  limitSize,
  oneWay,
  partition,
  reportGone,
  ring,
  swizzle,
} from "./network-faults.ts";
import type { SimProcess } from "./process.ts";
import { recover, restore } from "./recovery.ts";
import { applyReplacement, move, replaceCluster } from "./replacements.ts";
import { Rng } from "../util/random.ts";
import type { Fault } from "../schedule/schedule.ts";
import { isPlatformAction } from "../schedule/action.ts";
import type { Action, PlatformAction, Target } from "../schedule/action.ts";

/** Applies a fault. `subject` is the node that triggered it. Returns `undefined` if the fault does not apply now. */
export function applyAction(
  world: FaultWorld,
  { action, id }: Fault,
  subject: number | undefined,
): Effect | undefined {
  const resolve = (target: Target): number | undefined => resolveTarget(world, target, subject);
  const rng = new Rng(world.seed, `fault ${id}`);
  if (isPlatformAction(action)) {
    const nodes = world.platform?.apply(action, resolve).map(({ slot }) => slot) ?? [];
    return nodes.length === 0 ? undefined : { nodes };
  }
  if ("target" in action) {
    const slot = resolve(action.target);
    const process = slot === undefined ? undefined : world.processes[slot];
    if (process === undefined) return undefined;
    if (isDiskAction(action)) return applyToDisk(world, action, process, rng);
    if (action.type === "restore") return restore(world, action, process, rng);
    return applyToNode(world, action, process);
  }
  switch (action.type) {
    case "partition":
      return partition(world, (slot) => ((action.side >> slot) & 1) === 1, action.clients);
    case "one-way":
      return oneWay(world, (slot) => ((action.side >> slot) & 1) === 1);
    case "pause-client":
      return world.clients.pause(action.client, world.scheduler.nowUs + action.forMs * 1000)
        ? { nodes: [] }
        : undefined;
    case "ring":
      return ring(world);
    case "move-all":
      return move(world, action, all(world));
    case "new-cluster":
      return replaceCluster(world, action);
    case "recover":
      return recover(world, action, rng);
    case "swizzle":
      return swizzle(world, action, rng);
    case "quality":
      return spoil(world, action);
    case "filter": {
      const from = resolve(action.from);
      if (from === undefined) return undefined;
      const links = others(world, from).map((to) => world.network.link(from, to));
      for (const link of links) link.filter(action.messages);
      return { nodes: [from], end: () => links.forEach((link) => link.unfilter(action.messages)) };
    }
    case "transfer":
      return transfer(world, resolve(action.to));
    case "change-members": {
      const voters = nodesIn(world, action.voters);
      const learners = nodesIn(world, action.learners & ~action.voters);
      if (!world.operator.change(voters, learners, action.times)) return undefined;
      return { nodes: [...voters, ...learners] };
    }
    case "cancel-change":
      return world.operator.cancel() ? { nodes: [] } : undefined;
    case "cut":
    case "bad-link":
    case "narrow":
    case "flapping":
    case "clog":
    case "reset": {
      const from = resolve(action.from);
      const to = resolve(action.to);
      if (from === undefined || to === undefined || from === to) return undefined;
      return applyToLink(world, action, from, to);
    }
  }
}

function transfer(world: FaultWorld, to: number | undefined): Effect | undefined {
  const from = world.leader();
  if (from === undefined || to === undefined || from === to) return undefined;
  world.transfer(from, to);
  return { nodes: [from, to] };
}

function spoil(
  world: FaultWorld,
  { lossPpm, duplicatePpm, maxDelayUs }: Extract<Action, { type: "quality" }>,
): Effect {
  const quality = { lossPpm, duplicatePpm, maxDelayUs };
  world.network.spoil(quality);
  return { nodes: all(world), end: () => world.network.unspoil(quality) };
}

/** Returns the nodes whose bit is set. */
function nodesIn(world: FaultWorld, set: number): readonly number[] {
  return all(world).filter((slot) => ((set >> slot) & 1) === 1);
}

function applyToNode(
  world: FaultWorld,
  action: Exclude<
    Extract<Action, { readonly target: Target }>,
    DiskAction | PlatformAction | { type: "restore" }
  >,
  process: SimProcess,
): Effect | undefined {
  const { scheduler, processes } = world;
  const { slot } = process;
  const nodes = [slot];
  switch (action.type) {
    case "crash":
      return crash(world, nodes);
    case "stop":
      if (!process.stop()) return undefined;
      world.expectStop(slot, action.downMs);
      return { nodes };
    case "crash-many":
      return crash(
        world,
        all(world)
          .slice(0, action.count)
          .map((n) => (slot + n) % processes.length),
      );
    case "crash-on-write":
      if (!process.isUp) return undefined;
      world.crashOnWrite(slot, action.writes, action.downMs);
      return { nodes };
    case "crash-on-io":
      if (!process.isUp) return undefined;
      world.crashOnIo(slot, action.operations, action.downMs);
      return { nodes };
    case "pause":
      if (!process.isUp) return undefined;
      process.pauseUntil(scheduler.nowUs + action.forMs * 1000);
      return { nodes };
    case "slow":
      return { nodes, end: slowDown(process, action.turnCostUs) };
    case "clock-jump":
      process.oscillator.jump(action.byMs * 1000);
      return { nodes };
    case "clock-drift":
      return { nodes, end: drift(process, action.ppm) };
    case "isolate":
      return isolate(world, slot, action);
    case "clog-clients":
      world.clients.clog(slot, scheduler.nowUs + action.forMs * 1000);
      return { nodes };
    case "report-gone":
      return reportGone(world, slot, action.count);
    case "max-size":
      return limitSize(world, slot, action.maxBytes);
    case "bridge":
      return bridge(world, slot);
    case "echo": {
      const links = others(world, slot).map((other) => world.network.link(slot, other));
      for (const link of links) link.echo(action.afterMs);
      return { nodes, end: () => links.forEach((link) => link.unecho(action.afterMs)) };
    }
    case "propose":
      for (let n = action.senders ?? 1; n > 0; n -= 1) world.burst(slot, action.count);
      return { nodes };
    default:
      return applyReplacement(world, action, process);
  }
}

function crash(world: FaultWorld, slots: readonly number[]): Effect | undefined {
  const up = slots.filter((slot) => world.processes[slot]?.isUp === true);
  if (up.length === 0) return undefined;
  for (const slot of up) world.crash(slot);
  return { nodes: up, end: () => up.forEach((slot) => world.start(slot)) };
}

function slowDown(process: SimProcess, turnCostUs: number): () => void {
  const change = (byUs: number): void => {
    process.extraCostUs += byUs;
    process.setTurnCost();
  };
  change(turnCostUs);
  return () => change(-turnCostUs);
}

function drift(process: SimProcess, ppm: number): () => void {
  process.oscillator.drift(ppm);
  return () => process.oscillator.drift(process.usualDriftPpm);
}

function resolveTarget(
  world: FaultWorld,
  target: Target,
  subject: number | undefined,
): number | undefined {
  const count = world.processes.length;
  if (typeof target === "number") return target < count ? target : undefined;
  const base = target.includes("subject") ? subject : world.leader();
  if (base === undefined) return undefined;
  const offset = /-(\d+)$/.exec(target)?.[1];
  if (offset === undefined) return base;
  return count === 1 ? undefined : (base + 1 + (Number(offset) % (count - 1))) % count;
}
