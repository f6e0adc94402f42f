/**
 * Leases: a client renews its lease as long as it is alive. What belongs to a lease is released when the lease ends. Leases are replicated
 * state. So a lease only ends when a command is applied. That command either ends the lease explicitly, or has a time at or after the
 * lease's deadline.
 */

import type { LogIndex } from "../../../core/types.ts";
import type { StateTable } from "../../../raft/interfaces/tables.ts";
import type { StoreBounds } from "../../protocol/bounds.ts";
import type { Sender } from "../../protocol/commands.ts";
import type { AnswerOfLeases, GrantLeaseCommand, LeaseInfo, LeaseQuery } from "../protocol.ts";
import type { Budget } from "../../state/budget.ts";
import { Deadlines, type Deadline } from "../../state/deadlines.ts";
import { appendTo, removeFrom } from "../../state/linked-records.ts";
import type { LinkedList, Links, Relink } from "../../state/linked-records.ts";
import { timeAfter, type Moment } from "../../state/moment.ts";
import { plainCodec } from "../../state/record-codecs.ts";
import type { UndoableTables } from "../../state/undoable-tables.ts";
import { atLimit } from "../../../raft/util/bounds.ts";

/** The kinds of references, in the order in which the end of a lease releases them. */
export const KINDS = ["key", "lock", "worker"] as const;

/** Something that belongs to a lease. */
export interface Reference {
  readonly kind: (typeof KINDS)[number];
  /** Identifies the key, lock request or worker. It is unique per kind and lease. */
  readonly reference: string;
}

/** The holder of a lease, for operators. */
export type LeaseHolder = Pick<GrantLeaseCommand, "host" | "process">;

/** The holder of a lease that has ended. `isShared` says whether it ran several jobs. */
export type LostProcess = LeaseHolder & { readonly isShared: boolean };

interface Lease extends LeaseHolder, Pick<GrantLeaseCommand, "ttlMs"> {
  /** The first cluster time at which the lease has ended, unless it is renewed. */
  readonly deadline: number;
  /** The name of the application that was granted the lease. Missing if it was an operator or a member. */
  readonly owner?: string;
  /** The name of the operator that was granted the lease. */
  readonly operator?: string;
  /** The queue that has reserved the workers of this lease to run a suspect job alone; see `jobs/state/poison-jobs.ts`. */
  readonly heldBy?: string | undefined;
  /** Number of keys, lock requests and workers that belong to the lease. */
  readonly references: number;
  /** Request numbers that were used or will not be used any more. The first range begins with 0. */
  readonly usedNumbers: NumberSet;
}

export class Leases {
  readonly deadlines: Deadlines;
  /** The ended leases that may still have references. The `time` of each is its number of references, so smaller leases come first. */
  readonly remains: Readonly<Record<Reference["kind"], Deadlines>>;
  /** The holders of the leases in `remains.worker`. */
  readonly lost: StateTable<LostProcess>;
  readonly #leases: StateTable<Lease>;
  /** The references of each lease and kind are a linked list. A search would wait for a full thread pool, and hold up all later commands. */
  readonly #lists: StateTable<Readonly<LinkedList>>;
  readonly #references: StateTable<Readonly<Links>>;
  readonly #budget: Budget;
  readonly #bounds: StoreBounds;

  constructor(tables: UndoableTables, budget: Budget) {
    this.#bounds = tables.bounds;
    this.#leases = tables.table("leases", plainCodec());
    this.#lists = tables.table("lease-lists", plainCodec());
    this.#references = tables.table("lease-references", plainCodec());
    this.#budget = budget;
    this.deadlines = Deadlines.in(tables, "lease-deadlines");
    this.remains = {
      key: Deadlines.in(tables, "left-keys"),
      lock: Deadlines.in(tables, "left-locks"),
      worker: Deadlines.in(tables, "left-workers"),
    };
    this.lost = tables.table("lost-processes", plainCodec());
  }

  /** Creates a lease. Its id is the log index of the command. */
  grant({ ttlMs, host, process }: GrantLeaseCommand, moment: Moment, sender?: Sender): void {
    const deadline = timeAfter(moment, ttlMs);
    const lease = { ttlMs, host, process, deadline, references: 0, usedNumbers: [0, 1] };
    const name = sender && (sender.isOperator ? { operator: sender.name } : { owner: sender.name });
    this.#leases.set(String(moment.index), { ...lease, ...name });
    this.#budget.added += 1;
    this.deadlines.set(deadlineOf(moment.index, lease));
  }

