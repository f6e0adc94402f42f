/**
 * Finds out whether the members have the same state, which Raft promises only if the state machine is deterministic and the disks are right.
 * This file runs on each member, and `checks.ts` on the leader. A member computes its checksum on request, keeps the last result, and goes
 * into quarantine if it has differed from a majority twice. It then still votes and stores entries, but answers no clients and sends its state
 * to no member.
 */

import { decode, encode } from "../../codec/msgpack.ts";
import { pack, unpackChecked, namedFields } from "../../codec/rules.ts";
import { QUARANTINE_MISMATCHES, verificationRule } from "../../codec/verification.ts";
import { membersOf } from "../../core/membership.ts";
import { configurationOf } from "../../core/state.ts";
import type { LogIndex, NodeId } from "../../core/types.ts";
import type { RaftError } from "../../errors.ts";
import type { MetadataChange } from "../../interfaces/state-machine.ts";
import type {
  ChecksumRequest,
  VerdictMessage,
  VerificationMessage,
} from "../../interfaces/transport.ts";
import type { Verification } from "../../interfaces/verification.ts";
import { verificationChannel } from "../../util/diagnostics-channels.ts";
import { trueOrFalse } from "../../util/check-options.ts";
import { ABSENT, Checks, SILENT_TIMEOUTS } from "./checks.ts";
import { IN_DOUBT, MISSED, Reading } from "./checksum.ts";
import { currentVerification } from "../../migrations/names.ts";
import { describeVerification, isDamaged, verdictFor } from "./verdict.ts";
import type { Handlers, Host, Part, PartSettings } from "../part.ts";

/** Format of the metadata entry in which a durable state saves the last result. So a restart neither ends a quarantine nor delays the next check. */
const metadataRule = namedFields({ verification: verificationRule, isOwn: trueOrFalse });
const VERIFIER_KEY = "verification";

export class Verifier implements Part {
  readonly moment = "after sending";
  readonly messages: Handlers<VerificationMessage> = {
    ChecksumRequest: (message) => this.#receive(message),
    ChecksumReport: (message) => this.#receive(message),
    Verdict: (message) => this.#receive(message),
  };
  /** Result of the last check that this member knows of, without the keys that differ. */
  last: Verification | undefined;
  /** Explains why this member answers no clients, if it is in quarantine. */
  quarantine: string | undefined;
  /** Whether members with a definition were found to differ, and have not agreed since. Either side may be the wrong one. */
  isDisputed = false;
  readonly checks: Checks;
  readonly #settings: PartSettings;
  readonly #node: Host;
  #reading: Reading | undefined;
  /** Whether this member's mismatches in the last result apply to its current state, and not to a state that was replaced. */
  #isOwn = false;
  /** Whether `#isOwn` is only a guess. A state in memory saves no metadata, so it is unknown whether its fault survived a restart. */
  #isAssumed = false;
  /** The last check in which the present state of this member took part. */
  #attended: Verification | undefined;

  /** `saved` is the metadata that the member has found at its start. */
  constructor(settings: PartSettings, node: Host, saved: ReadonlyMap<string, Uint8Array>) {
    this.#settings = settings;
    this.#node = node;
    this.checks = new Checks(settings, {
      state: node.state,
      members: node.members,
      last: () => this.last,
      send: (message) => this.#send(message),
    });
    const metadata = saved.get(VERIFIER_KEY);
    if (metadata === undefined) return;
    const { verification, isOwn } = unpackChecked(
      metadataRule,
      "metadata of the state",
      currentVerification(decode(metadata)),
    );
    this.#adopt(verification, isOwn);
  }

  /** The log index at which `apply` must pause, if any. */
  get awaitedIndex(): LogIndex | undefined {
    return this.#reading?.awaitedIndex;
  }

  /** Whether the current state of this member has differed from that of the majority. */
  get differs(): boolean {
    return this.#isOwn && this.#mismatches > 0;
  }

  /** The log index at which the present state of this member was found equal to that of a majority, or 0. It is 0 during a dispute. */
  get agreedIndex(): LogIndex {
    const attended = this.#attended;
    return attended?.outcome === "equal" && !this.isDisputed ? attended.index : 0;
  }

