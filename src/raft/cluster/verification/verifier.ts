/**
 * Finds out whether the members have the same state, which Raft promises only if the state machine is deterministic and the disks are right.
 * This file runs on each member, and `checks.ts` on the leader. A member computes its checksum on request, keeps the last result, and goes
 * into quarantine if it has differed from a majority twice. It then still votes and stores entries, but answers no clients and sends its state
 * to no member.
 */

import { decode, encode } from "../../codec/msgpack.ts";
import { pack, unpackChecked, namedFields } from "../../codec/rules.ts";
import { QUARANTINE_MISMATCHES, verificationRule } from "../../codec/verification.ts";
import type { LogIndex, NodeId } from "../../../core/types.ts";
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
import { Checks, SILENT_TIMEOUTS } from "./checks.ts";
import { MISSED, Reading } from "./checksum.ts";
import { currentVerification } from "../../../migrations/names.ts";
import { describeVerification, isDamaged, verdictFor } from "./verdict.ts";
import type { Handlers, Host, Part, PartSettings } from "../part.ts";
import { BUSY } from "../sleep.ts";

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
  readonly checks: Checks;
  readonly #settings: PartSettings;
  readonly #node: Host;
  #reading: Reading | undefined;
  /** See `CheckHost.awakeMs`. `#turnAt` is the time of the last turn in which this part did not sleep. */
  #awakeMs = 0;
  #turnAt: number;
  /** Whether this member's mismatches in the last result apply to its current state, and not to a state that was replaced. */
  #isOwn = false;
  /** Whether `#isOwn` is only a guess. A state in memory saves no metadata, so it is unknown whether its fault survived a restart. */
  #isAssumed = false;
  /** The log index that a check must cover, a result that has left the question open, and the time of the last request. */
  readonly #wanted: { index: LogIndex; open?: Verification; askedAt: number } = {
    index: -1,
    askedAt: -Infinity,
  };

  /** `saved` is the metadata that the member has found at its start. */
  constructor(settings: PartSettings, node: Host, saved: ReadonlyMap<string, Uint8Array>) {
    this.#settings = settings;
    this.#node = node;
    this.#turnAt = node.state.now;
    this.checks = new Checks(settings, {
      state: node.state,
      members: node.members,
      sleep: node.sleep,
      last: () => this.last,
      awakeMs: () => this.#awakeMs,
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

  /** The metadata entry for the next flush. It also replaces that of another member, which a restored state can have. */
  get metadata(): MetadataChange {
    const { last: verification } = this;
    return [
      VERIFIER_KEY,
      verification && encode(pack(metadataRule, { verification, isOwn: this.#isOwn })),
    ];
  }

  get idleUntil(): number {
    const isReading = this.#reading !== undefined && this.#reading.result === undefined;
    return isReading || this.#wantsCheck ? BUSY : this.checks.idleUntil;
  }

  get #wantsCheck(): boolean {
    const { index, open = null } = this.#wanted;
    return index > (this.last?.index ?? -1) || open === this.last;
  }

  /** Implements `MachineHost.compare`. */
  cover(index: LogIndex): boolean {
    this.#node.sleep.wake();
    this.#wanted.index = Math.max(this.#wanted.index, index);
    const { last } = this;
    if (last === undefined || last.index < index) return false;
    const { result } = verdictFor(this.#settings.raft.id, last) ?? {};
    if (result === "equal" || last.members.every((each) => each.result === "undecided"))
      return true;
    if (result !== "differs") this.#wanted.open = last;
    return false;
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
    const { raft } = this.#settings;
    const [wanted, { leader, currentTerm, now, graceMs }] = [this.#wanted, this.#node.state];
    // A longer gap is a pause, unless this member has lost its leader.
    this.#awakeMs += Math.min(now - this.#turnAt, 2 * raft.electionTimeoutMs);
    this.#turnAt = now;
    const isDue = now >= wanted.askedAt + raft.electionTimeoutMs;
    if (this.#wantsCheck && leader !== undefined && isDue) {
      wanted.askedAt = now;
      this.#askForCheck(leader, currentTerm);
    }
    this.checks.onTurn();
    // A captured state keeps deleted data on the disk.
    const silentMs = this.#awakeMs - (this.#reading?.askedAt ?? Infinity);
    if (silentMs > graceMs + SILENT_TIMEOUTS * raft.electionTimeoutMs)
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
    reading.askedAt = this.#awakeMs;
    reading.isAwaited = request.isAwaited === true;
    this.#report(reading);
  }

  #report({ request, progress, result }: Reading): void {
    const { from: to, to: from, term, number } = request;
    const { checksum, problem } = result ?? {};
    this.#send({ type: "ChecksumReport", from, to, term, number, progress, checksum, problem });
  }

  #onVerdict({ verification, from: leader }: VerdictMessage): void {
    const { id } = this.#settings.raft;
    if (this.last === undefined || isAfter(verification, this.last)) {
      const { request, result } = this.#reading ?? {};
      const isAsked = request?.term === verification.term && request.number === verification.number;
      const isRead = result?.checksum !== undefined && isAsked;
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
      if (!isFirst) return;
    }
    if (this.#mismatches > 0 && (!this.#isOwn || this.#isAssumed))
      this.#askForCheck(leader, verification.term);
  }

  #askForCheck(to: NodeId, term: number): void {
    const nothing = { number: 0, progress: 0, checksum: undefined, problem: undefined };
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
    if (verification !== this.last) logger[level](when + describeVerification(verification));
    if (hasDiffered(verification) || hasDiffered(this.last))
      this.#settings.hooks.applying?.onDispute?.(verification.index);
    this.last = verification;
    this.#isOwn = isOwn;
    const before = this.quarantine;
    const isQuarantined = isOwn && this.#mismatches >= QUARANTINE_MISMATCHES;
    this.quarantine = isQuarantined
      ? `${name} answers no clients, because its state differs from that of the majority: run "quorate repair ${name}"`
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

function hasDiffered(verification: Verification | undefined): boolean {
  const { outcome, members = [] } = verification ?? {};
  return outcome === "no-majority" || members.some(({ mismatches }) => mismatches > 0);
}

type Numbered = Pick<Verification, "term" | "number">;

function isAfter(one: Numbered, other: Numbered): boolean {
  return one.term > other.term || (one.term === other.term && one.number > other.number);
}
