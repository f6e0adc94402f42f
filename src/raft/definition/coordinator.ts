/**
 * Makes the decisions that depend on the code of all members: which exceptions count, and when the next version becomes active. Each member
 * reports to the leader outside of the log, and the leader writes a `Decision` to the log. The same reports let members take turns with long
 * snapshots.
 *
 * A command may count as failed only if no caller was told that it succeeded. It is not enough that the command throws on a majority: the leader
 * may have run it successfully with other code, or all members may have been restarted with a new bug. But only a leader answers callers, and
 * each leader writes its id to the log before it accepts commands. So one rule is enough: **the last leader in the log must have accepted the
 * command, and the command must have thrown when that leader first applied it.** That member is the *witness*. Without a witness, the members
 * keep their logs and wait until they get other code, or an operator accepts the failure.
 */

import { nameOf } from "../core/bootstrap.ts";
import type { LogIndex, NodeId, Term } from "../core/types.ts";
import { messageOf } from "../errors.ts";
import type { LedCluster } from "../interfaces/state-machine.ts";
import type {
  Announcer,
  LedMember,
  LedMembers,
  MachineHost,
  Supervised,
} from "../interfaces/extension.ts";
import { atLimit } from "../util/bounds.ts";
import { format, sizeOf } from "../util/check-options.ts";
import { privateText } from "../util/logging.ts";
import { valueIn } from "../util/typed-text.ts";
import { describeThrown, MARK } from "./commands.ts";
import { MAX_VALUE_BYTES, type AnyDefinition } from "./definition.ts";
import type { Decision, Exceptions, Machine } from "./machine.ts";
import { toText } from "./values.ts";

/** The leader's message to all members. */
interface Notice {
  readonly from?: NodeId;
  /** Set while the leader is in doubt. It asks for the exceptions up to this log index. */
  readonly asksAt?: LogIndex | undefined;
  /** Set while the leader cannot save its state. It then cannot send it for a repair, either. */
  readonly isUnserializable?: true | undefined;
  /** The next version, the members that it waits for, and whether one of them needs an operator. */
  readonly next?: readonly [version: number, waitsFor: string, isStuck: boolean] | undefined;
  /** The member that may take its long snapshot now. */
  readonly turn?: NodeId | undefined;
  /** The cluster time of the last hand-over for a snapshot. All members remember it, so that later leaders also respect `handOverRestMs`. */
  readonly handedOverAt?: number | undefined;
}

/** A member's message to the leader. */
interface Report extends Pick<Notice, "handedOverAt"> {
  /** The last notice that it has received. */
  readonly notice?: Notice;
  /** The answer to `asksAt`. */
  readonly exceptions?: Exceptions | undefined;
  /** The term in which the member, as the leader, accepted the first command that has thrown. Only set if it can be the witness. */
  readonly tookIn?: Term | undefined;
  readonly acceptFailure?: string | undefined;
  readonly failedUpgrade?: string | undefined;
  /** Whether it waits for its turn, holds commands, or is in doubt. */
  readonly activity?: "waiting" | "holding" | "doubting" | undefined;
  /** The log index of its last snapshot. */
  readonly savedIndex?: LogIndex;
}

type Reporter = LedMember & Report;

/** Time in milliseconds after which a notice is sent again, and after which a member counts as unreachable. */
const REPEAT_MS = 100;
const UNREACHABLE_AFTER_MS = 1000;

/** Maximum time in milliseconds for which the leader waits for the exceptions of a member that responds. */
const ANSWER_MS = 10_000;

/** Time in milliseconds without a follower's snapshot before the leader hands over. The snapshots of all members are due at about the same time. */
const QUIET_MS = 1000;

/** The leader rests this many times as long as `whileLeading` has taken, but at most for `MAX_REST_MS`. */
const REST = 9;
const MAX_REST_MS = 10_000;

