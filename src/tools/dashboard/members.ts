/** Asks all members for their status, and combines the answers to one view of the cluster. */

import { MemberClient, type RemoteStatus } from "../../raft/client/index.ts";
import { isRaftError, messageOf } from "../../raft/errors.ts";
import type { ClientLink, Clock } from "../../raft/index.ts";
import type { MemberStatus } from "../../index.ts";
import type { Control, Member, StateCheck } from "./state.ts";

const STALLED = "stores no entries: its disk hangs, or the network loses large packets (MTU)";
const CUT_OFF = "answers this page, but has no contact with the leader";

/** The last answer from one address. */
export interface Answer {
  readonly address: string;
  /** `undefined` if nothing has answered yet. */
  readonly status: RemoteStatus | undefined;
  readonly isAnswering: boolean;
  /** The reason why nothing answers. */
  readonly problem: string | undefined;
}

/**
 * Returns the leader's member list. Without a leader, uses the member with the highest commit index. Returns `before` if no member answers.
 */
export function knownMembers(
  answers: readonly Answer[],
  before: readonly MemberStatus[],
): readonly MemberStatus[] {
  const statuses = answers
    .filter(({ isAnswering }) => isAnswering)
    .flatMap(({ status }) => (status === undefined || status.members.length === 0 ? [] : [status]));
  const newest = statuses.toSorted((a, b) => b.commitIndex - a.commitIndex)[0];
  return (leaderOf(statuses) ?? newest)?.members ?? before;
}

/** Returns the name of the state machine that the known members run, or `undefined` if none of them has answered. */
export function stateMachineOf(
  answers: readonly Answer[],
  known: readonly MemberStatus[],
): string | undefined {
  const statuses = known.flatMap((member) => answerOf(member, answers)?.status ?? []);
  return (leaderOf(statuses) ?? statuses[0])?.stateMachine;
}

/** Returns the last comparison of the states that any member knows of. */
export function checkOf(answers: readonly Answer[]): StateCheck | undefined {
  const [last] = answers
    .flatMap(({ status }) => status?.verification ?? [])
    .toSorted((a, b) => b.term - a.term || b.number - a.number);
  if (last === undefined) return undefined;
  const namesWith = (wanted: string) =>
    last.members.flatMap(({ id, result }) => (result === wanted ? id : []));
  return {
    outcome: last.outcome,
    time: last.time,
    differing: namesWith("differs"),
    unchecked: namesWith("unchecked"),
  };
}

/** Returns the leader with the highest term: an older one may not know yet that it was replaced. */
function leaderOf(statuses: readonly RemoteStatus[]): RemoteStatus | undefined {
  const leaders = statuses.filter(({ role }) => role === "leader");
  return leaders.toSorted((a, b) => b.currentTerm - a.currentTerm)[0];
}

/** Returns the answer of a known member. Its endpoint can differ from the address that the members use among themselves. */
export function answerOf(
  { id, address }: Pick<MemberStatus, "id" | "address">,
  answers: readonly Answer[],
): Answer | undefined {
  const own = answers.filter(({ status }) => status?.id === id);
  return (
    own.find(({ isAnswering }) => isAnswering) ??
    own[0] ??
    answers.find((answer) => answer.status === undefined && answer.address === address)
  );
}

/**
 * Returns all members in order of their names, then the nodes that answer but do not belong to the cluster. If no member has ever answered,
 * returns one entry per address.
 */
export function viewOf(
  answers: readonly Answer[],
  known: readonly MemberStatus[],
  controls: ReadonlyMap<string, Control> | undefined,
): readonly Member[] {
  const control = (id: string): Control | undefined => controls?.get(id);
  const leader = leaderOf(answers.flatMap(({ status }) => status ?? []));
  const current = leaderOf(
    answers.flatMap(({ status, isAnswering }) => (isAnswering && status) || []),
  );
  const members = known.map((member): Member => {
    const answer = answerOf(member, answers);
    const kind = member.learner ? "learner" : "voter";
    // A new leader does not know yet which entries the member has, but the member does.
    const missing = (leader?.lastIndex ?? 0) - (answer?.status?.lastIndex ?? 0);
    const behind = member.entriesBehind && Math.min(member.entriesBehind, Math.max(0, missing));
    const view = memberFrom(member, kind, behind, answer, control(member.id));
    if (current !== undefined && hasNoContact(view, member, current))
      return { ...view, isCutOff: true, behind: undefined, problem: view.problem ?? CUT_OFF };
    return member.stalled ? { ...view, problem: view.problem ?? STALLED } : view;
  });
  const others = answers.flatMap((answer): readonly Member[] => {
    const { status, address, isAnswering } = answer;
    if (known.some(({ id }) => id === status?.id)) return [];
    // Hide an address that does not answer, because it may be a second address of a known member.
    if (!isAnswering && known.length > 0) return [];
    const id = status?.id ?? address;
    return [memberFrom({ id, address }, "outsider", undefined, answer, control(id))];
  });
  return [...members.toSorted(byName), ...others.toSorted(byName)];
}

