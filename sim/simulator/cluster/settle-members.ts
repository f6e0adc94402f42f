/**
 * The part of the liveness phase that concerns the members. After the faults, as many members stay down as the cluster must
 * survive, and the others must answer clients (`available-during-change`). Then all nodes run. The change in progress must end (`member-changes-end`), and so must all
 * calls of the operator (`operator-calls-end`). Then another change must succeed. At last the members move to new addresses one by one, and the
 * clients must find them.
 *
 * If a change adds a disk that is lost since, the operator cancels it.
 */

import {
  activeConfiguration,
  has,
  isLastCommitted,
  lastConfiguration,
  membersOf,
  nextConfiguration,
} from "../../../src/core/membership.ts";
import type { RaftState } from "../../../src/core/state.ts";
import type { Configuration } from "../../../src/core/types.ts";
import { isQuorum } from "../safety/ghost.ts";
import { Rng } from "../util/random.ts";
import type { Simulation } from "./simulation.ts";

/** Time limits, in maximum election timeouts. */
const ANSWER_WITHIN = 20;
const CHANGE_WITHIN = 60;
const STOP_WITHIN = 10;

/** Returns the nodes of the last configuration that have their disks; nothing after a violation or if there is no quorum. */
export async function settleMembers(
  simulation: Simulation,
  heal: (slots: readonly number[]) => void,
): Promise<readonly number[]> {
  const { schedule, processes, safety, operator } = simulation;
  const open = safety.ghost.openConfigurations
    .flatMap((each) => [each, lastConfiguration(each)])
    // A change to no voters at all never ends, which violates `member-changes-end`.
    .filter(({ voters }) => voters.length > 0);
  if (!open.every((each) => isQuorum(each, (id) => simulation.isSound(id)))) return [];
  // The only disk that knew of the bootstrap may be lost.
  const { golden, configuration: last } = safety.ghost;
  const isBootstrapped = last?.voters.some(({ id }) => hasData(simulation, id)) ?? true;
  if (!isBootstrapped) return [];

  const all = processes.map(({ slot }) => slot);
  // Until the first entry is committed, maybe only one member knows that the cluster is bootstrapped.
  const down = golden.lastIndex === 0 ? [] : spareNodes(simulation, open);
  heal(all.filter((slot) => !down.includes(slot)));
  await checkAnswers(simulation, down);
  for (const slot of all) simulation.start(slot);
  await checkChangeEnds(simulation);
  await checkRemovedStop(simulation);
  if (safety.violation !== undefined) return [];

  // The leader refuses a change if it has not heard from the new voters for an election timeout.
  const { scheduler } = simulation;
  await scheduler.run(scheduler.nowUs + timeoutUs(simulation));
  // It also refuses one while it hands over, and the operator repeats no request after the faults.
  if (leaderState(simulation)?.leadership?.transfer !== undefined)
    await scheduler.run(scheduler.nowUs + 2 * timeoutUs(simulation));
  const rng = new Rng(schedule.seed, "last change");
  const settled = activeIn(simulation);
  const former =
    settled === undefined ? [] : membersOf(settled).map(({ id }) => slotOf(simulation, id));
  // A member that was removed just now may still run.
  const usable = all.filter(
    (slot) =>
      operator.isUsable(slot) &&
      (former.includes(slot) || processes[slot]?.disk.durable.clusters.size === 0),
  );
  const order = rng.shuffled(usable);
  const voters = order.slice(0, rng.between(1, 5));
  const learners = order.slice(voters.length, voters.length + rng.below(2));
  if (operator.change(voters, learners, 1)) await checkChangeEnds(simulation, { voters, learners });
  if (safety.violation !== undefined) return [];

  const configuration = activeIn(simulation);
  const members = configuration === undefined ? [] : membersOf(configuration);
  const core = members
    .filter(({ id }) => simulation.isSound(id))
    .map(({ id }) => slotOf(simulation, id));
  for (const slot of all) if (!core.includes(slot)) simulation.crash(slot);
  await checkMoves(simulation, core);
  return core.toSorted((a, b) => a - b);
}

