/**
 * Makes the decisions that depend on all members: when the next version becomes active, and how long they wait for a leader that runs slow
 * commands. Each member reports to the leader outside of the log, and the leader answers with a notice to all.
 */

import { nameOf } from "../../core/bootstrap.ts";
import type { LogIndex, NodeId, Term } from "../../core/types.ts";
import type { LedCluster } from "../../raft/interfaces/state-machine.ts";
import type { Announcer, LedMember, LedMembers } from "../../raft/interfaces/hooks/announcer.ts";
import type { MachineHost, Supervised } from "../../raft/interfaces/hooks/supervised.ts";
import type { DefinitionStatus } from "../../raft/interfaces/members.ts";
import { format } from "../../raft/util/format.ts";
import { describeThrown, MARK, observed } from "./commands.ts";
import { MAX_VALUE_BYTES, outlineOf, type AnyDefinition, type Outline } from "./definition.ts";
import { encodeStart } from "./entries.ts";
import type { Machine } from "./machine.ts";
import type { CommandRunner } from "./runner.ts";
import { restAfter } from "../../raft/util/rest.ts";

/** The leader's message to all members. */
export interface Notice {
  readonly from?: NodeId;
  /** The next version, the members that it waits for, and whether one of them needs an operator. */
  readonly next?: readonly [version: number, waitsFor: string, isStuck: boolean] | undefined;
  /** The names of the members that `next` waits for because they do not respond. Earlier builds only pass this field back. */
  readonly silent?: readonly string[] | undefined;
  /** The longest `graceMs` in the reports. */
  readonly graceMs?: number | undefined;
}

/** A member's message to the leader. */
export interface Report {
  /** The last notice that it has received. */
  readonly notice?: Notice;
  /** The version after the active one, as the code of this member has it. */
  readonly next?: Outline | undefined;
  readonly failedUpgrade?: string | undefined;
  /** Set for a while after this member has run a slow command. */
  readonly graceMs?: number | undefined;
}

type Reporter = LedMember & Report;

/** Maximum number of failures in a status. */
const MAX_FAILURES = 10;

/** Time in milliseconds after which a notice is sent again, and after which a member counts as unreachable. */
const REPEAT_MS = 100;
export const UNREACHABLE_AFTER_MS = 1000;

/** The leader rests after each call of `whileLeading`. */
const REST = { factor: 9, maxMs: 10_000 };

/**
 * A slow command blocks the leader before its entry exists. The others elect a new leader, which gets the same command, and would be replaced
 * in turn. So after a step of at least `minMs`, all members tolerate a silence of `factor` times its duration, up to `maxMs`. That lasts for
 * twice this silence, and at least for `lastsMs`, which is enough for the next attempt.
 */
const SLOW = { minMs: 50, factor: 2, maxMs: 120_000, lastsMs: 3000 };

export class Coordinator implements Supervised, Announcer {
  /** The highest version that this member wants to activate. */
  readonly wanted: number;
  notice: Notice = {};
  readonly #machine: Machine;
  readonly #runner: CommandRunner;
  /** The announcement, and the values from which it was made. */
  #report: { readonly text: string; readonly from: readonly unknown[] } = { text: "", from: [] };
  #sent = { text: "", time: 0 };
  #restsUntil = -Infinity;
  /** Only a leader knows the cluster time, so for the other members no failure in the log is recent. */
  #clusterTime = Infinity;
  #slow: { readonly graceMs: number; readonly until: number } | undefined;

  constructor(machine: Machine, runner: CommandRunner, { maxVersion = Infinity }: AnyDefinition) {
    this.#machine = machine;
    this.#runner = runner;
    this.wanted = Math.min(machine.newest, maxVersion);
  }

