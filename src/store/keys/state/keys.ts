/** The keys of the store: an ordered map from keys to values, each with the log index of its last write. */

import type { LogIndex } from "../../../core/types.ts";
import type { StateTable } from "../../../raft/interfaces/tables.ts";
import type { KeyChange } from "../../watch/protocol/changes.ts";
import type { KeyItem } from "../../protocol/commands.ts";
import type { Violation } from "../../modules/protocol/indexes.ts";
import { isJobOperation } from "../../jobs/protocol/job-operations.ts";
import type { Expiry, KeyOperation, RangeQuery } from "../protocol/keys.ts";
import { changeBy } from "../protocol/new-value.ts";
import { LOST, OK, OVERLOADED } from "../../protocol/results.ts";
import type {
  KeyEntry,
  KeyOperationResult,
  RangeAnswer,
  Lifetime,
  VersionedValue,
} from "../../protocol/results.ts";
import { MAX_TOUCHED_LENGTH } from "../protocol/transactions.ts";
import { copyOf, lengthOf, MAX_VALUE_LENGTH, type StoredValue } from "../../protocol/values.ts";
import type { Budget, Chore, Times } from "../../state/budget.ts";
import { Deadlines } from "../../state/deadlines.ts";
import { Indexes, ROWS_TABLE, type RowReader } from "../../modules/state/indexes.ts";
import type { Leases } from "../../leases/state/leases.ts";
import { timeAfter, type Moment } from "../../state/moment.ts";
import { keyOnlyCodec, plainCodec, versionedValueCodec } from "../../state/record-codecs.ts";
import type { UndoableTables } from "../../state/undoable-tables.ts";
import { WallTime } from "../../state/wall-time.ts";
import { atLimit } from "../../../raft/util/bounds.ts";
import type { Releases } from "../../releases/state/releases.ts";

/** A permanent key has none of the properties of an `Expiry`. */
const PERMANENT = {};

export class Keys {
  readonly #table: StateTable<VersionedValue>;
  readonly expiries: Expiries;
  readonly indexes: Indexes;
  readonly releases: Releases;
  readonly #rangeBytes: number;
  readonly #beforeChange: (key: string) => void;
  readonly #changes = new LastChanges((key) => this.#table.get(key)?.value);

