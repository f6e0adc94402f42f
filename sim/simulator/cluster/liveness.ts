/**
 * The liveness phase, which follows the faults. It chooses a random majority of the nodes, called the core. The core is
 * healed and restarted, all other nodes stay down, there are no more faults, and the usual limits return.
 *
 * Then the core must, each within a time limit, elect a leader (`leader-elected`), reach the same state (`members-converge`), answer a write and a
 * read of every client (`calls-answered`), reach the same state again, send nothing but heartbeats (`quiet-at-rest`), keep its leader (`stable-leader`), and
 * change it on request (`transfer-succeeds`). Nodes at rest must have no unfinished work (`no-forgotten-work`). Drills with single faults follow.
 */

import { membersOf } from "../../../src/core/membership.ts";
import type { RaftState } from "../../../src/core/state.ts";
import { restoreLimits } from "../schedule/limits.ts";
import { Rng } from "../util/random.ts";
import { runDrills } from "./drills.ts";
import { settleMembers } from "./settle-members.ts";
import { Accidents } from "./accidents.ts";
import { settlePlatform } from "./settle-platform.ts";
import type { FinalCall } from "./application.ts";
import type { Platform } from "./platform.ts";
import type { SimProcess } from "./process.ts";
import type { Simulation } from "./simulation.ts";

/** Time limits, in maximum election timeouts. */
const LEADER_WITHIN = 20;
const CALLS_WITHIN = 40;
const QUIET_FOR = 4;
const TRANSFER_WITHIN = 4;
const TRANSFER_ATTEMPTS = 3;
/**
 * Additional time limit for each entry that some node has and not every node has applied. The nodes may apply them
 * one by one, with a disk write and a round trip each.
 */
const ENTRY_WITHIN_US = 10_000;
/** A leader believes for so long that the disk of a member is full, if that member has stopped. */
const REPORT_LIFE_US = 6_000_000;
/** Time limit for the calls of the safety phase: all of them have ended by then. */
const LAST_CALLS_MS = 10_000;

/** Runs the liveness phase and returns the core. Violations are reported to `simulation.safety`. */
export async function runLiveness(simulation: Simulation): Promise<readonly number[]> {
  const { platform, safety, excuses } = simulation;
  const core = await (platform ? runOnPlatform(simulation, platform) : runWithOperator(simulation));
  if (core.length === 0 && safety.violation === undefined) excuses.allow("lostMajority");
  return core;
}

async function runWithOperator(simulation: Simulation): Promise<readonly number[]> {
  const { processes } = simulation;
  for (const process of processes) {
    if (!process.isForeign && process.listed === Infinity) continue;
    simulation.crash(process.slot);
    process.returnAddress();
    process.listed = Infinity;
  }
  const { configuration } = simulation.safety.ghost;
  if (configuration === undefined && !canBootstrap(processes)) return [];
  const core =
    simulation.schedule.initialMembers === undefined
      ? chooseCore(simulation)
      : await settleMembers(simulation, (slots) => heal(simulation, slots));
  // With damage beyond the budget, too few members remain for a quorum.
  if (core.length === 0) return [];
  const waiting = waitingMembers(simulation);
  heal(simulation, [...core, ...waiting]);
  simulation.recorder.onPhase("liveness", core);
  await checkLiveness(simulation, core);
  checkWaiting(simulation, waiting);
  return core;
}

async function runOnPlatform(
  simulation: Simulation,
  platform: Platform,
): Promise<readonly number[]> {
  const all = platform.instances.map(({ slot }) => slot);
  heal(simulation, all);
  simulation.recorder.onPhase("liveness", all);
  if ((await settlePlatform(simulation, platform)).length === 0) return [];
  await new Accidents(simulation, platform).play(platform.model.accident);
  const core = await settlePlatform(simulation, platform);
  const { configurations } = simulation.safety.ghost;
  const done = configurations.filter((each) => each.configuration.change?.state === "done");
  simulation.recorder.count("membersChanged", done.length);
  if (core.length > 0) await checkLiveness(simulation, core);
  return core;
}

