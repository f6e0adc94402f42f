/**
 * The memory of the checks, which sees all nodes and survives all crashes: the leader of each term, all votes, every
 * entry that was ever in a log, and the golden log, which is the sequence of committed entries.
 */

import type {
  Configuration,
  ConfigurationEntry,
  Entry,
  EntryId,
  LogIndex,
  Member,
  NodeId,
  Term,
} from "../../../src/core/types.ts";
import type { RaftState } from "../../../src/core/state.ts";
import type { MemberChange } from "../../../src/raft/interfaces/members.ts";
import type { DurableState } from "../disk/durable-state.ts";
import { deepEqual } from "../util/deep-equal.ts";
import type { Guarantee } from "../engine/recorder.ts";
import { Excuses } from "./excuses.ts";

/** The parts of a member that checks can read. A member is a name and a disk, so a new disk is another member. */
export interface NodeView {
  /** Number of the node on which the member runs. */
  readonly slot: number;
  readonly id: NodeId;
  readonly durable: DurableState;
}

/** Reports a violation and ends the run. */
export type Report = (property: string, text: string, slot: number | undefined) => void;

export interface GoldenEntry {
  readonly entry: Entry;
  /** The term of the first node that committed the entry. */
  readonly commitTerm: Term;
  /** The true time at that moment, in microseconds. */
  readonly timeUs: number;
}

/** The committed entries of all nodes by index, starting with 1. */
export class GoldenLog {
  readonly #entries: GoldenEntry[] = [];
  /** The last committed configuration. `undefined` until the first entry is committed. */
  configuration: Configuration | undefined;

  get lastIndex(): LogIndex {
    return this.#entries.length;
  }

  at(index: LogIndex): GoldenEntry | undefined {
    return this.#entries[index - 1];
  }

  push(golden: GoldenEntry): void {
    this.#entries.push(golden);
    if (golden.entry.kind === "configuration") this.configuration = golden.entry.configuration;
  }

  termAt(index: LogIndex): Term | undefined {
    return index === 0 ? 0 : this.#entries[index - 1]?.entry.term;
  }
}

export class Ghost {
  readonly golden: GoldenLog = new GoldenLog();
  readonly leaders: Map<Term, NodeId> = new Map();
  /** The terms whose leader has asked another member to take over. */
  readonly handedOver: Set<Term> = new Set();
  /** All configuration entries that were ever in a log. */
  readonly configurations: ConfigurationEntry[] = [];
  /** The requests of the operator that may change the members, because they were not rejected. */
  readonly requests: Set<MemberChange> = new Set();
  readonly report: Report;
  readonly excuses: Excuses;
  /** Counts a check for the summary. */
  onChecked: (guarantee: Guarantee) => void = () => undefined;
  /** The option `voters`, if leaders change the members by themselves. */
  voters: number | undefined;
  /** The option `ephemeralDisk`. */
  mayShrink = false;
  /** Whether the first entry was on a disk. */
  isBootstrapped = false;
  readonly #views = new Map<NodeId, NodeView>();
  readonly #entries = new Map<number, { readonly entry: Entry; readonly previousTerm: Term }>();
  readonly #votes = new Map<NodeId, Map<Term, NodeId>>();
  readonly #now: () => number;

  constructor(report: Report, now: () => number, excuses: Excuses = new Excuses()) {
    this.report = report;
    this.excuses = excuses;
    this.#now = now;
  }

  /** The true time in microseconds. */
  get nowUs(): number {
    return this.#now();
  }

  /** The last committed configuration, or that of the first entry. `undefined` until the cluster is bootstrapped. */
  get configuration(): Configuration | undefined {
    const first = this.isBootstrapped ? this.configurations[0] : undefined;
    return this.golden.configuration ?? first?.configuration;
  }

  /** The configurations that may be active: the last committed one, and all later ones that were in a log. */
  get openConfigurations(): readonly Configuration[] {
    const { configuration, golden, configurations } = this;
    const later = configurations.filter(({ index }) => index > golden.lastIndex);
    return [
      ...(configuration === undefined ? [] : [configuration]),
      ...later.map((entry) => entry.configuration),
    ];
  }

