/**
 * Lets members upgrade from 0.4.0 one at a time. While one of them may still have that build, a leader of this build logs commands as 0.4.0
 * does, so the cluster stays available and can go back. Once all members report that they take patches, it logs the conversion.
 *
 * An exception may be confirmed only if no caller has heard of a success. That is certain if the last leader in the log has taken the command,
 * and the command has thrown when that leader first applied it. Such a member reports `tookIn`.
 */

import { nameOf } from "../../core/bootstrap.ts";
import type { LogIndex, Term } from "../../core/types.ts";
import { reportsOf, UNREACHABLE_AFTER_MS } from "../../replicate/definition/coordinator.ts";
import type { Coordinator, Notice, Report } from "../../replicate/definition/coordinator.ts";
import { unchanged } from "../../replicate/definition/runner.ts";
import type { Announcer, LedMember, LedMembers } from "../../raft/interfaces/hooks/announcer.ts";
import type { MachineHost, Supervised } from "../../raft/interfaces/hooks/supervised.ts";
import type { Run, Runner, RunPlace } from "../../raft/interfaces/hooks/runner.ts";
import type { DefinitionStatus } from "../../raft/interfaces/members.ts";
import type { LedCluster } from "../../raft/interfaces/state-machine.ts";
import { needsFormerBuild, type Decision, type Exceptions } from "./command-replay.ts";
import { CONVERSION, conversionOf, isConversion } from "./conversion.ts";
import type { EarlierFormats } from "./earlier-formats.ts";

interface OldNotice extends Notice {
  /** Asks for the exceptions up to this log index. */
  readonly asksAt?: LogIndex | undefined;
  /** The members for which the conversion waits. */
  readonly older?: string | undefined;
}

interface OldReport extends Report {
  readonly notice?: OldNotice;
  readonly takesPatches: true;
  /** The answer to `asksAt`. */
  readonly exceptions?: Exceptions | undefined;
  readonly tookIn?: Term | undefined;
}

type Reporter = LedMember & Partial<OldReport>;

interface Conversion {
  readonly term: Term;
  /** The leader's state as a snapshot. Saving it fails for a value that cannot be stored. */
  saved?: "running" | Uint8Array[] | { readonly error: unknown };
}

/** Passes all calls on once the log has patches. */
export class MixedCluster implements Supervised, Announcer, Runner {
  readonly #formats: EarlierFormats;
  readonly #coordinator: Coordinator;
  readonly #runner: Runner;
  #host: MachineHost | undefined;
  /** Set while this leader prepares the conversion. */
  #conversion: Conversion | undefined;

  constructor(formats: EarlierFormats, coordinator: Coordinator, runner: Runner) {
    this.#formats = formats;
    this.#coordinator = coordinator;
    this.#runner = runner;
  }

  start(host: MachineHost): void {
    this.#host = host;
    this.#formats.start(host);
    this.#coordinator.start(host);
  }

  onTurn(now: number): void {
    this.#coordinator.onTurn(now);
  }

