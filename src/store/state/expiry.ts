/**
 * Ends what has run out of time: keys, delays of jobs, and leases. So the locks, keys and jobs of a client that has died end here, together
 * with its lease.
 *
 * The order is a part of the replicated state. Everything that is due ends first, and only then do locks and jobs go to other clients.
 * Otherwise a client whose lease ends at the same moment could get them.
 */

import type { LogIndex } from "../../raft/core/types.ts";
import { OK } from "../protocol/results.ts";
import type { Deadlines } from "./deadlines.ts";
import type { Jobs } from "./jobs/jobs.ts";
import type { Keys } from "./keys.ts";
import type { Leases } from "./leases.ts";
import type { Locks } from "./locks.ts";
import type { Moment } from "./moment.ts";
import type { UndoableTables } from "./undoable-tables.ts";
import { atLimit } from "../../raft/util/bounds.ts";

/** The parts of `StoreState` in which something can expire. */
interface State {
  readonly tables: UndoableTables;
  readonly deadlines: Deadlines;
  readonly leases: Leases;
  readonly locks: Locks;
  readonly keys: Keys;
  readonly jobs: Jobs;
  reportChanges(): void;
}

/** See `StateListener`. */
interface Listener {
  readonly pause: () => Promise<void>;
  readonly onExpired: () => void;
}

export class Expiry {
  readonly #state: State;
  readonly #listener: Listener;
  /** Number of things that have expired because of the current command. */
  #expired = 0;

  constructor(state: State, listener: Listener) {
    this.#state = state;
    this.#listener = listener;
  }

  /** Returns whether something may have expired at this cluster time and wall time. `wallTime` is -1 if it is unknown. */
  isDue(time: number, wallTime: number): boolean {
    const { deadlines, jobs, keys } = this.#state;
    const next = Math.min(deadlines.next, jobs.finished.deadlines.next);
    return time >= next || wallTime >= keys.expiries.ends.next;
  }

  /** Removes everything that has expired at this moment. */
  async expireDue(moment: Moment, wallTime: number): Promise<void> {
    const { deadlines, jobs, keys } = this.#state;
    this.#expired = 0;
    for await (const { kind, id } of deadlines.takeDue(moment.time)) {
      if (kind === "key") keys.onDeadline(id, moment);
      else if (kind === "lease") await this.#endLease(Number(id), moment);
      else jobs.onDeadline({ kind, id }, moment);
      await this.pace();
    }
    for await (const due of jobs.finished.deadlines.takeDue(moment.time)) {
      jobs.onDeadline(due, moment);
      await this.pace();
    }
    for await (const { id } of keys.expiries.ends.takeDue(wallTime)) {
      keys.onDeadline(id, moment);
      await this.pace();
    }
    this.#listener.onExpired();
    await this.#assignReleased(moment);
    this.#state.reportChanges();
  }

  /** Ends a lease before its time. */
  async endLease(lease: LogIndex, moment: Moment): Promise<typeof OK> {
    this.#expired = 0;
    await this.#endLease(lease, moment);
    await this.#assignReleased(moment);
    return OK;
  }

  /** Call it after each thing that has expired. It pauses from time to time, because very many things can expire at the same moment. */
  pace(): Promise<void> | undefined {
    const { tables } = this.#state;
    this.#expired += 1;
    if (!atLimit("expiredPerTurn", this.#expired % tables.bounds.expiredPerTurn === 0))
      return tables.makeRoom();
    this.#state.reportChanges();
    return this.#listener.pause();
  }

  /** Ends a lease and removes everything that belongs to it. The caller must then call `#assignReleased`. */
  async #endLease(lease: LogIndex, moment: Moment): Promise<void> {
    const { leases, locks, jobs, keys } = this.#state;
    const holder = leases.get(lease);
    if (holder === undefined) return;
    let isShared: boolean | undefined;
    for await (const { kind, reference } of leases.end(lease)) {
      if (kind === "key") keys.expire(reference, moment);
      else if (kind === "lock") locks.removeReference(lease, reference);
      else {
        isShared ??= await jobs.isShared(lease);
        await jobs.loseWorker({ lease, request: Number(reference) }, holder, isShared, moment);
      }
      await this.pace();
    }
  }

  /** Gives the locks and jobs of leases that have ended to other clients. */
  async #assignReleased(moment: Moment): Promise<void> {
    await this.#state.locks.grantReleased(moment);
    await this.#state.jobs.assign(moment);
  }
}