  /**
   * Returns a function that says whether the commands so far have been compared, or need not be. Call that after each turn: it asks the leader
   * for a check, and gives up after `SILENT_TIMEOUTS`.
   */
  comparison(): () => boolean {
    const { clock, raft, extension } = this.#settings;
    const { state } = this.#node;
    const index = extension.supervised?.changedAt ?? 0;
    const outdated =
      this.isDisputed || this.#attended?.outcome !== "equal" ? this.#attended : undefined;
    const isAlone = membersOf(configurationOf(state)).length === 1 && !this.isDisputed;
    const giveUpAt = clock.now() + SILENT_TIMEOUTS * raft.electionTimeoutMs;
    let [isOver, askAt] = [index === 0 || isAlone, -Infinity];
    return () => {
      isOver ||= this.#attended !== outdated && (this.#attended?.index ?? 0) >= index;
      // A member with mismatches is compared after a restart, whatever that costs.
      isOver ||= state.now >= giveUpAt || (!this.checks.isCheap && this.#mismatches === 0);
      if (isOver || state.leader === undefined || state.now < askAt) return isOver;
      askAt = state.now + raft.heartbeatIntervalMs / 2;
      this.#askForCheck(state.leader, state.currentTerm, "if cheap");
      return false;
    };
  }

  /** The metadata entry for the next flush. It also replaces that of another member, which a restored state can have. */
  get metadata(): MetadataChange {
    const { last: verification } = this;
    return [
      VERIFIER_KEY,
      verification && encode(pack(metadataRule, { verification, isOwn: this.#isOwn })),
    ];
  }

  /** Captures the state if a check waits for its log index. */
  onIdle(): void {
    const reading = this.#reading;
    const { index } = this.#node.applier;
    if (reading === undefined || index < (reading.awaitedIndex ?? Infinity)) return;
    if (index > reading.request.index) reading.giveUp(MISSED);
    const work =
      reading.result === undefined ? reading.begin(this.#settings, this.#node) : Promise.resolve();
    this.#node.track(
      work.then(() => (reading === this.#reading ? this.#report(reading) : undefined)),
    );
  }

  onTurn(): void {
    this.checks.onTurn();
    const { raft } = this.#settings;
    // A captured state keeps deleted data on the disk.
    if (
      this.#node.state.now - this.#node.state.graceMs >
      (this.#reading?.askedAt ?? Infinity) + SILENT_TIMEOUTS * raft.electionTimeoutMs
    )
      this.#reading?.giveUp("the leader has stopped asking");
  }

  onPeer(): void {
    this.checks.onPeer();
  }

  /** Abandons the checksum of a state that was already captured. */
  onReplacing(): void {
    if (this.awaitedIndex !== undefined) return;
    this.#reading?.giveUp("its state was replaced");
    this.#reading = undefined;
  }

  /** Records that the last result no longer applies to this member's state. */
  onReplaced(): void {
    this.#attended = undefined;
    if (this.last !== undefined) this.#adopt(this.last, false);
  }

  stop(error: RaftError): void {
    this.checks.end(error);
    this.#reading?.giveUp("it has stopped");
    this.#reading = undefined;
  }

  #receive(message: VerificationMessage): void {
    if (message.type === "ChecksumReport") this.checks.onReport(message);
    else if (message.type === "Verdict") this.#onVerdict(message);
    else this.#onRequest(message);
    this.#node.wantTurn();
  }

  #onRequest(request: ChecksumRequest): void {
    const { clock } = this.#settings;
    let reading = this.#reading;
    if (reading === undefined || isAfter(request, reading.request)) {
      reading?.giveUp("a later check has begun");
      reading = this.#reading = new Reading(request, clock, () => this.#node.applier.index);
    }
    reading.askedAt = clock.now();
    reading.isAwaited = request.isAwaited === true;
    this.#report(reading);
  }

  #report({ request, progress, result }: Reading): void {
    const { from: to, to: from, term, number } = request;
    const { checksum, problem, cost } = result ?? {};
    const found = { progress, checksum, problem, ...(cost && { cost }) };
    this.#send({ type: "ChecksumReport", from, to, term, number, ...found });
  }

  #onVerdict({ verification, cost, from: leader }: VerdictMessage): void {
    const { id } = this.#settings.raft;
    const { reason } = verdictFor(id, verification) ?? {};
    if (this.last === undefined || isAfter(verification, this.last)) {
      const { request, result } = this.#reading ?? {};
      const isAsked = request?.term === verification.term && request.number === verification.number;
      const isRead = result?.checksum !== undefined && isAsked;
      if (isAsked && reason === result?.problem && reason !== MISSED) this.#attended = verification;
      this.checks.cost = cost;
      // A damaged state is wrong whatever the majority has, so the member repairs it without an operator.
      if (isRead && isDamaged(result.checksum)) this.#node.damage.onFound("some records");
      // Without a majority, a check repeats the earlier mismatches, and says nothing about the present state.
      const isJudged = isRead && verdictFor(id, verification)?.result === "differs";
      const isFirst = this.last === undefined && this.#settings.stateMachine.durable === undefined;
      this.#isAssumed = !isJudged && (isFirst || this.#isAssumed);
      this.#save(
        this.#withOwnMismatches(verification),
        isJudged || isFirst || (this.#isOwn && this.#mismatches > 0),
      );
      // Members with mismatches report that they cannot lead only after the next heartbeat, but the caller of `verify` may hand over at once.
      for (const peer of this.#node.state.leadership?.progress.keys() ?? [])
        if ((verdictFor(peer, verification)?.mismatches ?? 0) > 0)
          this.#node.report({ type: "eligibility", peer, isIneligible: true });
      if (!isAsked) this.#makeUpFor(reason, leader, verification.term);
      if (!isFirst) return;
    } else this.#makeUpFor(reason, leader, verification.term);
    if (this.#mismatches > 0 && (!this.#isOwn || this.#isAssumed))
      this.#askForCheck(leader, verification.term, "always");
  }

  /** Asks for a check if this member has missed the last one. Otherwise no check would follow until the next command. */
  #makeUpFor(reason: string | undefined, leader: NodeId, term: number): void {
    if (reason !== ABSENT && reason !== IN_DOUBT && reason !== MISSED) return;
    if (this.checks.isCheap && this.#settings.extension.supervised?.doubt === undefined)
      this.#askForCheck(leader, term, "if cheap");
  }

  #askForCheck(to: NodeId, term: number, when: "always" | "if cheap"): void {
    const progress = when === "always" ? 0 : 1;
    const nothing = { number: 0, progress, checksum: undefined, problem: undefined };
    this.#send({ type: "ChecksumReport", from: this.#settings.raft.id, to, term, ...nothing });
  }

  /**
   * Keeps this member's count of mismatches during a quarantine. A leader that missed earlier results counts too few, which would end the
   * quarantine.
   */
  #withOwnMismatches(verification: Verification): Verification {
    const own = verdictFor(this.#settings.raft.id, verification);
    const isOpen = own?.result === "differs" || own?.result === "unchecked";
    if (this.quarantine === undefined || !isOpen) return verification;
    const kept = { ...own, mismatches: Math.max(own.mismatches, this.#mismatches) };
    return {
      ...verification,
      members: verification.members.map((each) => (each === own ? kept : each)),
    };
  }

  get #mismatches(): number {
    return verdictFor(this.#settings.raft.id, this.last)?.mismatches ?? 0;
  }

  #save(verification: Verification, isOwn: boolean): void {
    this.#adopt(verification, isOwn);
    if (this.#settings.stateMachine.durable !== undefined) this.#node.snapshots.force();
  }

  #adopt(verification: Verification, isOwn: boolean): void {
    const { clock, logger, name } = this.#settings;
    const { outcome, time } = verification;
    const level = outcome === "equal" ? "info" : outcome === "incomplete" ? "warn" : "error";
    const isPast = this.#reading === undefined || isAfter(verification, this.#reading.request);
    const minutes = Math.max(0, Math.round((clock.wallTime() - time) / 60_000));
    const when = isPast ? `the last check, ${minutes} min ago, found that ` : "";
    const isSupervised = this.#settings.extension.supervised !== undefined;
    const isRoutine =
      isSupervised && level !== "error" && outcome === (this.last?.outcome ?? "equal");
    const hasSuspect = verification.members.some(
      (each) => each.mismatches > 0 || each.reason === IN_DOUBT,
    );
    if (level === "error" || hasSuspect) this.isDisputed = isSupervised;
    else if (outcome === "equal") this.isDisputed = false;
    if (verification !== this.last && !isRoutine)
      logger[level](when + describeVerification(verification));
    if (hasDiffered(verification) || hasDiffered(this.last))
      this.#settings.extension.onDispute?.(verification.index);
    this.last = verification;
    this.#isOwn = isOwn;
    const before = this.quarantine;
    const isQuarantined = isOwn && this.#mismatches >= QUARANTINE_MISMATCHES;
    this.quarantine = isQuarantined
      ? `${name} answers no clients, because its state differs from that of the majority: ${isSupervised ? waysOut(name) : `run "quorate repair ${name}"`}`
      : undefined;
    if (this.quarantine !== undefined) logger.error(this.quarantine);
    else if (before !== undefined) logger.info(`${name} answers clients again`);
    if (!verificationChannel.hasSubscribers) return;
    const { differs } = this;
    const unchecked = verification.members.filter(({ result }) => result === "unchecked").length;
    verificationChannel.publish({ member: name, outcome, time, differs, isQuarantined, unchecked });
  }

  #send(message: VerificationMessage): void {
    if (message.to === this.#settings.raft.id) this.#receive(message);
    else this.#settings.transport.send(message);
  }
}

/** Returns the advice for a quarantine. The repair comes first, because a restart with other code would apply the agreed commands again. */
function waysOut(name: string): string {
  return (
    `if the majority is right, run "quorate repair ${name}". If ${name} is right, run "quorate repair OTHER --from ${name}" for each other member. ` +
    "Only after its repair, give a member the right code"
  );
}

function hasDiffered(verification: Verification | undefined): boolean {
  const { outcome, members = [] } = verification ?? {};
  return outcome === "no-majority" || members.some(({ mismatches }) => mismatches > 0);
}

type Numbered = Pick<Verification, "term" | "number">;

function isAfter(one: Numbered, other: Numbered): boolean {
  return one.term > other.term || (one.term === other.term && one.number > other.number);
}