function hasData(simulation: Simulation, id: string): boolean {
  const clusters = simulation.safety.ghost.view(id)?.durable.clusters.size ?? 0;
  return clusters > 0 && simulation.isSound(id);
}

/**
 * `calls-answered`: all members move to new addresses, one after the other, and every client still gets answers. A client learns the addresses
 * from the members. So the next member moves when the leader knows the last one's address and has answered all clients. The leader
 * moves last, because the clients that are connected to it do not have to look for the others until then.
 */
async function checkMoves(simulation: Simulation, core: readonly number[]): Promise<void> {
  const { scheduler, safety, workload, network } = simulation;
  const withinUs = ANSWER_WITHIN * timeoutUs(simulation);
  if (core.length < 2) return;
  // A member looks for the others that its log names, and a change does not wait for learners.
  const { lastIndex } = safety.ghost.golden;
  await scheduler.run(scheduler.nowUs + withinUs, () =>
    core.every((slot) => (simulation.processes[slot]?.disk.durable.lastIndex ?? 0) >= lastIndex),
  );
  let left = core;
  while (left.length > 0) {
    const slot = left.find((each) => each !== simulation.leader()) ?? Number(left[0]);
    left = left.filter((each) => each !== slot);
    simulation.crash(slot);
    network.addresses.move(slot);
    simulation.start(slot);
    const untilUs = scheduler.nowUs + withinUs;
    do await scheduler.run(scheduler.nowUs + timeoutUs(simulation) / 20);
    while (!isLocated(simulation, core) && scheduler.nowUs < untilUs);
    const isFound = isLocated(simulation, core);
    const calls = workload.callByAll(withinUs / 1000);
    const areDone = (): boolean => calls.every(({ outcome }) => outcome !== undefined);
    await scheduler.run(scheduler.nowUs + withinUs + timeoutUs(simulation), areDone);
    if (safety.violation !== undefined) return;
    const failed = calls.find(
      ({ outcome, error }) =>
        outcome !== "ok" &&
        !(error === "RAFT_SESSION_EXPIRED" && safety.excuses.allow("lostSession")),
    );
    if (isFound && failed === undefined) continue;
    const who = failed === undefined ? "the leader" : `client ${failed.client + 1}`;
    return safety.report(
      "calls-answered",
      `${who} did not find all members after n${slot + 1} had moved`,
      slot,
    );
  }
}

/** Whether the leader knows the current addresses of these nodes. */
function isLocated(simulation: Simulation, slots: readonly number[]): boolean {
  const leader = simulation.processes[simulation.leader() ?? -1]?.node;
  const addresses = leader?.status().members.map(({ address }) => address);
  return slots.every((slot) => addresses?.includes(simulation.network.addresses.of(slot)));
}

/** `available-during-change`: the other nodes answer a client. */
async function checkAnswers(simulation: Simulation, down: readonly number[]): Promise<void> {
  const { scheduler, safety, workload } = simulation;
  const withinUs = ANSWER_WITHIN * timeoutUs(simulation);
  const calls = workload.callByAll(withinUs / 1000);
  const isAnswered = (): boolean => calls.some(({ outcome }) => outcome === "ok");
  if (await scheduler.run(scheduler.nowUs + withinUs, isAnswered)) return;
  const without =
    down.length === 0 ? "" : ` while ${down.map((slot) => `n${slot + 1}`).join(", ")} did not run`;
  const text = `no client got an answer within ${ANSWER_WITHIN} election timeouts${without}`;
  safety.report("available-during-change", text, undefined);
}