  constructor(
    tables: UndoableTables,
    budget: Budget,
    leases: Leases,
    releases: Releases,
    beforeChange: (key: string) => void,
  ) {
    this.releases = releases;
    tables.onUndo(() => this.load());
    this.#table = tables.table(ROWS_TABLE, versionedValueCodec);
    this.#rangeBytes = tables.bounds.rangeBytes;
    this.#beforeChange = beforeChange;
    const groupOf = (key: string) =>
      this.indexes.of(key).find(({ kind }) => kind === "count")?.prefix;
    this.expiries = new Expiries(tables, budget, leases, groupOf);
    this.indexes = new Indexes(tables, this.#table, beforeChange);
  }

  /**
   * Reloads the expiries, and discards changes that `takeChanges` has not returned. Must be called after the tables were opened or
   * restored.
   */
  load(): void {
    this.expiries.load();
    this.#changes.take();
  }

  /** Returns the last change of each key since the last call. Must be called after each command. */
  takeChanges(): Iterable<KeyChange> {
    return this.#changes.take();
  }

  /** Returns whether the keys of these items have values that are too large for one command. It stops reading them at the limit. */
  areTooLarge(items: readonly KeyItem[]): boolean {
    if (items.length * MAX_VALUE_LENGTH <= MAX_TOUCHED_LENGTH) return false;
    const counted = new Set<string>();
    let length = 0;
    for (const item of items) {
      if ("type" in item && isJobOperation(item)) continue;
      const found = this.#table.get(item.key);
      if (found === undefined || counted.has(item.key)) continue;
      counted.add(item.key);
      if ((length += lengthOf(found.value)) > MAX_TOUCHED_LENGTH) return true;
    }
    return false;
  }

  /** Yields the keys that can decide the results of these items: their own, and the rows that have their unique values. */
  *metBy(items: readonly KeyItem[]): Generator<string> {
    for (const item of items) {
      if ("type" in item && isJobOperation(item)) continue;
      yield item.key;
      if ("value" in item) yield* this.indexes.rivalsOf(item.key, item.value);
    }
  }

  /** Returns whether the entry of an index is a count that may include overdue rows. The answer is the same on all members. */
  isCountBehind(entry: string): boolean {
    return this.indexes.all.some(
      ({ kind, id, prefix }) =>
        kind === "count" && entry.startsWith(id) && this.expiries.isBehind(prefix),
    );
  }

  get(key: string): VersionedValue | undefined {
    return this.#table.get(key);
  }

  /** The keys as modules read them: the rows of their tables, and the entries of their indexes. */
  get table(): RowReader {
    return this.indexes.withRows;
  }

  async range(
    { start, end, limit, reverse }: RangeQuery,
    lifetimeOf: (key: string) => Lifetime | undefined,
  ): Promise<RangeAnswer> {
    const entries: KeyEntry[] = [];
    let bytes = 0;
    const range = { start, end, reverse, expected: limit + 1 };
    for await (const [key, { value, modifiedIndex }] of this.#table.range(range)) {
      bytes += key.length + lengthOf(value);
      const isFull = entries.length > 0 && atLimit("rangeBytes", bytes > this.#rangeBytes);
      if (entries.length === limit || isFull) return { type: "range", entries, more: true };
      entries.push(this.releases.marked(key, { key, value, modifiedIndex, ...lifetimeOf(key) }));
    }
    return { type: "range", entries, more: false };
  }

  /**
   * Executes an operation. If its status is not `ok`, nothing has changed. The result has the previous value if the operation failed, has
   * the option `previous`, or always returns the value.
   */
  operate(operation: KeyOperation, moment: Moment): KeyOperationResult | Violation {
    const { key } = operation;
    const refusal = this.#refusalOf(operation);
    if (refusal !== undefined) return refusal;
    // Reading a value can take longer than everything else, so it is only read if something depends on it.
    const isBlind =
      operation.type === "put" && operation.previous !== true && operation.keepTtl !== true;
    const previous = isBlind ? undefined : this.releases.marked(key, this.#table.get(key));
    if (operation.type === "get") return this.#withLifetime(ok(previous), key, moment);
    if (operation.type === "expire") {
      if (previous !== undefined) this.expiries.replace(key, operation, moment);
      return this.#withLifetime(OK, key, moment);
    }

    if (this.#buildsOnOld(operation, previous)) return this.oldRow(key);
    const change = changeBy(operation, previous);
    if (change.status !== "ok") return { status: change.status, previous };
    const plan = this.indexes.plan(key, change.value, this.releases);
    if (plan?.violation !== undefined) {
      this.requestMigration([operation]);
      return plan.violation;
    }
    const wantsToKeep =
      operation.type === "increment" || ("keepTtl" in operation && operation.keepTtl === true);
    const stays = previous !== undefined && change.value !== undefined;
    if (operation.type !== "append" && !(wantsToKeep && stays)) {
      const expiry = operation.type === "delete" ? PERMANENT : operation;
      const replaced = this.expiries.replace(key, expiry, moment);
      if (replaced !== "ok") return replaced === "lost" ? LOST : OVERLOADED;
    }
    const { index } = moment;
    if (plan !== undefined) this.indexes.carryOut(plan);
    this.#beforeChange(key);
    if (change.value !== undefined) {
      this.#table.set(key, { value: change.value, modifiedIndex: index });
      this.#changes.add({ type: "put", key, value: change.value, index });
    } else if (previous !== undefined) {
      this.#table.delete(key);
      this.#changes.add({ type: "delete", key, value: undefined, index });
    }
    if (operation.type === "increment") return this.#withLifetime(ok(previous), key, moment);
    return operation.previous === true ? ok(previous) : OK;
  }

  /**
   * Stores the migrated value of a row, which keeps its expiry. Returns the problem instead if a complete index has given its values to
   * another row. `isKept` says that its entries in all indexes stay the same.
   */
  rewrite(
    key: string,
    migrated: StoredValue,
    { index }: Moment,
    isKept: boolean,
  ): string | undefined {
    const value = copyOf(migrated);
    const moves = isKept ? undefined : this.indexes.plan(key, value);
    // A duplicate counts only if the other row is migrated, because its own migration may still change its values.
    const isFinal = (rival: string): boolean => !this.releases.isOld(rival, this.get(rival));
    if (
      moves?.violation?.problem === "duplicate" &&
      this.indexes.rivalsOf(key, value).some(isFinal)
    )
      return `would repeat the values of another row in the unique index ${moves.violation.name}: overwrite or delete it`;
    if (moves !== undefined) this.indexes.carryOut(moves);
    this.#beforeChange(key);
    this.#table.set(key, { value, modifiedIndex: index });
    this.#changes.add({ type: "put", key, value, index });
    return undefined;
  }

  /** Returns the refusal of a write that would make the old shape of a row count as migrated. */
  oldRow(key: string): Violation {
    this.releases.want(key);
    const name = this.releases.begunFor(key)?.at(-1)?.name ?? "";
    return { status: "violation", problem: "old-row", key, name, fields: [] };
  }

  /** Asks for the migration of the old rows among refused writes. A repeat that keeps their unique values then need not wait for the index. */
  requestMigration(items: readonly KeyItem[]): void {
    for (const item of items) {
      if (("type" in item && isJobOperation(item)) || !this.releases.begunFor(item.key)) continue;
      if (this.releases.awaitsPass(item.key, this.get(item.key))) this.releases.want(item.key);
    }
  }

  /** An untyped `compareAndSet` may still repair a row whose migration has failed. */
  #buildsOnOld(operation: KeyOperation, row: VersionedValue | undefined): boolean {
    const { type, key } = operation;
    if (type === "increment" || type === "append") return this.releases.isOld(key, row);
    if (type !== "compare-and-set" || operation.migration !== undefined) return false;
    return operation.value !== undefined && this.releases.awaitsPass(key, row);
  }

  /** Refuses the value of a typed write from code with other migrations, because each written row counts as migrated. */
  #refusalOf({
    key,
    value,
    migration,
  }: KeyOperation & Partial<Record<"value" | "migration", unknown>>): Violation | undefined {
    if (migration === undefined || value === undefined) return undefined;
    const name = this.releases.begunFor(key)?.at(-1)?.name ?? "";
    return migration === name
      ? undefined
      : { status: "violation", problem: "migration", key, name, fields: [] };
  }

  #withLifetime(result: KeyOperationResult, key: string, { time }: Moment): KeyOperationResult {
    const lifetime = this.expiries.lifetimeOf(key, time, this.expiries.wallTime.at(time));
    return lifetime === undefined ? result : { ...result, ...lifetime };
  }