  start(host: MachineHost): void {
    this.#machine.state.host = host;
    this.#runner.onStep = (tookMs) => {
      const graceMs = Math.min(SLOW.maxMs, Math.ceil(SLOW.factor * tookMs));
      if (tookMs < SLOW.minMs || graceMs < (this.#slow?.graceMs ?? 0) / SLOW.factor) return;
      const until = host.clock.now() + Math.max(SLOW.lastsMs, 2 * graceMs);
      this.#slow = { graceMs: Math.max(graceMs, this.#slow?.graceMs ?? 0), until };
    };
  }

  onTurn(now: number): void {
    this.#machine.onTurn(now);
    if (this.#host.leader() !== this.#host.id) this.#clusterTime = Infinity;
    if (now > (this.#slow?.until ?? Infinity)) this.#slow = undefined;
  }

  get graceMs(): number {
    return Math.max(this.#machine.graceMs, this.#slow?.graceMs ?? 0, this.notice.graceMs ?? 0);
  }

  get changedAt(): LogIndex {
    return this.#machine.header.changedAt;
  }

  get snapshotThrough(): LogIndex {
    return this.#machine.snapshotThrough;
  }

  get needsOperator(): boolean {
    const [next, , isStuck] = this.notice.next ?? [];
    return next === this.#machine.version + 1 && isStuck === true;
  }

  holdsCommands(_term: Term): boolean {
    return this.#machine.header.version === 0;
  }

  /** If this member's start completes a deployment, it is ready only after the switch, so that its first calls run on the new version. */
  get isReady(): boolean {
    const { version } = this.#machine.header;
    return version >= this.wanted || this.notice.next?.[0] === version + 1;
  }

  get waitingFor(): string | undefined {
    const { version, newest } = this.#machine;
    const [next, waitsFor] = this.notice.next ?? [];
    const start = `version ${version} is active, and version ${version + 1}`;
    if (version >= this.wanted && version < newest) return `${start} is held back by maxVersion`;
    return next === version + 1 ? `${start} waits for ${waitsFor}` : undefined;
  }

  /** The leader names the active version, so that an operator can see a switch. */
  get remark(): string | undefined {
    const { version } = this.#machine.header;
    const isLeader = this.#host.leader() === this.#host.id;
    return isLeader && version > 1 ? `reports that version ${version} is active` : undefined;
  }

  get status(): DefinitionStatus {
    const { header, failures, ownFailures, now } = this.#machine;
    const all = [...failures.listAt(this.#clusterTime), ...ownFailures.listAt(now)];
    const latest = all.toSorted((a, b) => a.agoMs - b.agoMs).slice(0, MAX_FAILURES);
    return { version: header.version, failures: latest };
  }

  get announcement(): string {
    const [{ notice }, { failedUpgrade }] = [this, this.#runner];
    const [next, graceMs] = [
      this.#machine.versions.get(this.#machine.version + 1),
      this.#slow?.graceMs,
    ];
    const { text, from } = this.#report;
    if (from[0] === notice && from[1] === next && from[2] === failedUpgrade && from[3] === graceMs)
      return text;
    const report: Report = { notice, next: next && outlineOf(next), failedUpgrade, graceMs };
    this.#report = { text: JSON.stringify(report), from: [notice, next, failedUpgrade, graceMs] };
    return this.#report.text;
  }

  onAnswer(text: string): void {
    const [, before, wasStuck] = this.notice.next ?? [];
    this.notice = parsed(text);
    const [version, waitsFor, isStuck] = this.notice.next ?? [];
    const { silent } = this.notice;
    // The first notice after a restart can be older than this member's first response.
    const isStale = Array.isArray(silent) && silent.includes(nameOf(this.#host.id));
    if (isStuck === true && (waitsFor !== before || wasStuck !== true) && !isStale)
      this.#host.logger.warn(`version ${version} waits for ${waitsFor}`);
  }

  decide(cluster: LedCluster, members: LedMembers): Uint8Array | undefined {
    const { header, versions, definition } = this.#machine;
    if (header.version === 0) {
      const first = versions.get(this.wanted) ?? definition;
      return encodeStart({ outline: outlineOf(first), initial: first.initial });
    }
    const all = reportsOf<Report>(members);
    const { next, graceMs } = this.tell(all, cluster);
    const version = header.version + 1;
    const isDue = next === undefined && (cluster.formatVersion ?? 0) >= version;
    // A slow `upgrade` has cost an election before. The next attempt completes only if all members know how long to wait for it.
    const isReady = (each: Reporter): boolean =>
      each.next?.version === version && (each.notice?.graceMs ?? 0) >= (graceMs ?? 0);
    return isDue && all.every(isReady) ? Buffer.from(MARK.upgrade) : undefined;
  }

  /** Sends the notice, with the fields in `more`, to the members that lack it. */
  tell(all: readonly Reporter[], { time }: LedCluster, more?: object): Notice {
    this.#clusterTime = time;
    const graces = all.map(({ graceMs = 0, isUnreachable }) => (isUnreachable ? 0 : graceMs));
    const next = nextVersionOf(all, this.#machine.header.version + 1, this.#host.id);
    const silent = next === undefined ? [] : all.filter(isSilent).map(({ name }) => name);
    const notice: Notice = {
      from: this.#host.id,
      next,
      silent: silent.length > 0 ? silent : undefined,
      graceMs: Math.max(...graces) || undefined,
      ...more,
    };
    const text = JSON.stringify(notice);
    if (text === this.#sent.text && Math.abs(time - this.#sent.time) < REPEAT_MS) return notice;
    this.#sent = { text, time };
    for (const member of all) if (JSON.stringify(member.notice ?? {}) !== text) member.answer(text);
    return notice;
  }

  whileLeading({ time, term }: LedCluster): Uint8Array | undefined {
    const machine = this.#machine;
    const { definition, version } = machine;
    if (definition.whileLeading === undefined) return undefined;
    const { clock, logger } = this.#host;
    const startedAt = clock.now();
    if (this.holdsCommands(term) || startedAt < this.#restsUntil) return undefined;
    const count = machine.activity.whileLeading;
    try {
      const due = observed(
        machine.view((state) => definition.whileLeading?.(state, { time, version })),
      );
      // JavaScript has many ways to say that nothing is due, as in `isDue && command`.
      if (due === undefined || due === null || due === false) return undefined;
      if (!Array.isArray(due))
        throw new TypeError(`it must return [name, input], not ${format(due)}`);
      const bytes = Buffer.from(machine.parse(due[0] as string, due[1]));
      if (bytes.length <= MAX_VALUE_BYTES) return bytes;
      throw new RangeError(`its command has more than ${MAX_VALUE_BYTES} bytes`);
    } catch (error) {
      logger.error(`whileLeading has failed: ${describeThrown(error)}`);
      count.errors += 1;
      machine.onFailure(count.name, "RAFT_QUERY_FAILED", error);
      return undefined;
    } finally {
      const now = clock.now();
      count.calls += 1;
      count.ms += now - startedAt;
      this.#restsUntil = now + restAfter(now - startedAt, REST);
    }
  }

  get #host(): MachineHost {
    return this.#machine.state.host as MachineHost;
  }
}

/** Returns the members with the fields of their reports. */
export function reportsOf<Fields>({ all }: LedMembers): (LedMember & Partial<Fields>)[] {
  return all.map(
    (each) => ({ ...parsed(each.announcement), ...each }) as LedMember & Partial<Fields>,
  );
}

function nextVersionOf(all: readonly Reporter[], version: number, leader: NodeId): Notice["next"] {
  const willing = all.filter(({ formatVersion = 0 }) => formatVersion >= version);
  const model = willing.find(({ id }) => id === leader) ?? willing[0];
  if (model === undefined) return undefined;
  const reasons = all.flatMap((member) => {
    const { name, formatVersion = 0, failedUpgrade, next } = member;
    if (isSilent(member))
      return `${name} (no response: wait if it is restarting, or start it, and remove it only if it is lost)`;
    if (formatVersion < version) return `${name} (older code, or maxVersion)`;
    if (failedUpgrade !== undefined) return `${name} (upgrade has thrown ${failedUpgrade})`;
    const isComparable = next?.version === version && model.next?.version === version;
    const difference = isComparable ? differenceOf(next, model.next) : undefined;
    return difference === undefined
      ? []
      : `${name} (its version ${version} ${difference}, unlike that of ${model.name})`;
  });
  const isStuck = all.some(
    (each) => each.silentMs > UNREACHABLE_AFTER_MS || each.failedUpgrade !== undefined,
  );
  return reasons.length === 0 ? undefined : [version, reasons.join(", "), isStuck];
}

function isSilent({ formatVersion, silentMs }: LedMember): boolean {
  return formatVersion === undefined || silentMs > UNREACHABLE_AFTER_MS;
}

/** Names a field or a command that only one of two versions has. */
function differenceOf(own: Outline, other: Outline): string | undefined {
  for (const [list, noun] of [
    ["fields", "field"],
    ["names", "command"],
  ] as const) {
    const [name] = new Set(own[list]).symmetricDifference(new Set(other[list]));
    if (name !== undefined)
      return `${own[list].includes(name) ? "has" : "lacks"} the ${noun} ${JSON.stringify(name)}`;
  }
  return undefined;
}

/** Parses the message of another member. An invalid one counts as empty. */
function parsed(text = "{}"): object {
  try {
    return Object(JSON.parse(text)) as object;
  } catch {
    return {};
  }
}