/** Either side can notice first, and a link can fail in one direction. `known` is the leader's report about the member. */
function hasNoContact(member: Member, known: MemberStatus, leader: RemoteStatus): boolean {
  if (member.state === "unreachable" || member.id === leader.id) return false;
  return member.leader !== leader.id || (known.lastContactMs ?? 0) > UNREACHABLE_AFTER_MS;
}

const collator = new Intl.Collator("en", { numeric: true });

function byName(a: Member, b: Member): number {
  return collator.compare(a.id, b.id);
}

function memberFrom(
  { id, address }: Pick<Member, "id" | "address">,
  kind: Member["kind"],
  behind: number | undefined,
  answer: Answer | undefined,
  control: Control | undefined,
): Member {
  const status = answer?.status;
  // A process that was killed or paused a moment ago would still count as answering, so its known state takes precedence.
  const isHeld = control === "killed" || control === "paused" || control === "ended";
  const isAnswering = answer?.isAnswering === true && !isHeld;
  return {
    id,
    address,
    kind,
    state: isAnswering && status !== undefined ? status.role : "unreachable",
    term: status?.currentTerm ?? 0,
    leader: isAnswering ? status?.leaderHint?.id : undefined,
    isCutOff: false,
    failureTolerance: isAnswering ? status?.failureTolerance : undefined,
    isFull: isAnswering && (status?.space === "full" || status?.space === "exhausted"),
    log: status && {
      first: status.firstIndex,
      last: status.lastIndex,
      applied: status.lastApplied,
      snapshot: status.snapshotIndex,
    },
    disk: status?.disk,
    // Hide the lag of a member that is unreachable or restoring. On an idle cluster, it would be 0, and the member would look up to date.
    behind: isAnswering && status?.progress === undefined ? behind : undefined,
    problem: isHeld
      ? undefined
      : isAnswering
        ? (status?.progress ?? status?.waitingFor)
        : answer?.problem,
    control,
  };
}

// Asks one member for its status, again and again.

/** Maximum time without an answer until a member counts as unreachable. */
export const UNREACHABLE_AFTER_MS = 2000;

/** The endpoint that passes the questions on to the member `id`. */
interface Relay {
  readonly endpoint: string;
  readonly id: string;
}

export class Probe {
  readonly address: string;
  /** The last status that has arrived. */
  status: RemoteStatus | undefined;
  readonly relay: Relay | undefined;
  readonly #client: MemberClient;
  readonly #clock: Clock;
  readonly #startedAt: number;
  #answeredAt = -Infinity;
  #problem = "it has not answered yet";
  #isAsking = false;

  constructor(address: string, link: ClientLink, clock: Clock, relay?: Relay) {
    const options = { link, clock, timeoutMs: UNREACHABLE_AFTER_MS };
    this.#client = MemberClient.connect(relay?.endpoint ?? address, options);
    this.relay = relay;
    this.address = address;
    this.#clock = clock;
    this.#startedAt = clock.now();
  }

  /** Whether the member has answered recently. */
  get isAnswering(): boolean {
    return this.#clock.now() - this.#answeredAt < UNREACHABLE_AFTER_MS;
  }

  /** Whether it is too early to say that the member does not answer. */
  get isNew(): boolean {
    return this.status === undefined && this.#clock.now() - this.#startedAt < UNREACHABLE_AFTER_MS;
  }

  /** The reason why the member does not answer. */
  get problem(): string | undefined {
    return this.isAnswering ? undefined : this.#problem;
  }

  /** Resolves when the member has answered or the attempt has failed. Does nothing while an earlier attempt is in progress. */
  async ask(): Promise<void> {
    if (this.#isAsking) return;
    this.#isAsking = true;
    try {
      this.status = await this.#client.status(this.relay?.id);
      this.#answeredAt = this.#clock.now();
      this.#problem = "it has stopped answering";
    } catch (error) {
      // A timeout says nothing new: the member accepts connections without answering.
      if (!isRaftError(error, "RAFT_TIMEOUT")) this.#problem = messageOf(error);
    } finally {
      this.#isAsking = false;
    }
  }

  close(): Promise<void> {
    return this.#client.close();
  }
}