  /** Handles a key that a table of deadlines has returned as due. */
  onDeadline(key: string, moment: Moment, wallTime: number): void {
    if (this.expiries.isOverdue(key, { time: moment.time, wallTime })) this.expire(key, moment);
    else this.expiries.relist(key);
  }

  /** Deletes a key that is due or whose lease has ended. */
  expire(key: string, moment: Moment): void {
    const plan = this.indexes.plan(key, undefined);
    if (plan !== undefined) this.indexes.carryOut(plan);
    // A view must still be able to see that the key is overdue.
    this.#beforeChange(key);
    this.expiries.replace(key, PERMANENT, moment);
    this.#table.delete(key);
    this.#changes.add({ type: "expire", key, value: undefined, index: moment.index });
  }
}

function ok(previous: VersionedValue | undefined): KeyOperationResult {
  return previous === undefined ? OK : { status: "ok", previous };
}

/** Describes when a key expires: either at a deadline or when a lease ends. */
export interface KeyExpiry {
  /** The first cluster time at which the key has expired. */
  readonly deadline: number | undefined;
  readonly lease: LogIndex | undefined;
  /**
   * The deadline in milliseconds since 1970, if the clocks agreed at the write. The key expires at `deadline` or `end`, whichever comes
   * first.
   */
  readonly end?: number | undefined;
  /** The times under which the tables of deadlines still list the key, after its lifetime was extended. */
  readonly listed?: Listing;
  /** The prefix of the key's table, if that has a count. */
  readonly group?: string;
}

