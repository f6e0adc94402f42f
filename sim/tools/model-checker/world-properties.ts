/**
 * Checks the properties that concern several servers, with the names of the list in `docs/reference/simulator.md`. Most can be
 * checked in a single world, from the logs and disks of all servers. Only the leader of each term and the committed
 * entries have to be remembered (`Past`).
 */

import type {
  Configuration,
  Entry,
  EntryId,
  LoggedConfiguration,
  Member,
  NodeId,
  Term,
} from "../../../src/core/types.ts";
import { canDisagree } from "../../simulator/safety/configuration.ts";
import { idText, isQuorum, sameEntry } from "../../simulator/safety/ghost.ts";
import type { Disk } from "./disk.ts";
import { must, Violation } from "./violation.ts";
import type { Move, Server } from "./server.ts";

/** The history that the servers themselves need not remember. */
export interface Past {
  readonly leaders: ReadonlyMap<Term, NodeId>;
  /** The committed entries from index 1 on. `commitTerm` is the term of the server that first committed the entry. */
  readonly golden: readonly { readonly entry: Entry; readonly commitTerm: Term }[];
  /** The configuration before the first entry. */
  readonly configuration: Configuration;
}

/** Checks what two servers know of each other, and whether their logs agree. */
export function checkPair(one: Server, other: Server): void {
  checkSameLog(one, other);
  checkMatch(one, other);
  checkMatch(other, one);
}

/**
 * Returns everything that the checks of other servers read from this one, except the term and the vote: the entries in its
 * log and on its disks.
 */
export function traceOf(server: Server): string {
  const { log } = server.state;
  const disks = disksOf(server).map(({ snapshot, compacted, entries }) => [
    snapshot.lastIncluded.index,
    compacted,
    entries.map(({ term }) => term),
  ]);
  return JSON.stringify([log.compacted, log.lastIndex, log.runs, disks]);
}

/** Whether a server has entries on its disk that it lacks after a move. */
export function losesEntries(before: Server, after: Server): boolean {
  return disksOf(before).some(({ entries }) => entries.some((entry) => !holds(after, entry)));
}

/** Whether `checkMove` has anything to check. Otherwise the history stays the same. */
export function concernsHistory(before: Server, after: Server): boolean {
  const [old, now] = [before.state, after.state];
  const isChanged = old.configurations.at(-1)?.index !== now.configurations.at(-1)?.index;
  return isElected(before, after) || old.commitIndex !== now.commitIndex || isChanged;
}

function isElected(before: Server, after: Server): boolean {
  return (
    after.isLeader && (!before.isLeader || before.state.currentTerm !== after.state.currentTerm)
  );
}

/**
 * Checks the move that has changed `before` to `after`, which is one of `servers`. Returns the new history.
 */
export function checkMove(
  servers: readonly Server[],
  past: Past,
  before: Server,
  after: Server,
  move: Move,
): Past {
  let { leaders, golden } = past;
  const { configuration } = past;
  if (isElected(before, after)) {
    checkElected(servers, past, after);
    leaders = new Map(leaders).set(after.state.currentTerm, after.id);
  }
  if (after.state.commitIndex !== before.state.commitIndex)
    golden = checkCommit(servers, golden, before, after, move);
  if (after.state.configurations !== before.state.configurations)
    checkConfigurations(before, after);
  return leaders === past.leaders && golden === past.golden
    ? past
    : { leaders, golden, configuration };
}

/** `valid-configuration`: a leader changes the voters only after the last such change is committed, and the quorums overlap. */
function checkConfigurations(before: Server, after: Server): void {
  if (!after.isLeader) return;
  const all = configurationsDuring(before, after);
  for (const [at, next] of all.slice(1).entries()) {
    const last = all[at] ?? next;
    const isSame = votersText(last.configuration) === votersText(next.configuration);
    must(
      isSame || last.index <= after.state.commitIndex,
      "valid-configuration",
      () => `${after.id} changes the voters before entry ${last.index} is committed`,
    );
    must(
      !canDisagree(last.configuration, next.configuration),
      "valid-configuration",
      () => `${after.id} appends entry ${next.index}, whose quorums do not overlap with the last`,
    );
  }
}