/** `member-changes-end` and `operator-calls-end`. `wanted`: the nodes that must be the voters and the learners then. */
async function checkChangeEnds(
  simulation: Simulation,
  wanted?: Readonly<Record<"voters" | "learners", readonly number[]>>,
): Promise<void> {
  const { scheduler, safety, operator } = simulation;
  const isOver = (): boolean => isAtRest(simulation) && operator.openCalls.length === 0;
  for (let turn = 0; turn < CHANGE_WITHIN; turn += 1) {
    if (await scheduler.run(scheduler.nowUs + timeoutUs(simulation), isOver)) break;
    if (safety.violation !== undefined) return;
    const change = activeIn(simulation)?.change;
    const isLost = change?.add.some(({ member }) => !simulation.isSound(member.id)) === true;
    if (change?.state === "pending" && isLost) operator.cancel();
  }
  const configuration = activeIn(simulation);
  const isWanted = (["voters", "learners"] as const).every((role) => {
    if (wanted === undefined) return true;
    const slots = configuration?.[role].map(({ id }) => slotOf(simulation, id));
    return (
      slots?.length === wanted[role].length && wanted[role].every((slot) => slots.includes(slot))
    );
  });
  if (isAtRest(simulation) && isWanted) {
    if (operator.openCalls.length === 0) return;
    const text = `these calls have not ended: ${operator.openCalls.join(", ")}`;
    return safety.report("operator-calls-end", text, simulation.leader());
  }
  const text = `a membership change did not end within ${CHANGE_WITHIN} election timeouts: ${JSON.stringify(configuration)}`;
  safety.report("member-changes-end", text, simulation.leader());
}

/** `member-changes-end`: all removed members have noticed it and stopped. */
async function checkRemovedStop(simulation: Simulation): Promise<void> {
  const { scheduler, safety, operator } = simulation;
  const withinUs = STOP_WITHIN * timeoutUs(simulation);
  await scheduler.run(scheduler.nowUs + withinUs, () => operator.removed.length === 0);
  const [slot] = operator.removed;
  if (slot === undefined || safety.violation !== undefined) return;
  const text = `n${slot + 1} was removed, but has not stopped within ${STOP_WITHIN} election timeouts`;
  safety.report("member-changes-end", text, slot);
}

/** Whether the last configuration is committed, ends its change, and has the leader as a voter. */
function isAtRest(simulation: Simulation): boolean {
  const state = leaderState(simulation);
  if (state === undefined) return false;
  const { configurations, commitIndex, options } = state;
  const configuration = activeConfiguration(configurations);
  return (
    isLastCommitted(configurations, commitIndex) &&
    nextConfiguration(configuration) === undefined &&
    has(configuration.voters, options.id)
  );
}

function leaderState(simulation: Simulation): Readonly<RaftState> | undefined {
  const slot = simulation.leader();
  return slot === undefined ? undefined : simulation.processes[slot]?.node?.state;
}

function activeIn(simulation: Simulation): Configuration | undefined {
  return leaderState(simulation)?.configurations.at(-1)?.configuration;
}

function slotOf({ safety }: Simulation, id: string): number {
  return safety.ghost.view(id)?.slot ?? 0;
}

function timeoutUs({ schedule }: Simulation): number {
  return 2 * (schedule.raft.electionTimeoutMs ?? 500) * 1000;
}

/** Chooses members without which every configuration that may be active still has a quorum. */
function spareNodes(simulation: Simulation, open: readonly Configuration[]): readonly number[] {
  const ids = new Set(open.flatMap((each) => membersOf(each).map(({ id }) => id)));
  const sound = [...ids].filter((id) => simulation.isSound(id));
  const down: string[] = [];
  for (const id of new Rng(simulation.schedule.seed, "spare").shuffled(sound)) {
    const isUp = (other: string): boolean =>
      other !== id && !down.includes(other) && simulation.isSound(other);
    if (open.every((each) => isQuorum(each, isUp))) down.push(id);
  }
  return down.map((id) => slotOf(simulation, id));
}