/** The deadlines of some keys by cluster time, and by the wall clock (`ends`). */
interface Group extends Readonly<Record<"deadlines" | "ends", Deadlines>> {
  readonly prefix: string;
  readonly chore: Chore;
}

type Listing = readonly [deadline: number | undefined, end: number | undefined];

/** Key of the record that counts the expiring keys. Without that record, the count is 0. */
const TOTAL = "total";

/**
 * The keys that expire, either at a time or together with a lease. Permanent keys have no record here.
 *
 * Only its record says when a key expires. The tables of deadlines may list the key too early, but never too late. So an extended lifetime
 * changes one record, and the key moves in those tables only about once per lifetime.
 *
 * A count depends on rows that its reader never sees. So each table with a count has its own group of deadlines, which says whether any of
 * its rows is overdue. All other keys are in the group "".
 */
export class Expiries {
  readonly wallTime: WallTime;
  /** In order of their prefixes. Members can differ in the groups that are empty. */
  groups: readonly Group[] = [];
  readonly #expiries: StateTable<KeyExpiry>;
  readonly #totals: StateTable<number>;
  readonly #newList: (prefix: string) => Deadlines;
  /** The number of rows with a lease, for each group except "". */
  readonly #leasedRows: StateTable<number>;
  readonly #groupOf: (key: string) => string | undefined;
  readonly #budget: Budget;
  readonly #leases: Leases;
  /** Number of records. While it is 0, permanent keys are written without a look-up. */
  #total = 0;

  constructor(
    tables: UndoableTables,
    budget: Budget,
    leases: Leases,
    groupOf: (key: string) => string | undefined,
  ) {
    this.#expiries = tables.table("key-expiries", plainCodec());
    this.#totals = tables.table("key-expiry-totals", plainCodec());
    this.wallTime = new WallTime(tables, tables.bounds.wallPeriods);
    const deadlines = tables.table("key-deadlines", keyOnlyCodec);
    this.#newList = (prefix) => new Deadlines(deadlines, tables.bounds.deadlinesLength, prefix);
    this.#leasedRows = tables.table("key-groups", plainCodec());
    this.#groupOf = groupOf;
    this.#budget = budget;
    this.#leases = leases;
  }

  /** Reads the total. Must be called after the tables were opened or restored, or after changes of them were undone. */
  load(): void {
    this.#total = this.#totals.get(TOTAL) ?? 0;
    this.wallTime.load();
  }