function votersText({ voters, votersOutgoing }: Configuration): string {
  return JSON.stringify([voters, votersOutgoing]);
}

/** Returns the configurations that were active during a move, oldest first. */
function configurationsDuring(before: Server, after: Server): readonly LoggedConfiguration[] {
  const first = before.state.configurations.at(-1)?.index ?? 0;
  return after.state.configurations.filter(({ index }) => index >= first);
}

/** `log-matching`: if two logs have an entry with the same index and term, they are equal up to that entry. */
function checkSameLog(one: Server, other: Server): void {
  const first = Math.max(one.state.log.compacted.index, other.state.log.compacted.index) + 1;
  let isSame = false;
  for (
    let index = Math.min(one.state.log.lastIndex, other.state.log.lastIndex);
    index >= first;
    index -= 1
  ) {
    const [a, b] = [one.entryAt(index), other.entryAt(index)];
    if (a === undefined || b === undefined)
      throw new Violation("log-without-gaps", `entry ${index} is missing`);
    isSame ||= a.term === b.term;
    const text = `${one.id} has entry ${idText(a)} where ${other.id} has ${idText(b)}, but they have a later entry in common`;
    must(!isSame || sameEntry(a, b), "log-matching", () => text);
  }
}

/** `one-leader-per-term`, `leader-completeness` and `elected-by-quorum`, for a new leader. */
function checkElected(servers: readonly Server[], { leaders, golden }: Past, leader: Server): void {
  const { currentTerm: term, log, leadership, configurations } = leader.state;
  const former = leaders.get(term);
  must(
    former === undefined,
    "one-leader-per-term",
    () => `${former} and ${leader.id} both lead term ${term}`,
  );
  // A server that is in a later term by now may have voted in this one.
  const voted = (id: NodeId): boolean =>
    disksOf(find(servers, id)).some(
      ({ hardState: { currentTerm, votedFor } }) =>
        currentTerm > term || (currentTerm === term && votedFor === leader.id),
    );
  const first = leadership?.firstIndex ?? 0;
  const active = configurations.findLast(({ index }) => index < first)?.configuration;
  must(
    active !== undefined && isQuorum(active, voted),
    "elected-by-quorum",
    () => `${leader.id} leads term ${term} without the votes of a majority`,
  );
  for (const { entry, commitTerm } of golden) {
    if (commitTerm >= term || entry.index <= log.compacted.index) continue;
    must(
      leader.entryAt(entry.index)?.term === entry.term,
      "leader-completeness",
      () =>
        `${leader.id} leads term ${term} without entry ${idText(entry)}, which was committed in term ${commitTerm}`,
    );
  }
}

/** `same-committed-entries` and `commit-rule`, for newly committed entries. Returns all committed entries. */
function checkCommit(
  servers: readonly Server[],
  golden: Past["golden"],
  before: Server,
  after: Server,
  move: Move,
): Past["golden"] {
  const { commitIndex, currentTerm, log, snapshot } = after.state;
  const from = move.type === "crash" ? 0 : before.state.commitIndex;
  const found = [...golden];
  for (let index = Math.max(from, log.compacted.index) + 1; index <= commitIndex; index += 1) {
    const entry = after.entryAt(index);
    if (entry === undefined)
      throw new Violation(
        "sound-indexes",
        `${after.id} has committed entry ${index}, but does not have it`,
      );
    const known = found[index - 1]?.entry;
    if (known === undefined) {
      checkOnQuorum(servers, configurationsDuring(before, after), after, entry);
      found.push({ entry, commitTerm: currentTerm });
    } else {
      must(
        sameEntry(known, entry),
        "same-committed-entries",
        () =>
          `${after.id} has committed entry ${idText(entry)}, but another server has committed ${idText(known)}`,
      );
    }
  }
  const isCounted = before.isLeader && after.isLeader && commitIndex > before.state.commitIndex;
  const term = after.entryAt(commitIndex)?.term ?? currentTerm;
  must(
    !isCounted || term === currentTerm,
    "commit-rule",
    () =>
      `${after.id} leads term ${currentTerm} and commits entry ${commitIndex}.${term} of an earlier term by counting replicas`,
  );
  const { lastIncluded } = snapshot;
  must(
    lastIncluded.index === 0 || found[lastIncluded.index - 1]?.entry.term === lastIncluded.term,
    "faithful-snapshots",
    () => `${after.id} has a snapshot up to ${idText(lastIncluded)}, which was never committed`,
  );
  return found.length === golden.length ? golden : found;
}

