/**
 * The records of two-phase commit in the store, and the ids that lead to them.
 *
 * A record says "preparing" and has a TTL until the decision makes it permanent. It is deleted when all participants have committed. So a missing
 * record means "aborted" or "done everywhere", but only in the log that had the record. The id tells which log that is:
 *
 * | characters | content |
 * |---|---|
 * | 4 | hash of the name |
 * | 32 | random id of the cluster, which changes with a bootstrap from a backup |
 * | 13 | 64 random bits |
 * | 11 + 4 | log index of the record and its fingerprint, which changes if members are started from older copies; not a part of the key |
 */

import { createHash } from "node:crypto";
import type { Calls } from "../../raft/client/calls.ts";
import type { CallOptions } from "../../raft/client/options.ts";
import type { LogIndex } from "../../core/types.ts";
import { isRaftError, rejection } from "../../raft/errors.ts";
import { identifier } from "../../raft/util/check-options.ts";
import { isObject } from "../../raft/util/objects.ts";
import { randomBits } from "../../raft/util/random.ts";
import type { VersionedValue } from "../../store/protocol/results.ts";
import type { TransactionOperation } from "../../store/keys/protocol/transactions.ts";
import { fromStored } from "../../store/protocol/values.ts";
import type { StoreCalls } from "../../store/client/calls.ts";
import { stored } from "../../store/keys/client/keys.ts";
import type { StoredValue } from "../../store/protocol/values.ts";
import { readPages, type ListOptions } from "../../store/client/lists.ts";
import { abortError } from "../../store/keys/client/transactions.ts";
import { partsOf, type Client } from "../../store/client/client.ts";

/** A transaction of `twoPhase` that is decided, but not yet committed in all of its participants. */
export interface TwoPhaseInfo {
  /** The id of the transaction, under which the participants have prepared their changes. */
  readonly id: string;
  /** The name that was passed to `twoPhase`. */
  readonly name: string;
  /** The names of all participants that the transaction changes. */
  readonly participants: readonly string[];
  /** The participants whose commit has not been recorded yet. */
  readonly pending: readonly string[];
  /** The time of the decision, by the clock of its coordinator. */
  readonly decidedAt: Date;
  /** Milliseconds since the decision, by the clock of this process. */
  readonly ageMs: number;
}

/** A record that says "preparing". */
export interface Begun {
  readonly id: string;
  readonly index: LogIndex;
  readonly timeline: string;
}

/** A record that says "committed", with the log index of its last change. */
export interface Decided {
  readonly decision: Omit<TwoPhaseInfo, "decidedAt" | "ageMs"> & {
    readonly state: "committed";
    /** Milliseconds since 1970. */
    readonly decidedAt: number;
    /** Set if a restored or recovered cluster has confirmed that no participant has aborted the transaction. */
    readonly isAdopted?: true;
  };
  readonly index: LogIndex;
}

const PREFIX = "_two-phase/";
const HASH_DIGITS = 4;
const UID_DIGITS = 32;
const RANDOM_DIGITS = 13;
const INDEX_DIGITS = 11;
const STAMP_AT: number = HASH_DIGITS + UID_DIGITS + RANDOM_DIGITS;

/** Returns the key of the record for an id. */
export function keyOf(id: string): string {
  return PREFIX + id.slice(0, STAMP_AT);
}

/**
 * Returns the transactions that are decided but not finished, oldest first. If there are more than `limit`, the result is an arbitrary
 * subset. Rejects like a read.
 */
export async function listTwoPhase(
  db: Client,
  options: ListOptions = {},
): Promise<readonly TwoPhaseInfo[]> {
  const { leases } = partsOf(db);
  const all = await readDecided(leases.calls, options);
  const now = leases.settings.clock.wallTime();
  return all
    .map(({ decision: { id, name, participants, pending, decidedAt } }) => {
      const ageMs = Math.max(0, Math.round(now - decidedAt));
      return { id, name, participants, pending, decidedAt: new Date(decidedAt), ageMs };
    })
    .toSorted((a, b) => b.ageMs - a.ageMs);
}

/** The records of the transactions with one name. */
export class Records {
  readonly name: string;
  readonly #store: StoreCalls;
  readonly #calls: Calls;
  /**
   * Hash of the name, with which each id begins. A collision is harmless: both names abort the same ids, and a decision has the full name.
   */
  readonly #hash: string;

  constructor(store: StoreCalls, calls: Calls, name: string) {
    this.name = name;
    this.#store = store;
    this.#calls = calls;
    this.#hash = digits(createHash("sha256").update(name).digest().readUInt32BE(), HASH_DIGITS);
  }