  /**
   * Begins a cluster that was recovered or restored: the snapshot of its first member has the state after these entries of the old one.
   * No-op entries fill the gap up to the index of the snapshot.
   */
  inherit(firstMember: NodeView, entries: readonly Entry[]): void {
    const meta = firstMember.durable.snapshot?.meta;
    if (meta === undefined) throw new RangeError(`${firstMember.id} has no snapshot`);
    const { lastIncluded, time, configuration: logged } = meta;
    if (lastIncluded.term >= MAX_TERM)
      throw new RangeError(`the term ${lastIncluded.term} is too high for the checks`);
    const commit = (entry: Entry): void =>
      this.golden.push({ entry, commitTerm: entry.term, timeUs: this.nowUs });
    const common = { ...lastIncluded, time, encoded: undefined };
    for (const entry of entries) commit(entry);
    for (let index = entries.length + 1; index < lastIncluded.index; index += 1)
      commit({ kind: "no-op", ...common, index });
    const first = {
      kind: "configuration",
      ...common,
      configuration: logged.configuration,
    } as const;
    this.isBootstrapped = true;
    this.seen(first, lastIncluded.term);
    commit(first);
    this.add(firstMember);
  }

  /** Adds a member whose process has opened its disk. Does nothing if it is known. `only-voters-vote`: an id belongs to a single disk. */
  add(view: NodeView): void {
    const known = this.#views.get(view.id);
    if (known === undefined) this.#views.set(view.id, view);
    else if (known.durable !== view.durable)
      this.report("only-voters-vote", `${view.id} uses the id of another disk`, view.slot);
  }

  /** Ignores the member with this disk from now on, because it belongs to another cluster. */
  forget(durable: DurableState): void {
    this.#views.delete(this.viewOn(durable)?.id ?? "");
  }

  /** Returns a member, or `undefined` if it belongs to another cluster. */
  view(id: NodeId): NodeView | undefined {
    return this.#views.get(id);
  }

  /** Returns the member with this disk. */
  viewOn(durable: DurableState): NodeView | undefined {
    for (const view of this.#views.values()) if (view.durable === durable) return view;
    return undefined;
  }

  /** The candidate for which the member has sent a vote in this term. */
  voteOf(id: NodeId, term: Term): NodeId | undefined {
    return this.#votes.get(id)?.get(term);
  }

  recordVote(id: NodeId, term: Term, candidate: NodeId): void {
    const votes = this.#votes.get(id) ?? new Map<Term, NodeId>();
    this.#votes.set(id, votes.set(term, candidate));
  }

  /** Remembers an entry and the term of its predecessor. Returns what was remembered first for this term and index. */
  seen(entry: Entry, previousTerm: Term): { readonly entry: Entry; readonly previousTerm: Term } {
    const key = keyOf(entry);
    // After a crash, the coordinator may bootstrap the cluster with another entry, if no disk has the first one.
    if (entry.index === 1 && !this.isBootstrapped) {
      this.#entries.delete(key);
      this.configurations.length = 0;
    }
    const known = this.#entries.get(key);
    if (known !== undefined) return known;
    const first = { entry, previousTerm };
    this.#entries.set(key, first);
    if (entry.kind === "configuration") this.configurations.push(entry);
    return first;
  }

  /** The entry with this term and index in any log. */
  entry(id: EntryId): Entry | undefined {
    return this.#entries.get(keyOf(id))?.entry;
  }
}

/** Terms stay below this in all runs. */
const MAX_TERM = 2 ** 20;

function keyOf({ term, index }: EntryId): number {
  return index * MAX_TERM + term;
}

/** The configuration that a node uses: the latest in its log. */
export function configurationIn(state: Readonly<RaftState>): Configuration {
  const last = state.configurations.at(-1);
  if (last === undefined) throw new RangeError("the log has no configuration");
  return last.configuration;
}

/**
 * Whether the servers for which `holds` returns true are a majority of each set of voters. Independent of the code
 * under test.
 */
export function isQuorum(
  { voters, votersOutgoing }: Configuration,
  holds: (id: NodeId) => boolean,
): boolean {
  const isMajority = (members: readonly Member[]): boolean =>
    2 * members.filter(({ id }) => holds(id)).length > members.length;
  return isMajority(voters) && (votersOutgoing.length === 0 || isMajority(votersOutgoing));
}

/** Whether two entries are equal byte by byte. */
export function sameEntry(a: Entry, b: Entry): boolean {
  if (a === b) return true;
  if (a.term !== b.term || a.index !== b.index || a.time !== b.time || a.kind !== b.kind)
    return false;
  if (a.kind === "command" && b.kind === "command") {
    return a.payload === b.payload || Buffer.compare(a.payload, b.payload) === 0;
  }
  if (a.kind === "configuration" && b.kind === "configuration") {
    return deepEqual(a.configuration, b.configuration);
  }
  return true;
}

/**
 * Whether a disk counts as a holder of an entry. It does if it has the entry, or if it had it until an injected fault
 * damaged the record. This exception ends when the damaged record is overwritten. See `damageTo`.
 */
export function countsFor(durable: DurableState | undefined, id: EntryId): boolean {
  return durable !== undefined && (durable.holds(id) || durable.damageTo(id) !== undefined);
}

export function idText({ term, index }: EntryId): string {
  return `${index}.${term}`;
}
