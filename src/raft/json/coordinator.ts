/**
 * Makes the decisions that depend on the code of all members: which exceptions count, when a field of `initial` is logged, and when the next
 * version comes into force. Each member reports to the leader outside of the log, and the leader writes a `Decision` to the log.
 */

import type { LogIndex } from "../core/types.ts";
import type { LedCluster } from "../interfaces/state-machine.ts";
import type {
  Announcer,
  LedMember,
  LedMembers,
  MachineHost,
  Supervised,
} from "../interfaces/extension.ts";
import { describeThrown, lineOf, MARK } from "./definition.ts";
import { MAX_VALUE_BYTES, type Decision, type Exceptions, type Machine } from "./machine.ts";
import { toText } from "./values.ts";

/** The leader's message to all members. */
interface Notice {
  /** Asks for the exceptions up to this log index. */
  readonly asksAt?: LogIndex | undefined;
  /** The next version, and the members that it waits for. */
  readonly next?: readonly [version: number, waitsFor: string] | undefined;
}

/** A member's message to the leader. */
interface Report {
  /** The last notice that it has received. */
  readonly notice?: Notice;
  /** The answer to `asksAt`. A member whose state is known to be wrong has no say. */
  readonly exceptions?: Exceptions | "wrong" | undefined;
  readonly provisional?: readonly string[];
  readonly failedUpgrade?: string | undefined;
}

type Reporter = LedMember & Report;

/** Time in milliseconds after which a notice is sent again, and after which a member is named as silent. */
const REPEAT_MS = 100;
const SILENT_MS = 1000;

/** See `Supervised.doubtMs`. */
const DOUBT_MS = 10_000;

const MAX_REPORTED_FIELDS = 100;

/** The leader rests this many times as long as `whileLeading` has taken, but at most for `MAX_REST_MS`. */
const REST = 9;
const MAX_REST_MS = 10_000;

export class Coordinator implements Supervised, Announcer {
  /** The highest version that this member wants in force. */
  readonly wanted: number;
  readonly doubtMs = DOUBT_MS;
  readonly #machine: Machine;
  #notice: Notice = {};
  #report = { revision: -1, text: "" };
  #sent = { text: "", time: 0 };
  /** The cluster time since which each member has owed this leader its exceptions. */
  #owedSince = new Map<string, number>();
  #term = 0;
  #restsUntil = -Infinity;

  constructor(machine: Machine, maxVersion = Infinity) {
    this.#machine = machine;
    this.wanted = Math.min(machine.newest, maxVersion);
  }

  start(host: MachineHost): void {
    this.#machine.state.host = host;
  }

  get changedAt(): LogIndex {
    return this.#machine.header.changedAt;
  }

  get snapshotThrough(): LogIndex {
    return this.#machine.snapshotThrough;
  }

  get unfit(): string | undefined {
    return this.#machine.state.unfit;
  }

  get doubt(): string | undefined {
    return this.#machine.doubt;
  }

  get isWrong(): boolean {
    return this.#machine.mismatch !== undefined;
  }

  get holdsCommands(): boolean {
    const { header, unlogged, doubt } = this.#machine;
    return header.version === 0 || unlogged.length > 0 || doubt !== undefined;
  }

  /** A member whose start completes a deployment is ready after the switch. So its first calls do not meet the old version. */
  get isReady(): boolean {
    const { version } = this.#machine.header;
    return version >= this.wanted || this.#notice.next?.[0] === version + 1;
  }

  get waitingFor(): string | undefined {
    const { version, newest, doubt } = this.#machine;
    const [next, waitsFor] = this.#notice.next ?? [];
    const start = `version ${version} is in force, and version ${version + 1}`;
    if (doubt !== undefined) return doubt;
    if (version >= this.wanted && version < newest) return `${start} is held back by maxVersion`;
    return next === version + 1 ? `${start} waits for ${waitsFor}` : undefined;
  }