  get graceMs(): number {
    return Math.max(this.#coordinator.graceMs, this.#formats.graceMs);
  }

  get changedAt(): LogIndex {
    return this.#coordinator.changedAt;
  }

  get snapshotThrough(): LogIndex {
    return this.#coordinator.snapshotThrough;
  }

  get isUnconfirmed(): boolean {
    return this.#formats.isUnconfirmed;
  }

  get needsOperator(): boolean {
    return (
      this.#coordinator.needsOperator || (this.#hasFailure && this.#notice.asksAt !== undefined)
    );
  }

  get status(): DefinitionStatus {
    return this.#coordinator.status;
  }

  /** A member whose start completes the upgrade is ready only after the conversion, so that its first commands are atomic. */
  get isReady(): boolean {
    if (!this.#formats.isActive) return this.#coordinator.isReady;
    const { from, older } = this.#notice;
    const isLedByOlder = from !== undefined && from === this.#host?.leader() && older === undefined;
    return !this.#hasFailure && (isLedByOlder || Boolean(older));
  }

  get waitingFor(): string | undefined {
    const { isActive, replay } = this.#formats;
    if (!isActive) return this.#coordinator.waitingFor;
    if (replay.failure !== undefined)
      return `${replay.failure.problem}, which ${nameOf(replay.header.leader.id)} may have acknowledged. Start that member. If it is lost, start the others with quorate 0.4.0, and follow the advice of "quorate status"`;
    const { older } = this.#notice;
    if (!older) return this.#coordinator.waitingFor;
    return `each member runs the commands as in quorate 0.4.0, until ${older} is upgraded or removed`;
  }

  get announcement(): string {
    const { isActive, replay } = this.#formats;
    const text = this.#coordinator.announcement;
    if (!isActive) return text;
    const { changedAt, exceptions } = replay.header;
    const answer = this.#notice.asksAt === changedAt && {
      exceptions,
      tookIn: replay.failure?.tookIn,
    };
    return `${text.slice(0, -1)},${JSON.stringify({ takesPatches: true, ...answer }).slice(1)}`;
  }

  onAnswer(text: string): void {
    this.#coordinator.onAnswer(text);
  }

  holdsCommands(term: Term): boolean {
    const { isActive, replay } = this.#formats;
    if (!isActive) return this.#coordinator.holdsCommands(term);
    return (
      replay.header.leader.term !== term || this.#hasFailure || this.#conversion?.term === term
    );
  }

  decide(cluster: LedCluster, members: LedMembers): Uint8Array | undefined {
    const { isActive, replay } = this.#formats;
    if (!isActive) return this.#coordinator.decide(cluster, members);
    this.#formats.checkEnd();
    const [{ term }, { changedAt, leader }] = [cluster, replay.header];
    const all = reportsOf<OldReport>(members);
    const older = all.filter(
      (each) => each.takesPatches !== true || each.silentMs > UNREACHABLE_AFTER_MS,
    );
    // A member that has not reported yet gets a moment, so that the others are not ready too early.
    const known = older.filter(
      (each) => each.announcement !== undefined || each.silentMs > UNREACHABLE_AFTER_MS,
    );
    const asksAt = this.#hasFailure ? changedAt : undefined;
    this.#coordinator.tell(all, cluster, {
      asksAt,
      older: known.map(({ name }) => name).join(" and "),
    });
    if (this.#hasFailure) return this.#confirm(all, members);
    const lead = encoded({ type: "lead", id: this.#host?.id ?? "" });
    // The comparison needs all members, and commands must not wait for one that is lost.
    if (older.length > 0 && this.#conversion?.saved === undefined) this.#conversion = undefined;
    if (this.#conversion?.term === term) return this.#convert(this.#conversion);
    if (older.length > 0) return leader.term === term ? undefined : lead;
    this.#conversion = { term };
    // The next decision comes when this entry is applied, and with it all commands in flight.
    return lead;
  }

  whileLeading(cluster: LedCluster): Uint8Array | undefined {
    return this.holdsCommands(cluster.term) ? undefined : this.#coordinator.whileLeading(cluster);
  }

  get logsCommands(): boolean {
    return this.#formats.isActive;
  }

  hasRun(payload: Uint8Array): boolean {
    return this.#runner.hasRun(payload);
  }

  hasRoom(term: Term): boolean {
    return this.#runner.hasRoom(term);
  }

  begin(payload: Uint8Array, place: RunPlace): Run {
    if (!this.logsCommands) return this.#runner.begin(payload, place);
    const saved = this.#conversion?.saved;
    if (!isConversion(payload) || !Array.isArray(saved)) return unchanged(payload);
    return { ...unchanged(payload), step: () => conversionOf(saved.splice(0), place.maxBytes) };
  }

  get #hasFailure(): boolean {
    return this.#formats.replay.failure !== undefined;
  }

  get #notice(): OldNotice {
    return this.#coordinator.notice;
  }

  #convert(conversion: Conversion): Uint8Array | undefined {
    const { saved } = conversion;
    // A leader whose state differs from that of the majority must not impose it. The comparison makes it hand over.
    if (saved === undefined && this.#host?.compare(this.#formats.appliedIndex) !== true)
      return undefined;
    if (Array.isArray(saved) && saved.length > 0) return Buffer.from(CONVERSION);
    // A hand-over that then failed has dropped the rest of the entries.
    if (Array.isArray(saved)) return void (this.#conversion = undefined);
    if (typeof saved === "object") throw saved.error;
    if (saved === undefined)
      Array.fromAsync(this.#formats.snapshot()).then(
        (chunks) => (conversion.saved = chunks),
        (error: unknown) => (conversion.saved = { error }),
      );
    conversion.saved = "running";
    return undefined;
  }

  #confirm(all: readonly Reporter[], members: LedMembers): Uint8Array | undefined {
    const { header, failure } = this.#formats.replay;
    const { changedAt: after, leader, exceptions } = header;
    const last = all.find(({ id }) => id === leader.id);
    const isSelf = leader.id === this.#host?.id;
    const agrees = last?.notice?.asksAt === after && last.exceptions?.join() === exceptions.join();
    if ((isSelf ? failure?.tookIn : agrees && last.tookIn) === leader.term)
      return encoded({ type: "exceptions", after, exceptions, isAccepted: false });
    if (isSelf || last === undefined)
      throw needsFormerBuild(`${failure?.problem}, which may have been acknowledged`);
    // That member may have applied the command.
    if (last.notice?.asksAt === after) members.handOver([last]);
    return undefined;
  }
}

function encoded(decision: Decision): Uint8Array {
  return Buffer.from(`=${JSON.stringify(decision)}`);
}
