/**
 * The leader's side of verification: it decides when a check is due, asks all members for their checksums, and sends them the result.
 *
 * A check needs no log entry. The leader names its last log index. No member can have applied a later entry yet, and each one pauses `apply` there
 * to capture its state. If a member gets the request too late, the leader begins again.
 */

import { membersOf } from "../../../core/membership.ts";
import { hasQuorum } from "../../../core/quorum.ts";
import { configurationOf } from "../../../core/state.ts";
import type { NodeId } from "../../../core/types.ts";
import { rejection, type RaftError } from "../../errors.ts";
import type {
  ChecksumReport,
  ChecksumRequest,
  VerdictMessage,
} from "../../interfaces/transport.ts";
import type { MemberVerdict, Verification } from "../../interfaces/verification.ts";
import { MISSED } from "./checksum.ts";
import { verdictFor, verdictOf, withoutKeys, type Finding } from "./verdict.ts";
import type { Host, PartSettings } from "../part.ts";
import { BUSY, JUMP_MS } from "../sleep.ts";

/**
 * Durations in election timeouts: how long a member may be silent, how long it may make no progress, and how often the result is resent.
 */
export const SILENT_TIMEOUTS = 10;
const STUCK_TIMEOUTS = 60;
const REPEAT_TIMEOUTS = 20;

/** A member may take this many times as long as the majority to compute its checksum, but always gets at least `STUCK_TIMEOUTS`. */
const SLOW_FACTOR = 5;

const MAX_RESTARTS = 3;

/** Maximum time in milliseconds until a cluster's first check, and until the next check after an inconclusive result. */
const SOON_MS = 600_000;

const ABSENT = "it does not respond";

/** The rest of the node, as far as the leader needs it. */
export interface CheckHost extends Pick<Host, "state" | "members" | "sleep"> {
  /** Returns the result of the last check that this member knows of. */
  readonly last: () => Verification | undefined;
  /** Returns the time in milliseconds for which this member has run, without its pauses. */
  readonly awakeMs: () => number;
  /** Sends a message to any member, including this member itself. */
  readonly send: (message: ChecksumRequest | VerdictMessage) => void;
}

interface Caller {
  resolve(verification: Verification): void;
  reject(error: RaftError): void;
}

/** A check in progress. Its times are those of `awakeMs`, because a paused leader can neither ask nor listen. */
interface Check {
  readonly request: Pick<ChecksumRequest, "term" | "number" | "index">;
  readonly startedAt: number;
  readonly restarts: number;
  readonly findings: Map<NodeId, Finding>;
  /** The members that have no result yet. */
  readonly working: Map<NodeId, { heardAt: number; progress: number; progressAt: number }>;
  /** A time of the clock, because the other members go on during a pause of the leader. */
  askedAt: number;
  majorityAt: number | undefined;
}

export class Checks {
  readonly #settings: PartSettings;
  readonly #host: CheckHost;
  readonly #startedAt: number;
  #check: Check | undefined;
  #number = 0;
  /** The callers that wait for the check in progress. Callers that arrive after its start wait in `#nextCallers`. */
  #callers: Caller[] = [];
  #nextCallers: Caller[] = [];
  #isWanted = false;
  #sentAt = -Infinity;
  /** When to look again whether a check is due. */
  #lookAt = Infinity;

  constructor(settings: PartSettings, host: CheckHost) {
    this.#settings = settings;
    this.#host = host;
    this.#startedAt = settings.clock.now();
  }

