/**
 * Locks and semaphores. Waiting requests are a part of the replicated state: the command that frees a lock also grants it to the next
 * request. The queue of a lock is a linked list of records, so each step takes constant time, however many requests wait.
 */

import type { LogIndex } from "../../../core/types.ts";
import type { StateTable } from "../../../raft/interfaces/tables.ts";
import { runSteps, type Steps } from "../../../raft/util/promises.ts";
import type {
  AcquireCommand,
  LockEntry,
  LockMode,
  LockQuery,
  RequestId,
  RequestState,
} from "../protocol.ts";
import type { Agenda } from "../../state/agenda.ts";
import type { Leases } from "../../leases/state/leases.ts";
import { appendTo, removeFrom } from "../../state/linked-records.ts";
import type { LinkedList, Links, Relink } from "../../state/linked-records.ts";
import type { Moment } from "../../state/moment.ts";
import { plainCodec } from "../../state/record-codecs.ts";
import type { UndoableTables } from "../../state/undoable-tables.ts";
import { atLimit } from "../../../raft/util/bounds.ts";

/** A lock that is held. A free lock has no record. */
export interface Lock extends LinkedList {
  /** The mode of the holders. */
  mode: LockMode;
  /** Number of holders. */
  holders: number;
  /** The token of the holders. */
  token: LogIndex;
  /** Maximum number of holders in the mode "read". */
  permits: number | undefined;
  /** Number of waiting requests. They form the linked list from `first` to `last`. */
  waiters: number;
}

/** A request that holds a lock or waits for it. */
export interface LockRequest extends Omit<LockEntry, "host" | "process">, Readonly<Links> {}

type NewRequest = Omit<LockRequest, "token" | keyof Links>;

const NO_LINKS: Links = { previous: undefined, next: undefined };

const FLOOR = "floor";

type LeasesOfLocks = Pick<Leases, "attachNew" | "detach" | "get" | "isAlive" | "useNumber">;

export class Locks {
  readonly #locks: StateTable<Lock>;
  readonly #requests: StateTable<LockRequest>;
  readonly #leases: LeasesOfLocks;
  readonly #onChange: (request: RequestId) => void;
  /** Names of the locks that lost a request in `removeReference` and still have waiting requests. */
  readonly #released: Agenda;
  readonly #tables: UndoableTables;
  /** The number that all later tokens exceed, in the only record of `#floors`. It is 0 until `raiseTokens` is called. */
  #floor = 0;
  readonly #floors: StateTable<number>;
  /** Log index of the last grant. All grants of one entry get the same token, so their order does not matter. */
  #countedAt = 0;

  /**
   * `onChange` is called for each request that gets the lock or is removed. Read the state of the request after the current command,
   * because the same command can also remove a request that has just got the lock.
   */
  constructor(
    tables: UndoableTables,
    leases: LeasesOfLocks,
    onChange: (request: RequestId) => void = () => undefined,
  ) {
    this.#locks = tables.table("locks", plainCodec());
    this.#requests = tables.table("lock-requests", plainCodec());
    this.#released = tables.agenda("released-locks");
    this.#floors = tables.table("token-floor", plainCodec());
    this.#tables = tables;
    this.#leases = leases;
    this.#onChange = onChange;
  }

  /** Reads the floor of the tokens, after the tables were opened or restored. */
  load(): void {
    this.#floor = this.#floors.get(FLOOR) ?? 0;
    this.#countedAt = 0;
  }