async function checkLiveness(simulation: Simulation, core: readonly number[]): Promise<void> {
  const { scheduler, schedule, safety, excuses, workload } = simulation;
  const timeoutUs = 2 * (schedule.raft.electionTimeoutMs ?? 500) * 1000;
  const startUs = scheduler.nowUs;
  const led = await scheduler.run(startUs + LEADER_WITHIN * timeoutUs, () =>
    isLed(simulation, core),
  );
  if (safety.violation !== undefined) return;
  if (!led)
    return safety.report(
      "leader-elected",
      `no leader was elected within ${LEADER_WITHIN} election timeouts after healing ${names(core)}`,
      undefined,
    );

  // The nodes must agree before the clients send anything new.
  await checkAgreement(simulation, core, LEADER_WITHIN * timeoutUs);
  if (safety.violation !== undefined) return;

  if (excuses.hasHappened("quota")) await scheduler.run(scheduler.nowUs + REPORT_LIFE_US);
  const callsMs = (CALLS_WITHIN * timeoutUs) / 1000;
  await checkCalls(simulation, workload.callByAll(callsMs), 1000 * callsMs + timeoutUs);
  if (safety.violation !== undefined) return;
  restoreLimits(simulation.limits);
  const finishMs = Math.max(callsMs, workload.finishMs ?? 0);
  await checkCalls(simulation, workload.finish?.(finishMs) ?? [], 1000 * finishMs + timeoutUs);
  if (safety.violation !== undefined) return;

  await checkAgreement(simulation, core, LEADER_WITHIN * timeoutUs);
  if (safety.violation !== undefined) return;

  await awaitLastCalls(simulation);
  await checkAgreement(simulation, core, LEADER_WITHIN * timeoutUs);
  // The last responses may still be in flight, and the last keys and leases have to expire.
  await scheduler.run(scheduler.nowUs + timeoutUs + 1000 * (workload.maxTtlMs ?? 0));
  const leaderBefore = leaderOf(simulation);
  const isBusy = workload.history.some(({ outcome }) => outcome === undefined);
  if (workload.isNeverSilent !== true && !(isBusy && excuses.allow("openCall")))
    safety.messages.silent = core;
  await scheduler.run(scheduler.nowUs + QUIET_FOR * timeoutUs);
  safety.messages.silent = [];
  if (safety.violation !== undefined) return;
  if (leaderOf(simulation) !== leaderBefore)
    return safety.report(
      "stable-leader",
      `the leader changed from ${leaderBefore} to ${leaderOf(simulation)} although there was no fault`,
      undefined,
    );
  // Renewals of leases and comparisons of the states can have a write in flight at any one moment.
  await scheduler.run(scheduler.nowUs + timeoutUs, () => unrest(simulation, core) === undefined);
  const busy = unrest(simulation, core);
  if (busy !== undefined) safety.report("no-forgotten-work", busy.text, busy.slot);
  // A leader with a plan would change the members during a drill.
  if (simulation.platform === undefined)
    await runDrills(simulation, core, async (situation) => {
      await awaitLastCalls(simulation);
      await checkAgreement(simulation, core, LEADER_WITHIN * timeoutUs, situation);
    });
  if (safety.violation !== undefined) return;
  await checkTransfer(simulation, core, TRANSFER_WITHIN * timeoutUs);
  if (workload.endsInAgreement === true && safety.violation === undefined)
    await checkAgreement(simulation, core, LEADER_WITHIN * timeoutUs);
  if (safety.violation === undefined) await checkChangesEnd(simulation, core, timeoutUs);
}

/** `quiet-at-rest`: the state stays unchanged for `timeoutUs`. A client can still send a command long after its caller has given up. */
async function checkChangesEnd(
  simulation: Simulation,
  core: readonly number[],
  timeoutUs: number,
): Promise<void> {
  const { scheduler, safety } = simulation;
  const { changedAtUs } = simulation.workload;
  if (changedAtUs === undefined) return;
  const isUnchanged = (): boolean => scheduler.nowUs >= changedAtUs() + timeoutUs;
  const untilUs = scheduler.nowUs + CALLS_WITHIN * timeoutUs;
  const hasEnded = await scheduler.run(untilUs, () => isUnchanged() && areEqual(simulation, core));
  if (hasEnded || safety.violation !== undefined) return;
  if (isUnchanged()) reportDifference(simulation, core);
  else safety.report("quiet-at-rest", "the state keeps changing without calls", undefined);
}