  /** Must be called after the tables were opened or restored. */
  async loadGroups(): Promise<void> {
    this.#group("");
    for await (const [prefix] of this.#leasedRows.range()) this.#group(prefix);
    for (const { deadlines, ends } of this.groups)
      for (const list of [deadlines, ends]) await list.load();
  }

  /** Returns whether a key has a lifetime or a lease. */
  has(key: string): boolean {
    return this.#total > 0 && this.#expiries.get(key) !== undefined;
  }

  /** Returns the remaining lifetime of a key at the cluster time `time`. `wallTime` is the same moment on the wall clock, if known. */
  lifetimeOf(
    key: string,
    time: number,
    wallTime: number | undefined,
  ): Required<Lifetime> | undefined {
    if (this.#total === 0) return undefined;
    const { deadline, end = Infinity } = this.#expiries.get(key) ?? {};
    if (deadline === undefined) return undefined;
    // The deadline is the first millisecond at which the key is gone, so the lifetime is one less.
    const restMs = Math.min(deadline - time, end - (wallTime ?? -Infinity)) - 1;
    return { expiresInMs: Math.max(1, restMs) };
  }

  /**
   * Returns the first cluster time at which an entry without a wall-time stamp makes this key expire. Returns 0 if the key belongs to a
   * lease. Also returns 0 if the wall time is unknown, because `lifetimeOf` is then only an estimate.
   */
  safeUntil(key: string, wallTime: number | undefined): number {
    const { deadline = 0, end = Infinity } = this.#expiries.get(key) ?? {};
    if (wallTime === undefined) return 0;
    return Math.min(deadline, end - (this.wallTime.origin ?? -Infinity));
  }

  /** Returns whether a key still exists although its lifetime or its lease is over. */
  isOverdue(key: string, now: Times): boolean {
    return this.#total > 0 && this.#isOver(this.#expiries.get(key) ?? PERMANENT, now);
  }

  /** Returns the overdue keys among the first `limit` keys of a range that can expire, as they are now. */
  async overdueIn({ start, end, reverse, limit }: RangeQuery, now: Times): Promise<Set<string>> {
    const keys = new Set<string>();
    let count = 0;
    for await (const [key, expiry] of this.#expiries.range({
      start,
      end,
      reverse,
      expected: limit,
    })) {
      if (this.#isOver(expiry, now)) keys.add(key);
      if ((count += 1) === limit) break;
    }
    return keys;
  }

  /** Returns whether a table with a count may have rows that are overdue at `now`. Without `now`, the answer depends only on the log. */
  isBehind(prefix: string, now?: Times): boolean {
    const budget = this.#budget;
    if (
      (budget.isBehind("leases") || budget.isBehind("lease-keys")) &&
      this.#leasedRows.get(prefix)
    )
      return true;
    const { chore, deadlines, ends } = this.#group(prefix);
    return now ? now.time >= deadlines.next || now.wallTime >= ends.next : budget.isBehind(chore);
  }

  #isOver({ deadline = Infinity, end = Infinity, lease }: Partial<KeyExpiry>, now: Times): boolean {
    if (lease !== undefined) return !this.#leases.isAlive(lease, now.time);
    return now.time >= deadline || now.wallTime >= end;
  }

  /**
   * Replaces the expiry of a key. Without `ttlMs` and `lease`, the key becomes permanent. If the key cannot be attached to the lease,
   * changes nothing and returns "lost" or "full".
   */
  replace(key: string, { ttlMs, lease }: Expiry, moment: Moment): "ok" | "lost" | "full" {
    if (lease !== undefined) {
      const attached = this.#leases.attach(lease.id, "key", key);
      if (attached !== "ok") return attached;
    }
    const former = this.#total === 0 ? undefined : this.#expiries.get(key);
    if (former?.lease !== undefined && former.lease !== lease?.id)
      this.#leases.detach(former.lease, "key", key);
    if (ttlMs === undefined)
      this.#move(key, former, lease && { deadline: undefined, lease: lease.id });
    else this.#setDeadline(key, former, ttlMs, moment);
    return "ok";
  }