/** `commit-rule`: a committed entry is on the disks of a majority. */
function checkOnQuorum(
  servers: readonly Server[],
  configurations: readonly LoggedConfiguration[],
  { id }: Server,
  entry: EntryId,
): void {
  must(
    configurations.some(({ configuration }) =>
      isQuorum(configuration, (each) => holds(find(servers, each), entry)),
    ),
    "commit-rule",
    () => `${id} has committed entry ${idText(entry)}, which is not on the disks of a majority`,
  );
}

/**
 * `commits-stay-durable`: committed entries stay on the disks of a majority. If the last committed configuration is joint, a majority of one
 * side is enough: every leader needs votes from both sides, or the next configuration has only this side.
 */
export function checkStillDurable(
  servers: readonly Server[],
  { golden, configuration: first }: Past,
): void {
  const last = golden.findLast(({ entry }) => entry.kind === "configuration")?.entry;
  const { voters, votersOutgoing } = last?.kind === "configuration" ? last.configuration : first;
  for (const { entry } of golden) {
    const isOnMajorityOf = (side: readonly Member[]): boolean =>
      2 * side.filter(({ id }) => holds(find(servers, id), entry)).length > side.length;
    must(
      isOnMajorityOf(voters) || isOnMajorityOf(votersOutgoing),
      "commits-stay-durable",
      () => `entry ${idText(entry)} is committed, but no longer on the disks of a majority`,
    );
  }
}

/**
 * `sound-indexes`: a peer has all entries up to its matchIndex on its disk, unless it follows a later leader by now. `no-forgotten-work`: the
 * entries in flight to a peer come before its nextIndex.
 */
function checkMatch(leader: Server, peer: Server): void {
  const { id } = peer;
  const { leadership, currentTerm, log } = leader.state;
  const progress = leadership?.progress.get(id);
  if (progress === undefined) return;
  const { matchIndex, nextIndex, inflight } = progress;
  const lastInflight = inflight.at(-1)?.lastIndex ?? 0;
  must(
    lastInflight < nextIndex,
    "no-forgotten-work",
    () =>
      `${leader.id} has entry ${lastInflight} in flight to ${id}, but its nextIndex is ${nextIndex}`,
  );
  const isLater = disksOf(peer).some(({ hardState }) => hardState.currentTerm > currentTerm);
  if (matchIndex <= log.compacted.index || isLater) return;
  const entry = leader.entryAt(matchIndex);
  if (entry === undefined)
    throw new Violation(
      "sound-indexes",
      `the matchIndex of ${id} is ${matchIndex}, but the leader ${leader.id} does not have that entry`,
    );
  must(
    holds(peer, entry),
    "sound-indexes",
    () =>
      `the matchIndex of ${id} on the leader ${leader.id} is at entry ${idText(entry)}, which is not on the disk of ${id}`,
  );
}

function holds(server: Server, { term, index }: EntryId): boolean {
  return disksOf(server).some(
    (disk) => index <= disk.snapshot.lastIncluded.index || disk.termAt(index) === term,
  );
}

/** Returns the disk of a server, and the one that it has lost. */
function disksOf({ disk, lostDisk }: Server): readonly Disk[] {
  return lostDisk === undefined ? [disk] : [disk, lostDisk];
}

function find(servers: readonly Server[], id: NodeId): Server {
  const server = servers.find((each) => each.id === id);
  if (server === undefined) throw new RangeError(`there is no ${id}`);
  return server;
}