  /** Resolves with the result of the next check. This member must lead. */
  verify(): Promise<Verification> {
    this.#host.sleep.wake();
    return new Promise((resolve, reject) => void this.#nextCallers.push({ resolve, reject }));
  }

  /** See `Sleeper`. */
  get idleUntil(): number {
    if (!this.#isIdle) return BUSY;
    if (this.#host.state.leadership === undefined) return Infinity;
    return Math.min(this.#lookAt, this.#sentAt + this.#timeOf(REPEAT_TIMEOUTS));
  }

  /** Starts or continues a check. A leader calls it at least once per heartbeat interval. */
  onTurn(): void {
    const { leadership, currentTerm, now } = this.#host.state;
    if (leadership === undefined || currentTerm !== (this.#check?.request.term ?? currentTerm))
      return this.#isIdle
        ? undefined
        : this.end(rejection("RAFT_NOT_LEADER", "the leader has changed"));
    if (this.#check === undefined) {
      const leftMs = this.#msUntilDue(now);
      this.#lookAt = now + leftMs - JUMP_MS;
      if (leftMs <= 0) this.#begin(0);
    }
    if (this.#check !== undefined) this.#continue(this.#check);
    if (now >= this.#sentAt + this.#timeOf(REPEAT_TIMEOUTS)) this.#announce(this.#host.last());
  }

  onReport({ from, term, number, progress, checksum, problem }: ChecksumReport): void {
    const now = this.#host.awakeMs();
    const check = this.#check;
    this.#host.members.gone.delete(from);
    // A report with number 0 asks for a new check, because the last result does not cover the member's state.
    if (number === 0) this.#isWanted ||= check === undefined;
    const working = check?.working.get(from);
    if (working === undefined || term !== check?.request.term || number !== check.request.number)
      return;
    const isEarly = now < check.startedAt + this.#timeOf(2) && check.restarts < MAX_RESTARTS;
    if (problem === MISSED && isEarly) return this.#begin(check.restarts + 1);
    working.heardAt = now;
    if (progress > working.progress) Object.assign(working, { progress, progressAt: now });
    const finding = checksum ?? problem;
    if (finding !== undefined) settle(check, from, finding);
  }

  /** Schedules the last result to be sent again. Call it when a member connects, because it may have lost the result in a restart. */
  onPeer(): void {
    this.#sentAt = -Infinity;
  }

  /** Ends the check in progress, and rejects all callers. */
  end(error: RaftError): void {
    this.#check = undefined;
    this.#isWanted = false;
    for (const caller of [...this.#callers.splice(0), ...this.#nextCallers.splice(0)])
      caller.reject(error);
  }

  get #isIdle(): boolean {
    return this.#check === undefined && this.#nextCallers.length === 0;
  }

  #msUntilDue(now: number): number {
    if (this.#isWanted || this.#nextCallers.length > 0) return 0;
    const { clock, verifyEveryMs: everyMs, stateMachine } = this.#settings;
    const last = this.#host.last();
    const suspects =
      last?.outcome === "different"
        ? last.members.filter(({ mismatches }) => mismatches === 1)
        : [];
    if (suspects.some(({ result }) => result === "differs")) return 0;
    if (last !== undefined && this.#hasLostOneSide(last)) return 0;
    if (everyMs === 0 || stateMachine.records === undefined) return Infinity;
    const soonMs = Math.min(everyMs, SOON_MS);
    if (last === undefined) return this.#startedAt + soonMs - now;
    const isOpen =
      last.outcome === "incomplete" || last.members.some(({ mismatches }) => mismatches === 1);
    // The age is negative if the clock of an earlier leader was ahead. Only a large error makes a check due.
    const ageMs = clock.wallTime() - last.time;
    return ageMs < -everyMs ? 0 : (isOpen ? soonMs : everyMs) - ageMs;
  }

  /** Whether the last result is out of date, because all members that differed, or all members that agreed, have been removed. */
  #hasLostOneSide(last: Verification): boolean {
    if (!hasBothSides(last.members)) return false;
    const members = membersOf(configurationOf(this.#host.state));
    return !hasBothSides(members.flatMap(({ id }) => verdictFor(id, last) ?? []));
  }

  #begin(restarts: number): void {
    const { state, members } = this.#host;
    const now = this.#host.awakeMs();
    this.#number += 1;
    this.#isWanted = false;
    this.#callers.push(...this.#nextCallers.splice(0));
    const check: Check = {
      request: { term: state.currentTerm, number: this.#number, index: state.log.lastIndex },
      startedAt: now,
      restarts,
      findings: new Map(),
      working: new Map(),
      askedAt: -Infinity,
      majorityAt: undefined,
    };
    for (const { id } of membersOf(configurationOf(state))) {
      if (!members.isKnown(id)) check.findings.set(id, ABSENT);
      else check.working.set(id, { heardAt: now, progress: 0, progressAt: now });
    }
    this.#check = check;
    // Asks at once, before any message tells a member that later entries are committed.
    this.#ask(check);
  }

  #ask(check: Check): void {
    const from = this.#settings.raft.id;
    check.askedAt = this.#host.state.now;
    // A caller that waits for the next check must also wait for this one.
    const isAwaited = this.#callers.length + this.#nextCallers.length > 0;
    const haste = isAwaited && { isAwaited };
    for (const to of check.working.keys())
      this.#host.send({ type: "ChecksumRequest", from, to, ...check.request, ...haste });
  }

  #continue(check: Check): void {
    const now = this.#host.awakeMs();
    const configuration = configurationOf(this.#host.state);
    // The grace does not stretch this interval. Otherwise, when it ends, members that were not asked would count as silent.
    if (this.#host.state.now >= check.askedAt + this.#settings.raft.electionTimeoutMs) {
      const isDone = (id: NodeId): boolean => typeof check.findings.get(id) === "object";
      if (hasQuorum(configuration, isDone)) check.majorityAt ??= now;
      const stuckMs = this.#timeOf(STUCK_TIMEOUTS);
      const allowedMs = Math.max(
        stuckMs,
        SLOW_FACTOR * ((check.majorityAt ?? Infinity) - check.startedAt),
      );
      for (const [id, { heardAt, progressAt }] of check.working) {
        if (now > heardAt + this.#timeOf(SILENT_TIMEOUTS)) settle(check, id, ABSENT);
        else if (now > Math.min(progressAt + stuckMs, check.startedAt + allowedMs))
          settle(check, id, "it is too slow");
      }
      this.#ask(check);
    }
    if (check.working.size > 0 || check !== this.#check) return;
    const time = Math.max(0, Math.floor(this.#settings.clock.wallTime()));
    const verdict = verdictOf(configuration, check.findings, this.#host.last());
    const verification = { ...verdict, ...check.request, time };
    this.#check = undefined;
    for (const caller of this.#callers.splice(0)) caller.resolve(verification);
    this.#announce(withoutKeys(verification));
  }

  /** Sends the result to all members. It is called repeatedly, for members that have missed the message or were restarted. */
  #announce(verification: Verification | undefined): void {
    this.#sentAt = this.#host.state.now;
    if (verification === undefined) return;
    const from = this.#settings.raft.id;
    for (const { id: to } of membersOf(configurationOf(this.#host.state)))
      if (this.#host.members.isKnown(to))
        this.#host.send({
          type: "Verdict",
          from,
          to,
          verification,
        });
  }

  #timeOf(electionTimeouts: number): number {
    const { raft, load } = this.#settings;
    return electionTimeouts * Math.max(raft.electionTimeoutMs, load.graceMs / 2);
  }
}

function hasBothSides(members: readonly MemberVerdict[]): boolean {
  return (
    members.some(({ mismatches }) => mismatches > 0) &&
    members.some(({ mismatches }) => mismatches === 0)
  );
}

function settle({ working, findings }: Check, id: NodeId, finding: Finding): void {
  working.delete(id);
  findings.set(id, finding);
}