/** `calls-answered`: these calls succeed in time. */
async function checkCalls(
  { scheduler, safety }: Simulation,
  calls: readonly FinalCall[],
  withinUs: number,
): Promise<void> {
  const areDone = (): boolean => calls.every(({ outcome }) => outcome !== undefined);
  await scheduler.run(scheduler.nowUs + withinUs, areDone);
  const failed = calls.find(
    (call) =>
      call.outcome !== "ok" &&
      !(call.error === "RAFT_SESSION_EXPIRED" && safety.excuses.allow("lostSession")),
  );
  if (failed === undefined) return;
  const text = `a call of client ${failed.client + 1} was not answered within ${CALLS_WITHIN} election timeouts: ${failed.error ?? failed.doubt ?? "no answer"}`;
  safety.report("calls-answered", text, undefined);
}

async function awaitLastCalls(simulation: Simulation): Promise<void> {
  const { scheduler, workload } = simulation;
  const waiting = workload.history.filter(({ outcome }) => outcome === undefined);
  await scheduler.run(scheduler.nowUs + LAST_CALLS_MS * 1000, () =>
    waiting.every(({ outcome }) => outcome !== undefined),
  );
}

/**
 * `transfer-succeeds`: a transfer of the leadership succeeds. It is tried several times, because a half-open connection can lose a
 * vote.
 */
async function checkTransfer(
  simulation: Simulation,
  core: readonly number[],
  withinUs: number,
): Promise<void> {
  const { scheduler, schedule, safety } = simulation;
  const voters = safety.ghost.configuration?.voters.map(({ id }) => safety.ghost.view(id)?.slot);
  const others = core.filter((slot) => slot !== simulation.leader() && voters?.includes(slot));
  if (others.length === 0) return;
  const transferee = new Rng(schedule.seed, "heir").pick(others);
  for (let attempt = 1; attempt <= TRANSFER_ATTEMPTS; attempt += 1) {
    const leader = simulation.leader();
    if (leader !== undefined) simulation.transfer(leader, transferee);
    const done = await scheduler.run(
      scheduler.nowUs + withinUs,
      () => simulation.leader() === transferee,
    );
    if (done || safety.violation !== undefined) return;
  }
  const text = `the leadership was transferred to n${transferee + 1} ${TRANSFER_ATTEMPTS} times, but the leader is ${leaderOf(simulation)}`;
  safety.report("transfer-succeeds", text, transferee);
}

/** `members-converge`: these nodes apply all committed entries in time. */
export async function checkAgreement(
  simulation: Simulation,
  core: readonly number[],
  withinUs: number,
  situation: string = "",
): Promise<void> {
  const { scheduler, safety } = simulation;
  const untilUs = scheduler.nowUs + withinUs + backlog(simulation, core) * ENTRY_WITHIN_US;
  const agreed = await scheduler.run(untilUs, () => areEqual(simulation, core));
  if (!agreed && safety.violation === undefined) reportDifference(simulation, core, situation);
}

function reportDifference(simulation: Simulation, core: readonly number[], situation = ""): void {
  const text = `${situation}${names(core)} did not reach the same state: ${stateText(simulation, core)}`;
  simulation.safety.report("members-converge", text, undefined);
}

/**
 * Chooses a random majority of the voters from those with an intact disk. A node that may have lost its state comes on top, because
 * the others must have a newer state than the start of its log. Bootstrapping a cluster needs all nodes. Returns nothing if there is no
 * majority.
 */
function chooseCore(simulation: Simulation): readonly number[] {
  const { schedule, processes, safety } = simulation;
  const { configuration } = safety.ghost;
  if (configuration === undefined) return processes.map(({ slot }) => slot);
  const fragile = schedule.stateOnDisk?.fragile;
  const views = configuration.voters
    .map(({ id }) => safety.ghost.view(id))
    .filter((view) => view !== undefined);
  const sound = views.filter(({ id }) => simulation.isSound(id));
  const slots = sound.map(({ slot }) => slot).filter((slot) => slot !== fragile);
  const rng = new Rng(schedule.seed, "core");
  const quorum = Math.floor(configuration.voters.length / 2) + 1;
  const isBootstrapped = sound.some(({ durable }) => durable.clusters.size > 0);
  if (slots.length < quorum || !isBootstrapped) return [];
  // Until the first entry is committed, maybe only one member knows that the cluster is bootstrapped.
  const isNew = safety.ghost.golden.lastIndex === 0;
  const size = isNew ? slots.length : rng.between(quorum, slots.length);
  const joined = sound.filter(({ slot }) => slot === fragile).map(({ slot }) => slot);
  const drawn = [...rng.shuffled(slots).slice(0, size), ...joined];
  // The only whole copy must not stay down.
  const core = [drawn, [...slots, ...joined]].find((each) => !needsRescue(simulation, each));
  return (core ?? drawn).toSorted((a, b) => a - b);
}