  /**
   * Postpones the end of a lease. Requests with a number below `lowestRequest` are refused from now on. Returns false if the lease
   * has ended.
   */
  renew(id: LogIndex, lowestRequest: number, moment: Moment): boolean {
    const lease = this.#leases.get(String(id));
    if (lease === undefined) return false;
    const usedNumbers = withNumbers(lease.usedNumbers, 0, lowestRequest);
    const renewed = { ...lease, deadline: timeAfter(moment, lease.ttlMs), usedNumbers };
    this.deadlines.delete(deadlineOf(id, lease));
    this.deadlines.set(deadlineOf(id, renewed));
    this.#leases.set(String(id), renewed);
    return true;
  }

  /** Returns whether the lease exists, and was not granted to this sender. */
  isForeign(id: LogIndex, { name, isOperator }: Sender): boolean {
    const lease = this.#leases.get(String(id));
    return lease !== undefined && (isOperator ? lease.operator : lease.owner) !== name;
  }

  /** Returns whether a lease has not ended, and is not due at this cluster time. */
  isAlive(id: LogIndex, time: number): boolean {
    return time < (this.#leases.get(String(id))?.deadline ?? -Infinity);
  }

  /** Returns who holds the lease, or `undefined` if it has ended. */
  get(id: LogIndex): LeaseHolder | undefined {
    return this.#leases.get(String(id));
  }

  /** Returns the queue that has reserved the workers of a lease for a suspect job, if any. */
  heldBy(id: LogIndex): string | undefined {
    return this.#leases.get(String(id))?.heldBy;
  }

  /** Sets or clears the queue that has reserved the workers of a lease. Has no effect if the lease has ended. */
  setHeldBy(id: LogIndex, heldBy: string | undefined): void {
    const lease = this.#leases.get(String(id));
    if (lease !== undefined) this.#leases.set(String(id), { ...lease, heldBy });
  }

  /**
   * Marks a request number as used. Returns false if it was used before, or if the lease has ended. So an old copy of a command is
   * recognized, however late it arrives.
   *
   * Numbers can arrive in any order. But if there are more than 64 gaps between them, the numbers in the lowest gap count as used.
   */
  useNumber(id: LogIndex, number: number): boolean {
    const lease = this.#leases.get(String(id));
    if (lease === undefined || hasNumber(lease.usedNumbers, number)) return false;
    this.#leases.set(String(id), { ...lease, usedNumbers: this.#withNumber(lease, number) });
    return true;
  }

  /**
   * Marks a request number as used, and attaches a new reference to the lease. Returns "used" if the number was used before, and otherwise
   * the same as `attach`. This is much faster than `attach`, because it does not look up the reference in the database.
   */
  attachNew(
    id: LogIndex,
    number: number,
    { kind, reference }: Reference,
  ): "ok" | "lost" | "used" | "full" {
    const lease = this.#leases.get(String(id));
    if (lease === undefined) return "lost";
    if (hasNumber(lease.usedNumbers, number)) return "used";
    const usedNumbers = this.#withNumber(lease, number);
    const isFull = lease.references === this.#bounds.leaseReferences;
    const key = `${id}/${kind}/${reference}`;
    const references = lease.references + Number(!isFull);
    this.#leases.set(String(id), { ...lease, references, usedNumbers });
    if (isFull) return "full";
    this.#references.markMissing?.(key);
    this.#append(`${id}/${kind}`, key);
    return "ok";
  }

  /**
   * Attaches a key, lock request or worker to a lease. Returns "lost" if the lease has ended, and "full" if the lease already has 20,000
   * other references. Has no effect if the reference is already attached.
   */
  attach(id: LogIndex, kind: Reference["kind"], reference: string): "ok" | "lost" | "full" {
    const lease = this.#leases.get(String(id));
    if (lease === undefined) return "lost";
    const key = `${id}/${kind}/${reference}`;
    if (this.#references.get(key) !== undefined) return "ok";
    if (atLimit("leaseReferences", lease.references === this.#bounds.leaseReferences))
      return "full";
    this.#append(`${id}/${kind}`, key);
    this.#leases.set(String(id), { ...lease, references: lease.references + 1 });
    return "ok";
  }

  /** Removes a reference from a lease. Has no effect if the reference does not belong to the lease. */
  detach(id: LogIndex, kind: Reference["kind"], reference: string): void {
    const lease = this.#leases.get(String(id));
    const key = `${id}/${kind}/${reference}`;
    const links = this.#references.get(key);
    if (links === undefined) return;
    this.#references.delete(key);
    const list = this.#copyOfList(`${id}/${kind}`);
    removeFrom(list, key, links, this.#relink);
    // A living lease keeps an empty list, because the look-up of a missing record goes to the disk.
    if ((list.first ?? lease) === undefined) this.#lists.delete(`${id}/${kind}`);
    else this.#lists.set(`${id}/${kind}`, list);
    if (lease !== undefined)
      this.#leases.set(String(id), { ...lease, references: lease.references - 1 });
  }

  /**
   * Removes a lease whose workers have this many `running` jobs, and returns what the caller must release now. The references of a large
   * lease go to `remains` instead.
   */
  end(id: LogIndex, process: LostProcess, running: number): readonly Reference[] {
    const lease = this.#leases.get(String(id));
    if (lease === undefined) return [];
    const { smallLease, jobsPerCommand } = this.#bounds;
    const references: Reference[] = [];
    if (atLimit("smallLease", lease.references > smallLease) || running > jobsPerCommand) {
      this.lost.set(String(id), process);
      for (const list of Object.values(this.remains))
        list.add({ time: lease.references, id: String(id) });
    } else for (const kind of KINDS) references.push(...this.referencesOf(id, kind));
    for (const kind of KINDS) {
      const list = this.#lists.get(`${id}/${kind}`);
      if (list !== undefined && list.first === undefined) this.#lists.delete(`${id}/${kind}`);
    }
    this.#leases.delete(String(id));
    this.deadlines.delete(deadlineOf(id, lease));
    return references;
  }

  /** Yields the references of a lease, the oldest first. The lease may have ended, and the caller may detach the one that it has got. */
  *referencesOf(id: LogIndex, kind: Reference["kind"]): Generator<Reference> {
    for (let key = this.#lists.get(`${id}/${kind}`)?.first; key !== undefined;) {
      const { next } = this.#references.get(key) as Links;
      yield referenceFrom(key);
      key = next;
    }
  }

  /** Returns a page of leases. Counting references takes time, so the page ends as soon as its leases have 20,000 references in total. */
  async list({ after, limit }: LeaseQuery): Promise<AnswerOfLeases> {
    const leases: LeaseInfo[] = [];
    const start = after === undefined ? undefined : `${after}\0`;
    let counted = 0;
    for await (const [key, { host, process, ttlMs, references }] of this.#leases.range({ start })) {
      const id = Number(key);
      leases.push({ id, host, process, ttlMs, ...(await this.#countReferences(id)) });
      counted += references;
      if (leases.length === limit || counted >= this.#bounds.leaseReferences) break;
    }
    return { type: "leases", leases };
  }

  async #countReferences(id: LogIndex): Promise<Record<`${Reference["kind"]}s`, number>> {
    const counts = { keys: 0, locks: 0, workers: 0 };
    for await (const [key] of this.#references.range({ start: `${id}/`, end: `${id}0` }))
      counts[`${referenceFrom(key).kind}s`] += 1;
    return counts;
  }

  #append(listKey: string, key: string): void {
    const list = this.#copyOfList(listKey);
    this.#references.set(key, appendTo(list, key, this.#relink));
    this.#lists.set(listKey, list);
  }

  #copyOfList(listKey: string): LinkedList {
    const list = this.#lists.get(listKey);
    return { first: list?.first, last: list?.last };
  }

  readonly #relink: Relink = (key, link, neighbour) =>
    this.#references.set(key, { ...(this.#references.get(key) as Links), [link]: neighbour });

  #withNumber({ usedNumbers }: Lease, number: number): NumberSet {
    const numbers = withNumbers(usedNumbers, number, number + 1);
    const isFull = atLimit("leaseGaps", numbers.length > 2 * (this.#bounds.leaseGaps + 1));
    return isFull ? withoutLowestGap(numbers) : numbers;
  }
}

function deadlineOf(id: LogIndex, { deadline }: Lease): Deadline {
  return { time: deadline, id: String(id) };
}

function referenceFrom(key: string): Reference {
  const kindAt = key.indexOf("/") + 1;
  const kindEnd = key.indexOf("/", kindAt);
  const kind = key.slice(kindAt, kindEnd) as Reference["kind"];
  return { kind, reference: key.slice(kindEnd + 1) };
}

/** A set of numbers, stored as the bounds of its ranges: `[start, end, start, end, ...]`. Each `end` is exclusive. */
export type NumberSet = readonly number[];

export function hasNumber(set: NumberSet, number: number): boolean {
  // The position of the first higher bound is the number of bounds before it. It is -1 after the last range.
  return set.findIndex((bound) => bound > number) % 2 === 1;
}

/** Returns a copy of the set that also contains the numbers from `start` (inclusive) to `end` (exclusive). */
export function withNumbers(set: NumberSet, start: number, end: number): NumberSet {
  // Usually, the last range becomes longer.
  if (start === set.at(-1) && end > start) return [...set.slice(0, -1), end];
  const before = set.filter((bound) => bound < start);
  const after = set.filter((bound) => bound > end);
  // An odd number of bounds means that a range continues, and the new range becomes a part of it.
  if (before.length % 2 === 0) before.push(start);
  if (after.length % 2 === 0) after.unshift(end);
  return [...before, ...after];
}

/** Returns a copy of the set in which the lowest gap is filled. */
export function withoutLowestGap(set: NumberSet): NumberSet {
  return set.filter((_, at) => at !== 1 && at !== 2);
}