export class Coordinator implements Supervised, Announcer {
  /** The highest version that this member wants to activate. */
  readonly wanted: number;
  readonly #machine: Machine;
  readonly #acceptFailure: string | undefined;
  #notice: Notice = {};
  #report: Report & { revision: number; text: string } = { revision: -1, text: "" };
  #sent = { text: "", time: 0 };
  /** This leader's last question about exceptions, and the cluster time at which it began to ask. */
  #asked = { term: 0, after: 0, time: 0 };
  /** The copy of the log for an accepted failure. */
  #copy: { readonly after: LogIndex; isSaved: boolean; retryAt: number } | undefined;
  #loggedUnserializable: string | undefined;
  #restsUntil = -Infinity;
  #isWaiting = false;
  #handedOverAt: number | undefined;
  /** The cluster time since which only this leader has needed a turn. */
  #quiet: { readonly term: Term; readonly since: number } | undefined;

  constructor(machine: Machine, { maxVersion = Infinity, acceptFailure }: AnyDefinition) {
    this.#machine = machine;
    this.#acceptFailure = acceptFailure ?? valueIn(process.env["QUORATE_ACCEPT_FAILURE"]);
    this.wanted = Math.min(machine.newest, maxVersion);
  }

  start(host: MachineHost): void {
    this.#machine.start(host);
  }