/** Whether no member waits for a coordinator that has lost its disk. An operator would have to delete all disks. */
function canBootstrap(processes: readonly SimProcess[]): boolean {
  const disks = processes.map(({ disk }) => disk.durable);
  const coordinator = disks[0]?.storageId.slice(0, 8);
  return disks.every(({ bootstrap }) => {
    const first = bootstrap?.members[0]?.id;
    return first === undefined || first.endsWith(`/${coordinator}`);
  });
}

/** Returns the nodes with a disk that does not belong to the cluster. They run, but must not disturb the others. */
function waitingMembers({ processes, safety }: Simulation): readonly number[] {
  const { configuration, openConfigurations } = safety.ghost;
  if (configuration === undefined) return [];
  const known = new Set([
    ...openConfigurations.flatMap((each) => membersOf(each).map(({ id }) => id)),
    ...(configuration.removed ?? []),
  ]);
  return processes
    .filter(({ disk, isDamaged }) => {
      const view = safety.ghost.viewOn(disk.durable);
      // A member that was removed does not wait: it stops. It may have been removed before it had any data.
      return !isDamaged && (view === undefined || !known.has(view.id));
    })
    .map(({ slot }) => slot);
}

/** `leader-elected`: a member that waits until the cluster admits it says so. */
function checkWaiting({ processes, safety }: Simulation, waiting: readonly number[]): void {
  for (const slot of waiting) {
    if (processes[slot]?.node?.status().waitingFor !== undefined) continue;
    safety.report(
      "leader-elected",
      `n${slot + 1} is not in the cluster, but does not say what it waits for`,
      slot,
    );
  }
}

/**
 * Whether a node has met damage, a second copy was damaged or lost, and none of these nodes has a whole copy. A node with such a copy votes,
 * has met no damage, and can catch up from the log of each other one. It may be down, because it is about to start.
 */
function needsRescue(
  { processes, safety, schedule }: Simulation,
  core: readonly number[],
): boolean {
  const { ghost, messages } = safety;
  const index = Math.max(...processes.map(({ node }) => node?.state.log.compacted.index ?? 0));
  const compacted = { index, term: ghost.golden.termAt(index) ?? 0 };
  const isWhole = ({ slot, node, disk, incarnation, isDamaged }: SimProcess): boolean =>
    core.includes(slot) &&
    incarnation?.hasReadRot !== true &&
    (node === undefined
      ? !isDamaged && slot !== schedule.stateOnDisk?.fragile && disk.durable.holds(compacted)
      : node.state.lastApplied >= index) &&
    ghost.configuration?.voters.some(({ id }) => id === ghost.viewOn(disk.durable)?.id) === true;
  const damaged = processes.find(({ incarnation }) => incarnation?.hasReadRot === true);
  const isSecondGone =
    messages.rotten.size > 1 || processes.some((each) => each !== damaged && lacksState(each));
  return damaged !== undefined && isSecondGone && !processes.some(isWhole);
}

function lacksState({ hasLostState, node }: SimProcess): boolean {
  if (!hasLostState) return false;
  return node === undefined || node.state.lastApplied < node.state.log.compacted.index;
}