  /** Chooses an id and writes its record. `rest` returns the options of the next call. */
  async begin(ttlMs: number, rest: () => CallOptions): Promise<Begun> {
    for (;;) {
      await this.#connect(rest());
      const { timeline } = this.#store;
      const random = digits(randomBits(this.#calls.settings.random), RANDOM_DIGITS);
      const start = this.#ownStart + random;
      const put = { type: "put", key: keyOf(start), value: "preparing", ttlMs } as const;
      try {
        const { index } = await this.#store.call(put, rest(), undefined, timeline);
        return { id: start + this.#stampOf(index), index, timeline };
      } catch (error) {
        // The client has moved to a new cluster, so it needs another id.
        if (!isRaftError(error, "RAFT_OWNERSHIP_LOST")) throw error;
      }
    }
  }

  /** Writes the decision together with `writes`. An error has the outcome "rejected" only if the decision will never be written. */
  async decide(
    { id, index, timeline }: Begun,
    participants: readonly string[],
    writes: readonly TransactionOperation[],
    options: CallOptions,
  ): Promise<Decided> {
    const key = keyOf(id);
    const decidedAt = Math.floor(this.#calls.settings.clock.wallTime());
    const names = { name: this.name, participants, pending: participants };
    const decision = { state: "committed", id, ...names, decidedAt } as const;
    const when = [{ key, expected: { type: "index", modifiedIndex: index } }] as const;
    const then = [...writes, { type: "put", key, value: recordOf(decision) }] as const;
    const command = { type: "transaction", when, then, else: [] } as const;
    // A restored cluster can still have the record, although it has expired in the old one and participants were aborted.
    const applied = await this.#store.call(command, options, undefined, timeline);
    const { result } = applied;
    if (result.status === "aborted") throw abortError(then[result.failedAt], result.cause);
    if (result.status === "committed") return { decision, index: applied.index };
    const text = "the transaction has expired before its decision has reached the cluster";
    throw rejection("RAFT_TIMEOUT", `${text}: nothing was committed`);
  }

  /** Deletes the record of a transaction that will never be decided. */
  async discard({ id }: Begun, options: CallOptions): Promise<void> {
    await this.#store.call({ type: "delete", key: keyOf(id) }, options);
  }

  /** Records that these participants have committed. Deletes the record if they were the last ones. */
  async confirm(
    decided: Decided,
    participants: readonly string[],
    options: CallOptions,
  ): Promise<void> {
    const { decision } = decided;
    const pending = decision.pending.filter((participant) => !participants.includes(participant));
    if (pending.length > 0 && pending.length === decision.pending.length) return;
    const value = pending.length === 0 ? undefined : recordOf({ ...decision, pending });
    const { result } = await this.#replace(decided, value, options);
    // Each other write has removed a participant from the list, so this ends.
    const current =
      result.status === "mismatch" ? decidedIn(keyOf(decision.id), result.previous) : undefined;
    if (current !== undefined) await this.confirm(current, participants, options);
  }

  /**
   * Returns whether a participant may have aborted a transaction in spite of its decision. A backup from a survivor keeps a member's whole log,
   * including entries that the old cluster never committed. If any participant has confirmed its commit, the old cluster did commit the
   * decision.
   */
  isInDoubt({ decision: { id, participants, pending, isAdopted } }: Decided): boolean {
    const isUnproven =
      participants.length > 1 && pending.length === participants.length && !isAdopted;
    return isUnproven && !id.startsWith(this.#ownStart);
  }

  /** Marks a decision as adopted, so that it is no longer in doubt. Does nothing if the record has changed. */
  async adopt(decided: Decided, options: CallOptions): Promise<void> {
    await this.#replace(decided, recordOf({ ...decided.decision, isAdopted: true }), options);
  }

  #replace({ decision, index }: Decided, value: StoredValue | undefined, options: CallOptions) {
    const [key, expected] = [keyOf(decision.id), { type: "index", modifiedIndex: index }] as const;
    return this.#store.call({ type: "compare-and-set", key, expected, value }, options);
  }

  /** Returns the records that say "committed". */
  async decided(options: CallOptions): Promise<readonly Decided[]> {
    const all = await readDecided(this.#store, options, PREFIX + this.#hash);
    return all.filter(({ decision }) => decision.name === this.name);
  }

  /** Returns whether a transaction id from a participant was created under this name, by any cluster. */
  hasName(id: string): boolean {
    return id.startsWith(this.#hash) && id.length >= STAMP_AT;
  }

  /** Returns the ids that have no record, and the timeline in which the reads began. */
  async missing(
    ids: readonly string[],
    options: CallOptions,
  ): Promise<{ readonly ids: readonly string[]; readonly timeline: string }> {
    await this.#connect(options);
    const { timeline } = this.#store;
    const missing: string[] = [];
    for (const id of ids) {
      const { value } = await this.#store.get(keyOf(id), fromStored, options);
      if (value === undefined) missing.push(id);
    }
    return { ids: missing, timeline };
  }

  /**
   * Returns where the record of an id was written. "here": in the log of `timeline`. "other-cluster": in another cluster. "lost": in a part
   * of the log that this cluster has lost. Returns `undefined` if the client has since moved to another timeline. The fingerprints
   * cover only about the last 30 elections, so an older id of this cluster always counts as "here".
   */
  async originOf(
    id: string,
    timeline: string,
    options: CallOptions,
  ): Promise<"here" | "other-cluster" | "lost" | undefined> {
    const isOwn = id.startsWith(this.#ownStart);
    // Fingerprints differ only from the first command after a rollback on. This one changes nothing.
    if (isOwn) await this.#store.call({ type: "get", key: keyOf(id) }, options);
    if (timeline !== this.#store.timeline) return undefined;
    if (!isOwn) return "other-cluster";
    const stamp = id.slice(STAMP_AT);
    const current = stamp && this.#stampOf(parseInt(stamp.slice(0, INDEX_DIGITS), 36));
    return current === "" || current === stamp ? "here" : "lost";
  }

  /** The beginning of all ids with this name in the current cluster. */
  get #ownStart(): string {
    return this.#hash + this.#calls.cluster.uid.padStart(UID_DIGITS, "0").slice(-UID_DIGITS);
  }

  /** Returns the suffix of an id: the log index and its fingerprint. Returns `""` if the cluster no longer has the fingerprint. */
  #stampOf(index: LogIndex): string {
    const fingerprint = this.#calls.cluster.fingerprintAt(index);
    if (fingerprint === undefined) return "";
    return digits(index, INDEX_DIGITS) + digits(fingerprint, HASH_DIGITS);
  }

  /** Makes sure that the client knows its cluster. */
  async #connect(options: CallOptions): Promise<void> {
    if (this.#store.timeline === "") await this.#store.get(PREFIX, fromStored, options);
  }
}

/** Returns the records that say "committed", by default those of all names. */
export function readDecided(
  store: Pick<StoreCalls, "ask" | "bounds">,
  options: ListOptions,
  prefix: string = PREFIX,
): Promise<readonly Decided[]> {
  return readPages(store, options, async (after: string | undefined, limit, rest) => {
    const range = { start: after ?? prefix, end: `${prefix}~`, limit, reverse: false };
    const { entries, more } = (await store.ask({ type: "range", ...range }, rest)).answer;
    const page = entries.flatMap((entry) => decidedIn(entry.key, entry) ?? []);
    return [page, more ? `${entries.at(-1)?.key}\0` : undefined];
  });
}

/** Encodes a decision. The participants are stored as `sources`, because exports of all versions contain these records. */
function recordOf({ participants, ...rest }: Decided["decision"]) {
  return stored({ ...rest, sources: participants });
}

/** Parses a record. Returns `undefined` unless it is a valid decision for this key, because any application can write any value there. */
function decidedIn(key: string, found: VersionedValue | undefined): Decided | undefined {
  if (found === undefined) return undefined;
  const value: unknown = fromStored(found.value);
  if (!isObject(value)) return undefined;
  const { state, id, name, sources: participants, pending, decidedAt, isAdopted } = value;
  if (state !== "committed" || !isName(id) || keyOf(id) !== key) return undefined;
  if (!isName(name) || !areNames(participants) || !areNames(pending)) return undefined;
  if (typeof decidedAt !== "number" || Number.isNaN(new Date(decidedAt).getTime()))
    return undefined;
  const decision = { state, id, name, participants, pending, decidedAt } as const;
  return {
    decision: isAdopted === true ? { ...decision, isAdopted } : decision,
    index: found.modifiedIndex,
  };
}

function isName(value: unknown): value is string {
  return identifier("a name", value).length === 0;
}

function areNames(value: unknown): value is readonly string[] {
  return Array.isArray(value) && value.every(isName);
}

/** Returns the last digits of a number in base 36. */
function digits(value: number | bigint, count: number): string {
  return value.toString(36).padStart(count, "0").slice(-count);
}