  /** Makes all later tokens higher than `above`. */
  raiseTokens(above: number): void {
    if (above > this.#floor) this.#floors.set(FLOOR, (this.#floor = above));
  }

  acquire(command: AcquireCommand, moment: Moment): RequestState {
    const { name, lease, request, mode, permits, wait } = command;
    const reference = { kind: "lock", reference: referenceOf(command) } as const;
    const attached = this.#leases.attachNew(lease, request, reference);
    if (attached === "lost") return { status: "lost" };
    if (attached === "full") return { status: "overloaded" };
    if (attached === "used") {
      const state = this.state(command);
      return state.status === "gone" ? { status: "refused" } : state;
    }

    // The number was not used before, so there is no such record.
    this.#requests.markMissing?.(keyOf(command));
    const lock = this.#open(name);
    if (mode === "read") lock.permits = permits;
    const wanted = { name, lease, request, mode, index: moment.index, since: moment.time };
    if (lock.first === undefined && isFree(lock, mode)) {
      this.#grant(lock, wanted, moment);
      this.#save(name, lock);
      return { status: "granted", token: lock.token };
    }
    this.#append(lock, wanted);
    this.#grantNext(name, lock, moment);
    const state = this.state(command);
    const max = this.#tables.bounds.lockWaiters;
    if (state.status !== "waiting" || (wait && !atLimit("lockWaiters", lock.waiters > max)))
      return state;
    this.#release(command, moment);
    return { status: wait ? "overloaded" : "taken" };
  }

  /** Releases a lock, stops waiting for it, or makes sure that a later `acquire` with this number is refused. */
  release(id: RequestId, moment: Moment): void {
    if (!this.#release(id, moment)) this.#leases.useNumber(id.lease, id.request);
  }

  /**
   * Removes a lock request of a lease that has ended. `reference` comes from `Leases.end`. Call `grantReleased` only after all leases that
   * end at this moment are removed. Otherwise, an ending lease could get a lock, or share it with another request.
   */
  removeReference(lease: LogIndex, reference: string): void {
    const nameAt = reference.indexOf("/") + 1;
    const name = reference.slice(nameAt);
    const lock = this.#remove({ name, lease, request: Number(reference.slice(0, nameAt - 1)) });
    if (lock === undefined) return;
    this.#save(name, lock);
    if (lock.waiters > 0) this.#released.add(name);
  }

  /** Grants the locks that `removeReference` has freed. */
  grantReleased(moment: Moment): Promise<void> | void {
    return runSteps(this.#released.takeAll((name) => this.#grantFreed(name, moment)));
  }

  *#grantFreed(name: string, moment: Moment): Steps {
    this.#grantNext(name, this.#open(name), moment);
    yield this.#tables.makeRoom();
  }

  /** Returns "granted", "waiting" or "gone". */
  state(id: RequestId): RequestState {
    const request = this.#requests.get(keyOf(id));
    if (request === undefined) return { status: "gone" };
    const { token } = request;
    return token === undefined ? { status: "waiting" } : { status: "granted", token };
  }

  /**
   * Returns holders and waiting requests, sorted only by the name of the lock. A result with fewer than `limit` entries marks the end of
   * the list.
   */
  async list({ name, after, limit }: LockQuery): Promise<readonly LockEntry[]> {
    const entries: LockEntry[] = [];
    const start = after === undefined ? name && `${name}\0` : `${keyOf(after)}\0`;
    const end = name && `${name}\x01`;
    for await (const [, found] of this.#requests.range({ start, end })) {
      if (entries.length === limit) break;
      // The lease can have ended since the iteration began.
      const holder = this.#leases.get(found.lease);
      // The name of another lock can contain the separator.
      if (holder === undefined || (name !== undefined && found.name !== name)) continue;
      entries.push(entryOf(found, holder));
    }
    return entries;
  }

  /** Returns a copy of the lock, which can be changed before it is saved. */
  #open(name: string): Lock {
    const lock = this.#locks.get(name);
    if (lock !== undefined) return { ...lock };
    const queue = { waiters: 0, first: undefined, last: undefined };
    return { mode: "write", holders: 0, token: 0, permits: undefined, ...queue };
  }

  /** Adds a request at the end of the queue. */
  #append(lock: Lock, request: NewRequest): void {
    const key = keyOf(request);
    const links = appendTo(lock, key, this.#relink);
    this.#requests.set(key, recordOf(request, request.since, undefined, links));
    lock.waiters += 1;
  }

  /** Removes a request from the queue. Its own record does not change. */
  #unlink(lock: Lock, request: LockRequest): void {
    removeFrom(lock, keyOf(request), request, this.#relink);
    lock.waiters -= 1;
  }

  /** Removes a request. If this frees the lock, grants it to the next requests. Returns false if there is no such request. */
  #release(id: RequestId, moment: Moment): boolean {
    const lock = this.#remove(id);
    if (lock === undefined) return false;
    this.#grantNext(id.name, lock, moment);
    return true;
  }