function heal(simulation: Simulation, core: readonly number[]): void {
  const { nemesis, network, clients, processes } = simulation;
  nemesis.freeze();
  // Clients must make progress even if they outnumber the sessions, so this limit stays until each has made a call.
  restoreLimits(simulation.limits, "maxSessions");
  network.heal();
  clients.healAll();
  network.addresses.correctEndpoints();
  // If no copy is whole, only an operator can help. A restart with a healed disk stands for that.
  const isRescued = needsRescue(simulation, core);
  for (const process of processes) {
    const isRotten = isRescued && process.incarnation?.hasReadRot === true;
    if (isRotten && simulation.excuses.allow("damagedCopies")) simulation.crash(process.slot);
    process.healDisks();
    process.extraCostUs = 0;
    process.applyUs = 0;
    process.setTurnCost(0);
    if (process.incarnation !== undefined) simulation.scheduler.resume(process.incarnation.actor);
    process.oscillator.drift(0);
    // A node that has met a fault, or has read damaged data, is about to stop.
    const { isHurt, isStopping } = process.incarnation ?? {};
    if (process.node === undefined || isHurt === true || isStopping === true)
      simulation.crash(process.slot);
    // The bounds of this phase are for the usual options.
    process.keepsUsualOptions = true;
    if (process.hasOtherOptions) simulation.crash(process.slot);
    // Each of these crashes can have damaged the state again.
    process.healDisks();
    if (core.includes(process.slot)) simulation.start(process.slot);
    else simulation.crash(process.slot);
  }
  simulation.freeze();
}

function states(
  simulation: Simulation,
  core: readonly number[],
): (Readonly<RaftState> | undefined)[] {
  return core.map((slot) => simulation.processes[slot]?.node?.state);
}

function isLed(simulation: Simulation, core: readonly number[]): boolean {
  const all = states(simulation, core);
  const leader = all.find((state) => state?.role === "leader");
  return (
    leader !== undefined &&
    all.every(
      (state) => state?.leader === leader.options.id && state.currentTerm === leader.currentTerm,
    )
  );
}

/** Number of entries that some node has and not every node has applied. */
function backlog(simulation: Simulation, core: readonly number[]): number {
  const up = states(simulation, core).filter((state) => state !== undefined);
  const applied = Math.min(...up.map(({ lastApplied }) => lastApplied));
  return Math.max(0, ...up.map(({ log }) => log.lastIndex - applied));
}

function areEqual(simulation: Simulation, core: readonly number[]): boolean {
  const last = simulation.safety.ghost.golden.lastIndex;
  return states(simulation, core).every(
    (state) => state?.lastApplied === last && state.log.lastIndex === last,
  );
}

function leaderOf(simulation: Simulation): string {
  const slot = simulation.leader();
  const state = slot === undefined ? undefined : simulation.processes[slot]?.node?.state;
  return state === undefined ? "none" : `${state.options.id} in term ${state.currentTerm}`;
}

/** `no-forgotten-work`: nodes at rest hold no unfinished work. Returns the first node that does. */
function unrest(
  simulation: Simulation,
  core: readonly number[],
): { readonly slot: number; readonly text: string } | undefined {
  for (const slot of core) {
    const incarnation = simulation.processes[slot]?.incarnation;
    const state = incarnation?.node?.state;
    if (state === undefined || incarnation === undefined) continue;
    const { durability, leadership } = state;
    const problems = [
      ...(durability.held.length > 0
        ? [`${durability.held.length} messages wait for a disk write`]
        : []),
      ...(durability.inFlight.length > 0
        ? [`${durability.inFlight.length} writes are in flight`]
        : []),
      ...((leadership?.reads.length ?? 0) > 0 ? ["reads are waiting"] : []),
      ...((leadership?.uncommittedBytes ?? 0) > 0
        ? [`${leadership?.uncommittedBytes} bytes count as uncommitted`]
        : []),
      ...(incarnation.clock.timers > 4 + core.length
        ? [`${incarnation.clock.timers} timers are active`]
        : []),
    ];
    if (problems.length > 0)
      return { slot, text: `at rest, on n${slot + 1}: ${problems.join("; ")}` };
  }
  return undefined;
}

function stateText(simulation: Simulation, core: readonly number[]): string {
  const texts = states(simulation, core).map((state) =>
    state === undefined
      ? "down"
      : `${state.options.id} has applied ${state.lastApplied} of ${state.log.lastIndex}`,
  );
  return `${texts.join(", ")}; ${simulation.safety.ghost.golden.lastIndex} is committed`;
}

function names(core: readonly number[]): string {
  return core.map((slot) => `n${slot + 1}`).join(", ");
}