  get announcement(): string {
    const { header, revision, mismatch, failedUpgrade } = this.#machine;
    if (revision === this.#report.revision) return this.#report.text;
    const notice = this.#notice;
    const own = mismatch === undefined ? header.exceptions : "wrong";
    const exceptions = notice.asksAt === header.changedAt ? own : undefined;
    const provisional = header.provisional.slice(0, MAX_REPORTED_FIELDS);
    const report: Report = { notice, exceptions, provisional, failedUpgrade };
    this.#report = { revision, text: JSON.stringify(report) };
    return this.#report.text;
  }

  onAnswer(text: string): void {
    this.#notice = parsed(text);
    this.#report.revision = -1;
  }

  decide(cluster: LedCluster, members: LedMembers): Uint8Array | undefined {
    const { header, doubt, versions } = this.#machine;
    const all = members.all.map((each): Reporter => ({ ...parsed(each.announcement), ...each }));
    if (cluster.term !== this.#term) this.#owedSince.clear();
    this.#term = cluster.term;
    if (header.version === 0) {
      const { version = 1, initial } = versions.get(this.wanted) ?? this.#machine.definition;
      return encoded({ type: "begin", version, initial, hasPeers: all.length > 1 });
    }
    const asksAt = doubt === undefined ? undefined : header.changedAt;
    this.#tell(all, { asksAt, next: nextVersionOf(all, header.version + 1) }, cluster.time);
    if (doubt !== undefined) return this.#confirmExceptions(all, members, cluster.time);
    return this.#logFields(all) ?? this.#upgrade(all, cluster);
  }

  whileLeading({ time }: LedCluster): Uint8Array | undefined {
    const { definition, state, version } = this.#machine;
    const { host } = state;
    if (definition.whileLeading === undefined || host === undefined) return undefined;
    const startedAt = host.clock.now();
    if (this.holdsCommands || startedAt < this.#restsUntil) return undefined;
    try {
      const command = definition.whileLeading(state.view, { time, version });
      // JavaScript has many ways to say that nothing is due, as in `isDue && command`.
      if (command === undefined || command === null || command === false) return undefined;
      const bytes = Buffer.from(lineOf(command, version));
      if (bytes.length <= MAX_VALUE_BYTES) return bytes;
      throw new RangeError(`its command has more than ${MAX_VALUE_BYTES} bytes`);
    } catch (error) {
      host.logger.error(`whileLeading has failed: ${describeThrown(error)}`);
      return undefined;
    } finally {
      const now = host.clock.now();
      this.#restsUntil = now + Math.min(MAX_REST_MS, REST * (now - startedAt));
    }
  }

  #tell(all: readonly Reporter[], notice: Notice, time: number): void {
    const text = JSON.stringify(notice);
    if (text === this.#sent.text && Math.abs(time - this.#sent.time) < REPEAT_MS) return;
    this.#sent = { text, time };
    for (const member of all) if (JSON.stringify(member.notice ?? {}) !== text) member.answer(text);
  }

  /** The member that came furthest without an exception is right, because it may have acknowledged those commands. */
  #confirmExceptions(all: Reporter[], members: LedMembers, time: number): Uint8Array | undefined {
    const { header, state } = this.#machine;
    const after = header.changedAt;
    const present = all.filter(({ silentMs }) => silentMs < DOUBT_MS);
    const answered = present.filter((each) => each.exceptions && each.notice?.asksAt === after);
    const [best] = answered
      .flatMap(({ exceptions: own = "wrong" }) => (own === "wrong" ? [] : [own]))
      .toSorted((a, b) => (b[1] || Infinity) - (a[1] || Infinity) || a[0] - b[0] || a[2] - b[2]);
    // A member that needs a snapshot will never run these commands.
    const heard = present.filter((each) => answered.includes(each) || each.needsSnapshot);
    const owing = present.filter((each) => !heard.includes(each));
    this.#owedSince = new Map(owing.map(({ id }) => [id, this.#owedSince.get(id) ?? time]));
    if (best?.[0] === 0) members.handOver(answered.filter((each) => each.exceptions?.[0] === 0));
    if (best === undefined || best[0] === 0 || !members.isMajority(heard)) return undefined;
    if ([...this.#owedSince.values()].some((since) => time < since + DOUBT_MS)) return undefined;
    const absent = all.filter((each) => !heard.includes(each)).map(({ name }) => name);
    if (absent.length > 0)
      state.host?.logger.warn(`goes on after an exception without ${absent.join(", ")}`);
    return encoded({ type: "exceptions", after, exceptions: best });
  }

  /** Also logs the name of a field that is provisional on another member, if `apply` has created it here. It is real data then. */
  #logFields(all: readonly Reporter[]): Uint8Array | undefined {
    const { header, state, unlogged } = this.#machine;
    const has = (name: string): boolean => Object.hasOwn(state.value, name);
    const created = all
      .flatMap(({ provisional = [] }) => provisional)
      .filter((name) => has(name) && !header.logged.includes(name));
    const names = [...new Set([...unlogged, ...created])];
    if (names.length === 0) return undefined;
    const decision = { type: "fields", after: header.changedAt, names } as const;
    const values = header.provisional
      .filter(has)
      .map((name): [string, unknown] => [name, Reflect.get(state.value, name)]);
    try {
      const bytes = encoded({ ...decision, values });
      if (bytes.length <= MAX_VALUE_BYTES) return bytes;
      throw new RangeError(`they have more than ${MAX_VALUE_BYTES} bytes`);
    } catch (error) {
      state.host?.logger.error(
        `cannot log the values of ${names.join(", ")}, so each member keeps its own: ${describeThrown(error)}. Run "quorate verify"`,
      );
      return encoded({ ...decision, values: [] });
    }
  }

  #upgrade(all: readonly Reporter[], { formatVersion = 0 }: LedCluster): Uint8Array | undefined {
    const version = this.#machine.version + 1;
    const initial = this.#machine.versions.get(version)?.initial;
    if (initial === undefined || formatVersion < version) return undefined;
    const canAll = all.every(({ notice, failedUpgrade }) => notice && failedUpgrade === undefined);
    return canAll ? encoded({ type: "upgrade", version, initial }) : undefined;
  }
}

function nextVersionOf(all: readonly Reporter[], version: number): Notice["next"] {
  if (!all.some(({ formatVersion = 0 }) => formatVersion >= version)) return undefined;
  const reasons = all.flatMap(({ name, silentMs, formatVersion, failedUpgrade }) => {
    if (formatVersion === undefined || silentMs > SILENT_MS)
      return `${name} (no response: start or remove it)`;
    if (formatVersion < version) return `${name} (older code, or maxVersion)`;
    return failedUpgrade === undefined ? [] : `${name} (upgrade has thrown: ${failedUpgrade})`;
  });
  return reasons.length === 0 ? undefined : [version, reasons.join(", ")];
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