  /** Removes a request. Returns the changed lock, which the caller must save, or `undefined` if there is no such request. */
  #remove(id: RequestId): Lock | undefined {
    const request = this.#requests.get(keyOf(id));
    if (request === undefined) return undefined;
    const lock = this.#open(id.name);
    if (request.token === undefined) this.#unlink(lock, request);
    else lock.holders -= 1;
    this.#requests.delete(keyOf(request));
    this.#leases.detach(request.lease, "lock", referenceOf(request));
    this.#notify(request);
    return lock;
  }

  /** Grants the lock to waiting requests, in order, until one has to wait. Saves the lock. */
  #grantNext(name: string, lock: Lock, moment: Moment): void {
    while (lock.first !== undefined) {
      const request = this.#get(lock.first);
      if (!isFree(lock, request.mode)) break;
      // This request's lease is overdue. The lock goes to the next request when the end of that lease removes this one.
      if (!this.#leases.isAlive(request.lease, moment.time)) break;
      this.#unlink(lock, request);
      this.#grant(lock, request, moment);
    }
    this.#save(name, lock);
  }

  #save(name: string, lock: Lock): void {
    if (lock.holders === 0 && lock.waiters === 0) this.#locks.delete(name);
    else this.#locks.set(name, lock);
  }

  #grant(lock: Lock, request: NewRequest, { index, time }: Moment): void {
    if (lock.holders === 0) {
      lock.mode = request.mode;
      // While the floor is above the log index, as after a restore, tokens count up from the floor. Adding an offset to the log index would be
      // simpler, but the offset would grow with each restore.
      if (this.#floor >= index && index !== this.#countedAt) this.raiseTokens(this.#floor + 1);
      this.#countedAt = index;
      lock.token = Math.max(index, this.#floor);
    }
    lock.holders += 1;
    this.#requests.set(keyOf(request), recordOf(request, time, lock.token, NO_LINKS));
    this.#notify(request);
  }

  #notify({ name, lease, request }: RequestId): void {
    this.#onChange({ name, lease, request });
  }

  readonly #relink: Relink = (key, link, neighbour) =>
    this.#requests.set(key, { ...this.#get(key), [link]: neighbour });

  #get(key: string): LockRequest {
    const request = this.#requests.get(key);
    if (request === undefined) throw new RangeError(`the queue of a lock lacks the request ${key}`);
    return request;
  }
}

/** Returns the record of a request. Lists all properties, because copying an object and adding some takes up to 5 us. */
function recordOf(
  { name, lease, request, mode, index }: NewRequest,
  since: number,
  token: LogIndex | undefined,
  { previous, next }: Links,
): LockRequest {
  return { name, lease, request, mode, index, since, token, previous, next };
}

function isFree({ mode, holders, permits = Infinity }: Lock, wanted: LockMode): boolean {
  return holders === 0 || (mode === "read" && wanted === "read" && holders < permits);
}

function entryOf(
  found: LockRequest,
  { host, process }: Pick<LockEntry, "host" | "process">,
): LockEntry {
  const { name, lease, request, mode, index, since, token } = found;
  return { name, lease, request, mode, index, since, token, host, process };
}

function keyOf({ name, lease, request }: RequestId): string {
  return `${name}\0${lease}/${request}`;
}

function referenceOf({ name, request }: RequestId): string {
  return `${request}/${name}`;
}
