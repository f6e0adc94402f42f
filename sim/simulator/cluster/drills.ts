/**
 * Drills at the end of the liveness phase. Each one gives a single node of a healthy cluster a fault that the others must not
 * notice for long. Among random faults, such a mistake stays hidden: the next fault or the next write repairs it.
 *
 * - A follower fails for a while, and may be told that its leader is gone. The leader stays (`stable-leader`), and the follower catches up although no client writes (`members-converge`).
 *   So do the watches of a definition (`consistent-watches`).
 * - The links of the leader lose large messages, or one kind of message, for good. The others go on without it (`calls-answered`).
 */

import type { RaftState } from "../../../src/core/state.ts";
import type { PeerLink } from "../network/network.ts";
import { configurationIn, isQuorum } from "../safety/ghost.ts";
import { SMALL_BYTES } from "../schedule/action.ts";
import { Rng } from "../util/random.ts";
import type { Simulation } from "./simulation.ts";

/** Time limit for the others to commit an entry, in minimum election timeouts. */
const COMMIT_WITHIN = 80;

/** Duration of the fault of a follower, in minimum election timeouts. Its election timer expires several times. */
const FOLLOWER_FAILS_FOR = 5;

/** A fault of the links between one node and the others. `SimNetwork.heal` ends it. */
interface LinkFault {
  readonly text: string;
  readonly out?: (link: PeerLink) => void;
  readonly in?: (link: PeerLink) => void;
}

const cut = (link: PeerLink): void => link.cut();

const OF_LEADERS: readonly LinkFault[] = [
  { text: "cannot send large messages", out: (link) => link.limitSize(SMALL_BYTES) },
  { text: "cannot send appends", out: (link) => link.filter(["AppendEntries"]) },
  { text: "gets no acknowledgements", in: (link) => link.filter(["AppendEntriesResponse"]) },
];

const OF_FOLLOWERS: readonly LinkFault[] = [
  { text: "was cut off", out: cut, in: cut },
  { text: "received nothing", in: cut },
  { text: "could send nothing", out: cut },
  { text: "received no large messages", in: (link) => link.limitSize(SMALL_BYTES) },
  { text: "received no heartbeats", in: (link) => link.filter(["Heartbeat"]) },
  { text: "could not acknowledge", out: (link) => link.filter(["AppendEntriesResponse"]) },
];

/** Waits until all nodes have the same state, or reports `members-converge` with these words before the states. */
type Agree = (situation: string) => Promise<void>;

/** Runs the drills for which the nodes of `core`, which are at rest, have a voter to spare. */
export async function runDrills(
  simulation: Simulation,
  core: readonly number[],
  agree: Agree,
): Promise<void> {
  const rng = new Rng(simulation.schedule.seed, "drills");
  for (const drill of [failFollower, breakLeader]) {
    const slot = simulation.leader();
    const state = slot === undefined ? undefined : simulation.processes[slot]?.node?.state;
    if (slot === undefined || state === undefined || simulation.safety.violation !== undefined)
      return;
    await drill({ simulation, core, agree, rng, leader: slot, state });
  }
}

interface Drill {
  readonly simulation: Simulation;
  readonly core: readonly number[];
  readonly agree: Agree;
  readonly rng: Rng;
  /** The node that leads at the start, and its state. */
  readonly leader: number;
  readonly state: Readonly<RaftState>;
}

async function failFollower(drill: Drill): Promise<void> {
  const { simulation, core, rng, leader, state } = drill;
  const { scheduler, network, safety, workload } = simulation;
  const followers = core.filter((slot) => slot !== leader && canSpare(drill, slot));
  if (followers.length === 0) return;
  const follower = rng.pick(followers);
  const { currentTerm: term, options } = state;
  const fault = rng.chance(200_000) ? undefined : rng.pick(OF_FOLLOWERS);

  if (fault === undefined) simulation.crash(follower);
  else apply(drill, fault, follower);
  if (simulation.schedule.reportsCrashes === true) network.reportGone(leader, [follower]);
  // Without writes, the follower could win an election. After many, it needs a snapshot.
  workload.burst(leader, rng.pick([0, 1, 3, 30]));
  await scheduler.run(scheduler.nowUs + 1000 * FOLLOWER_FAILS_FOR * options.electionTimeoutMs);
  network.heal();
  simulation.start(follower);
  const situation = `n${follower + 1} ${fault?.text ?? "was down"} for a while`;
  await drill.agree(`${situation}, and no client has written since: `);
  await scheduler.run(scheduler.nowUs + 1000 * options.electionTimeoutMs);
  workload.checkIdle?.();

  // A crash or a restart changes the shares of the releases. If another one becomes active, the leader hands over.
  const releaseAt = (slot: number) => simulation.processes[slot]?.release;
  const nextLeader = simulation.leader() ?? follower;
  const isProtected = options.preVote && options.checkQuorum;
  if (!isProtected || (state.role === "leader" && state.currentTerm === term)) return;
  if (fault === undefined && releaseAt(nextLeader) !== releaseAt(leader))
    return void safety.excuses.allow("otherRelease");
  safety.report(
    "stable-leader",
    `n${leader + 1} has lost its leadership only because ${situation}`,
    leader,
  );
}

async function breakLeader(drill: Drill): Promise<void> {
  const { simulation, rng, leader, state } = drill;
  const { scheduler, network, safety, workload } = simulation;
  if (!canSpare(drill, leader)) return;
  const { electionTimeoutMs } = state.options;
  const fault = rng.pick(OF_LEADERS);

  apply(drill, fault, leader);
  workload.burst(leader, 2);
  await scheduler.run(scheduler.nowUs + 1000 * electionTimeoutMs);
  const { commitIndex } = state;
  const goesOn = (): boolean => safety.ghost.golden.lastIndex > commitIndex;
  const untilUs = scheduler.nowUs + 1000 * COMMIT_WITHIN * electionTimeoutMs;
  if (state.log.lastIndex > commitIndex && !(await scheduler.run(untilUs, goesOn))) {
    const text = `n${leader + 1} ${fault.text}, and the others commit nothing for ${COMMIT_WITHIN} election timeouts`;
    return safety.report("calls-answered", text, leader);
  }
  network.heal();
  await drill.agree(`n${leader + 1} could not lead for a while: `);
}

/** Whether the other nodes of the core are a quorum. */
function canSpare({ simulation, core, state }: Drill, spared: number): boolean {
  const ids = core
    .filter((slot) => slot !== spared)
    .map((slot) => simulation.processes[slot]?.node?.state.options.id);
  return isQuorum(configurationIn(state), (id) => ids.includes(id));
}

function apply({ simulation: { network }, core }: Drill, fault: LinkFault, slot: number): void {
  for (const other of core.filter((each) => each !== slot)) {
    fault.out?.(network.link(slot, other));
    fault.in?.(network.link(other, slot));
  }
}