  onTurn(now: number): void {
    this.#machine.state.onTurn(now);
    const { unserializable } = this;
    if ((unserializable === undefined) === (this.#loggedUnserializable === undefined)) return;
    this.#loggedUnserializable = unserializable;
    if (unserializable === undefined) this.#host.logger.info("saves snapshots again");
    else this.#host.logger.error(this.#unserializableText());
  }

  get changedAt(): LogIndex {
    return this.#machine.header.changedAt;
  }

  get snapshotThrough(): LogIndex {
    return this.#machine.snapshotThrough;
  }

  get unsureThrough(): LogIndex {
    return this.#machine.watermark?.unsureAt ?? 0;
  }

  get unserializable(): string | undefined {
    return this.#machine.state.unserializable;
  }

  get snapshotObstacle(): string | undefined {
    return this.doubt ?? this.unserializable;
  }

  get doubt(): string | undefined {
    return this.#machine.cause?.problem;
  }

  /** An overruled member repairs itself, unless it has shown clients another outcome. Its state may then be the only record of that. */
  get wantsRepair(): boolean {
    const { isOverruled, wasShown } = this.#machine.cause ?? {};
    const canBeSent = this.#servingLeader !== undefined && this.#notice.isUnserializable !== true;
    return isOverruled === true && wasShown !== true && canBeSent;
  }

  /** Advice for the operator. The repair always comes before a change to the leader's code, which would otherwise replay older commands. */
  get wayOut(): string {
    const { cause, header } = this.#machine;
    if (cause?.isLost === true) return "";
    const [own, last, serving] = [nameOf(this.#host.id), header.leader.id, this.#servingLeader];
    const before = this.#notice.isUnserializable
      ? `first remove the value that ${serving} cannot save, as its status says. Then `
      : "";
    const repair = `${before}run "quorate repair ${own} --from ${serving}", and after that give ${own} the code of ${serving}`;
    const isReplay = cause?.wasShown === true || cause?.isOverruled === true;
    // The same code can fail only in a replay, for example if it uses a constant that is defined after `ready`.
    const orFixed = cause?.isOverruled === true ? "" : ", or with corrected code";
    const back = `Start ${own} with the code that it ran before${orFixed}`;
    if (serving !== undefined)
      return cause?.wasShown
        ? `${back}. If only ${serving} is right, ${repair}`
        : `To go on, ${repair}`;
    const first = isReplay
      ? back
      : `${nameOf(last)} was the leader, and may have acknowledged that command. Start ${nameOf(last)} with the code that it ran then${orFixed}`;
    if (this.#notice.asksAt !== header.changedAt) return first;
    const [, count] = header.exceptions;
    const loss =
      count === 0
        ? "keep the state of this code"
        : `give up ${count} ${count === 1 ? "command" : "commands"} for good`;
    return `${first}. To ${loss} instead, start a member with QUORATE_ACCEPT_FAILURE=${tokenOf(header.exceptions)}`;
  }

  get needsOperator(): boolean {
    const [next, , isStuck] = this.#notice.next ?? [];
    return (
      this.unserializable !== undefined || (next === this.#machine.version + 1 && isStuck === true)
    );
  }

  holdsCommands(term: Term): boolean {
    const { header, cause } = this.#machine;
    return header.leader.term !== term || header.leader.id !== this.#host.id || cause !== undefined;
  }

  waitsForTurn(isDue: boolean): boolean {
    const { bounds, state } = this.#machine;
    this.#isWaiting = isDue && atLimit("longHoldMs", state.expectedHoldMs > bounds.longHoldMs);
    const hasTurn =
      this.#notice.turn === this.#host.id && this.#notice.from === this.#host.leader();
    return this.#isWaiting && !hasTurn;
  }

  /** If this member's start completes a deployment, it is ready only after the switch, so that its first calls run on the new version. */
  get isReady(): boolean {
    const { version } = this.#machine.header;
    return version >= this.wanted || this.#notice.next?.[0] === version + 1;
  }

  get waitingFor(): string | undefined {
    const { version, newest } = this.#machine;
    const [next, waitsFor] = this.#notice.next ?? [];
    if (this.doubt !== undefined) return this.doubt;
    const start = `version ${version} is active, and version ${version + 1}`;
    const isHeld = version >= this.wanted && version < newest;
    const release = isHeld
      ? `${start} is held back by maxVersion`
      : next === version + 1 && `${start} waits for ${waitsFor}`;
    return (
      [this.unserializable && this.#unserializableText(), release]
        .filter(Boolean)
        .join(". Also, ") || undefined
    );
  }

  /** The leader names the active version, so that an operator can see a switch. */
  get remark(): string | undefined {
    const { version } = this.#machine.header;
    const isLeader = this.#host.leader() === this.#host.id;
    return isLeader && version > 1 ? `reports that version ${version} is active` : undefined;
  }

  get announcement(): string {
    const { header, revision, cause, failedUpgrade } = this.#machine;
    const [last, activity, savedIndex] = [this.#report, this.#activity, this.#host.savedIndex()];
    if (revision === last.revision && activity === last.activity && savedIndex === last.savedIndex)
      return last.text;
    const [notice, acceptFailure] = [this.#notice, this.#acceptFailure];
    const isAsked = notice.asksAt === header.changedAt && cause?.isLost !== true;
    const answer = isAsked && { exceptions: header.exceptions, tookIn: cause?.tookIn };
    const turns = { activity, savedIndex, handedOverAt: this.#handedOverAt };
    const report: Report = { notice, ...answer, acceptFailure, failedUpgrade, ...turns };
    this.#report = { revision, activity, savedIndex, text: JSON.stringify(report) };
    return this.#report.text;
  }

  onAnswer(text: string): void {
    const [, before, wasStuck] = this.#notice.next ?? [];
    this.#notice = parsed(text);
    this.#recordHandOver(this.#notice);
    this.#report.revision = -1;
    const [version, waitsFor, isStuck] = this.#notice.next ?? [];
    // The first notice after a restart can be older than this member's first response.
    const isStale = `, ${waitsFor}`.includes(`, ${nameOf(this.#host.id)} (no response`);
    if (isStuck === true && (waitsFor !== before || wasStuck !== true) && !isStale)
      this.#host.logger.warn(`version ${version} waits for ${waitsFor}`);
  }

  decide(cluster: LedCluster, members: LedMembers): Uint8Array | undefined {
    const { header, cause, versions } = this.#machine;
    const all = members.all.map((each): Reporter => ({ ...parsed(each.announcement), ...each }));
    if (header.version === 0) {
      const { version, initial, commands } = versions.get(this.wanted) ?? this.#machine.definition;
      const names = [...commands.keys()];
      return encoded({ type: "begin", version, initial, names, hasPeers: all.length > 1 });
    }
    const notice: Notice = {
      from: this.#host.id,
      asksAt: cause && header.changedAt,
      isUnserializable: this.unserializable === undefined ? undefined : true,
      next: nextVersionOf(all, header.version + 1),
      turn: this.#nextTurn(all, members, cluster),
      handedOverAt: this.#handedOverAt,
    };
    this.#tell(all, notice, cluster.time);
    if (cause !== undefined) return this.#settle(all, members, cluster);
    if (this.holdsCommands(cluster.term)) return encoded({ type: "lead", id: this.#host.id });
    return this.#upgrade(all, cluster);
  }

  whileLeading({ time, term }: LedCluster): Uint8Array | undefined {
    const machine = this.#machine;
    const { definition, version } = machine;
    if (definition.whileLeading === undefined) return undefined;
    const { clock, logger } = this.#host;
    const startedAt = clock.now();
    if (this.holdsCommands(term) || startedAt < this.#restsUntil) return undefined;
    try {
      const due = definition.whileLeading(machine.view, { time, version });
      // JavaScript has many ways to say that nothing is due, as in `isDue && command`.
      if (due === undefined || due === null || due === false) return undefined;
      if (!Array.isArray(due))
        throw new TypeError(`it must return [name, input], not ${format(due)}`);
      const bytes = Buffer.from(machine.parse(due[0] as string, due[1]));
      if (bytes.length <= MAX_VALUE_BYTES) return bytes;
      throw new RangeError(`its command has more than ${MAX_VALUE_BYTES} bytes`);
    } catch (error) {
      logger.error(`whileLeading has failed: ${describeThrown(error)}`);
      return undefined;
    } finally {
      const now = clock.now();
      this.#restsUntil = now + Math.min(MAX_REST_MS, REST * (now - startedAt));
    }
  }

  get #host(): MachineHost {
    return this.#machine.state.host as MachineHost;
  }

  /** The name of the leader, if it is another member and has no doubt. */
  get #servingLeader(): string | undefined {
    const { from, asksAt } = this.#notice;
    const isOther = from !== undefined && from !== this.#host.id && from === this.#host.leader();
    return isOther && asksAt === undefined ? nameOf(from) : undefined;
  }

  get #activity(): Report["activity"] {
    if (this.doubt !== undefined) return "doubting";
    if (this.#machine.state.busy !== undefined) return "holding";
    return this.#isWaiting ? "waiting" : undefined;
  }

  #recordHandOver({ handedOverAt }: Notice): void {
    if ((handedOverAt ?? -1) > (this.#handedOverAt ?? -1)) this.#handedOverAt = handedOverAt;
  }

  /**
   * Chooses the member that may take its long snapshot. A snapshot on a follower delays no command, because the follower still writes its log. So
   * the followers go first. Then this leader hands over, and asks the next leader for a turn. `SnapshotTaker` limits how long a member waits.
   */
  #nextTurn(all: Reporter[], members: LedMembers, { term, time }: LedCluster): NodeId | undefined {
    const { id, logger } = this.#host;
    const quiet = this.#quiet?.term === term ? this.#quiet : { term, since: time };
    this.#quiet = undefined;
    for (const member of all) this.#recordHandOver(member);
    // Until this leader accepts commands, the former leader may still have to answer its callers. A snapshot would delay that.
    if (this.holdsCommands(term)) return undefined;
    const others = all.filter((each) => each.id !== id && !each.isUnreachable);
    const waiting = others.filter(({ activity }) => activity === "waiting");
    if (waiting.some((each) => each.id === this.#notice.turn)) return this.#notice.turn;
    const mayHold = ({ activity, notice }: Reporter) => activity === "holding" || !notice;
    if (this.#activity === "holding" || others.some(mayHold)) return undefined;
    if (waiting.length > 0 || this.#activity !== "waiting") return waiting[0]?.id;

    const isOpen =
      others.some(({ activity }) => activity === "doubting") ||
      all.some(({ formatVersion = 0 }) => formatVersion > this.#machine.version);
    if (isOpen || !others.some(({ canLead }) => canLead)) return id;
    this.#quiet = quiet;
    const restsUntil = (this.#handedOverAt ?? -Infinity) + this.#machine.bounds.handOverRestMs;
    if (time < quiet.since + QUIET_MS || atLimit("handOverRestMs", time < restsUntil))
      return undefined;
    // The member with the newest snapshot is the last one to need another.
    const [best] = others
      .filter(({ canLead, keepsUp }) => canLead && keepsUp)
      .toSorted((one, other) => (other.savedIndex ?? 0) - (one.savedIndex ?? 0));
    if (best === undefined || members.handOver([best]) === undefined) return undefined;
    this.#handedOverAt = time;
    logger.info(`hands over to ${best.name}, so that commands go on during its own snapshot`);
    return undefined;
  }

  #unserializableText(): string {
    const availableBytes = this.#host.availableBytes();
    const room =
      availableBytes === undefined
        ? ""
        : `, and has room for ${sizeOf(Math.max(0, availableBytes))} more`;
    return `it saves no snapshot and no backup, because ${privateText("RAFT_UNSUPPORTED", `${this.unserializable}`)}. The log grows${room}. Remove the value with a command, or convert it in the upgrade of a new version`;
  }

  #tell(all: readonly Reporter[], notice: Notice, time: number): void {
    const text = JSON.stringify(notice);
    if (text === this.#sent.text && Math.abs(time - this.#sent.time) < REPEAT_MS) return;
    this.#sent = { text, time };
    for (const member of all) if (JSON.stringify(member.notice ?? {}) !== text) member.answer(text);
  }

  /**
   * Ends this leader's doubt with the first of these steps that applies. So a single member with other code can neither block the rest nor force
   * its exceptions on a majority that has none.
   *
   * 1. If there is a witness and a majority reports the same exceptions, it confirms those.
   * 2. If a voter reports no exceptions, it hands over to that voter.
   * 3. If there is a witness and a majority has exceptions or is ineligible, it confirms the report with the fewest.
   * 4. Otherwise it waits until an operator accepts the failure.
   */
  #settle(
    all: Reporter[],
    members: LedMembers,
    { term, time }: LedCluster,
  ): Uint8Array | undefined {
    const { changedAt: after, leader } = this.#machine.header;
    if (this.#asked.term !== term || this.#asked.after !== after)
      this.#asked = { term, after, time };
    const answered = all.filter((each) => each.exceptions && each.notice?.asksAt === after);
    const confirm = (exceptions: Exceptions) =>
      encoded({ type: "exceptions", after, exceptions, isAccepted: false });
    // The witness has answered no caller since its first exception. So it is safe to fail that command and any later one.
    const [from = Infinity] =
      answered.find(({ tookIn }) => tookIn === leader.term)?.exceptions ?? [];
    const harmless = answered
      .map((each) => each.exceptions as Exceptions)
      .filter(([first]) => first >= from)
      .toSorted(([, one], [, other]) => one - other);
    const common = harmless.find((own) =>
      members.isMajority(answered.filter((each) => each.exceptions?.join() === own.join())),
    );
    if (common !== undefined) return confirm(common);
    const isAwaited = (each: Reporter): boolean =>
      !answered.includes(each) && each.silentMs < UNREACHABLE_AFTER_MS;
    if (time < this.#asked.time + ANSWER_MS && all.some(isAwaited)) return undefined;
    const intact = answered.filter((each) => each.exceptions?.[0] === 0 && each.canLead);
    if (intact.length > 0) return void members.handOver(intact);
    const [fewest] = harmless;
    // A member with an intact state and no exceptions does not count, because it may be silent only for a moment.
    const affected = answered.filter((each) => each.exceptions?.[0] !== 0 || each.isIneligible);
    if (fewest !== undefined && members.isMajority(affected)) return confirm(fewest);
    return this.#accept(all, answered, time);
  }

  /** Confirms the exceptions that an operator has accepted, once a copy of the log is saved. */
  #accept(all: Reporter[], answered: Reporter[], time: number): Uint8Array | undefined {
    const after = this.#machine.header.changedAt;
    const exceptions = answered
      .map((each) => each.exceptions as Exceptions)
      .find((own) => own[0] > 0 && all.some((each) => each.acceptFailure === tokenOf(own)));
    if (exceptions === undefined) return undefined;
    if (this.#copy?.after === after && this.#copy.isSaved)
      return encoded({ type: "exceptions", after, exceptions, isAccepted: true });
    if (this.#copy?.after === after && time < this.#copy.retryAt) return undefined;
    // oxlint-disable-next-line no-unnecessary-type-assertion -- Without it, the field has the type `false`.
    const copy = (this.#copy = { after, isSaved: false as boolean, retryAt: Infinity });
    const { logger } = this.#host;
    const loss = `the failure of ${exceptions[1]} commands, from command ${exceptions[0]} on`;
    this.#host.keepLog().then(
      (place) => {
        logger.warn(
          `accepts ${loss}. ${place ? `A copy of the log is in ${place}` : "Its storage keeps no copy of the log"}`,
        );
        copy.isSaved = true;
      },
      (error: unknown) => {
        logger.error(
          `does not accept ${loss}, because it cannot copy its log: ${messageOf(error)}`,
        );
        copy.retryAt = time + ANSWER_MS;
      },
    );
    return undefined;
  }

  #upgrade(all: readonly Reporter[], { formatVersion = 0 }: LedCluster): Uint8Array | undefined {
    const next = this.#machine.versions.get(this.#machine.version + 1);
    if (next === undefined || formatVersion < next.version) return undefined;
    const { version, initial, commands } = next;
    const canAll = all.every(({ notice, failedUpgrade }) => notice && failedUpgrade === undefined);
    return canAll
      ? encoded({ type: "upgrade", version, initial, names: [...commands.keys()] })
      : undefined;
  }
}

function nextVersionOf(all: readonly Reporter[], version: number): Notice["next"] {
  if (!all.some(({ formatVersion = 0 }) => formatVersion >= version)) return undefined;
  const reasons = all.flatMap(({ name, silentMs, formatVersion, failedUpgrade }) => {
    if (formatVersion === undefined || silentMs > UNREACHABLE_AFTER_MS)
      return `${name} (no response: start it, or remove it if it is lost)`;
    if (formatVersion < version) return `${name} (older code, or maxVersion)`;
    return failedUpgrade === undefined ? [] : `${name} (upgrade has thrown ${failedUpgrade})`;
  });
  const isStuck = all.some(
    (each) => each.silentMs > UNREACHABLE_AFTER_MS || each.failedUpgrade !== undefined,
  );
  return reasons.length === 0 ? undefined : [version, reasons.join(", "), isStuck];
}

/** Returns the value of `acceptFailure` that stands for these exceptions. */
function tokenOf([first, count, hash]: Exceptions): string {
  return `${first}-${count}-${hash.toString(16).padStart(8, "0")}`;
}

function encoded(decision: Decision): Uint8Array {
  return Buffer.from(MARK.decision + toText("decision", decision));
}

/** Parses the message of another member. An invalid one counts as empty. */
function parsed(text = "{}"): object {
  try {
    return Object(JSON.parse(text)) as object;
  } catch {
    return {};
  }
}