  /** Lists a key under its real times, and in its present group. */
  relist(key: string): void {
    const former = this.#total === 0 ? undefined : this.#expiries.get(key);
    this.#move(
      key,
      former,
      former && { deadline: former.deadline, lease: former.lease, end: former.end },
    );
  }

  #setDeadline(key: string, former: KeyExpiry | undefined, ttlMs: number, moment: Moment): void {
    const deadline = timeAfter(moment, ttlMs);
    const end = this.wallTime.at(deadline);
    const listed = listingOf(former);
    const [listedDeadline = Infinity, listedEnd = Infinity] = listed;
    // A key that is written often moves to its new deadline before the old one is due, because a due deadline costs a search of the tables.
    const isDueSoon = listedDeadline < moment.time + ttlMs / 4;
    if (!isDueSoon && listedDeadline <= deadline && listedEnd <= (end ?? Infinity))
      this.#expiries.set(key, { ...former, deadline, lease: undefined, end, listed });
    else this.#move(key, former, { deadline, lease: undefined, end });
  }

  /** Replaces the record of a key, and its entries in the tables of deadlines. `undefined` stands for a permanent key. */
  #move(key: string, from: KeyExpiry | undefined, to: KeyExpiry | undefined): void {
    if (from === undefined && to === undefined) return;
    const [deadline, end] = listingOf(from);
    const group = to && this.#groupOf(key);
    const [before, after] = [this.#group(from?.group), this.#group(group)];
    if (deadline !== undefined) before.deadlines.delete({ time: deadline, id: key });
    if (end !== undefined) before.ends.delete({ time: end, id: key });
    if (to?.deadline !== undefined) after.deadlines.set({ time: to.deadline, id: key });
    if (to?.end !== undefined) after.ends.set({ time: to.end, id: key });
    if (from?.group !== undefined && from.lease !== undefined) this.#countLeased(from.group, -1);
    if (group !== undefined) this.#countLeased(group, to?.lease === undefined ? 0 : 1);
    if (to === undefined) this.#expiries.delete(key);
    else this.#expiries.set(key, group === undefined ? to : { ...to, group });
    if (from === undefined) this.#count(1);
    if (to === undefined) this.#count(-1);
  }

  #group(prefix: string = ""): Group {
    const found = this.groups.find((group) => group.prefix === prefix);
    if (found !== undefined) return found;
    const list = (clock: string) => this.#newList(`${prefix}\0${clock}`);
    const group: Group = { prefix, chore: `keys/${prefix}`, deadlines: list("c"), ends: list("w") };
    this.groups = [...this.groups, group].toSorted((left, right) =>
      left.prefix < right.prefix ? -1 : 1,
    );
    return group;
  }

  #countLeased(group: string, by: number): void {
    this.#leasedRows.set(group, (this.#leasedRows.get(group) ?? 0) + by);
  }

  #count(by: number): void {
    this.#total += by;
    if (by > 0) this.#budget.added += by;
    this.#totals.set(TOTAL, this.#total);
  }
}

function listingOf(expiry: KeyExpiry | undefined): Listing {
  return expiry?.listed ?? [expiry?.deadline, expiry?.end];
}

const NONE: readonly KeyChange[] = [];

/** Collects the last change of each key within one command. The values stay in the table, because they could fill the memory. */
class LastChanges {
  readonly #valueOf: (key: string) => StoredValue | undefined;
  /** The first change. Most commands have only this change, so they need no map. */
  #first: KeyChange | undefined;
  /** The types of all changes, if there is more than one. */
  #all: Map<string, KeyChange["type"]> | undefined;

  constructor(valueOf: (key: string) => StoredValue | undefined) {
    this.#valueOf = valueOf;
  }

  add(change: KeyChange): void {
    if (this.#first === undefined) {
      this.#first = change;
      return;
    }
    this.#all ??= new Map([[this.#first.key, this.#first.type]]);
    // A key that changes again becomes the last one.
    this.#all.delete(change.key);
    this.#all.set(change.key, change.type);
  }

  /** Removes all changes, and returns them in their order. The caller must use them before the next change. */
  take(): Iterable<KeyChange> {
    const [first, all] = [this.#first, this.#all];
    this.#first = undefined;
    this.#all = undefined;
    if (first === undefined) return NONE;
    return all === undefined ? [first] : this.#withValues(all, first.index);
  }

  *#withValues(all: Map<string, KeyChange["type"]>, index: LogIndex): Generator<KeyChange> {
    for (const [key, type] of all)
      yield {
        type,
        key,
        value: type === "put" ? this.#valueOf(key) : undefined,
        index,
      } as KeyChange;
  }
}
