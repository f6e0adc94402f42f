/**
 * Ends what has run out of time: keys, delays of jobs, and leases. So the locks, keys and jobs of a client that has died end here, together
 * with its lease.
 *
 * Usually everything that is due ends before the next command. If that exceeds the budget (`budget.ts`), the rest is *overdue*, and ticks
 * work it off. No caller may notice an overdue key or lease. So a command first ends those that it names, and a read waits for those that
 * it finds (`member/overdue-reads.ts`).
 *
 * The order is a part of the replicated state. Leases end first, and locks and jobs go to other clients last. Otherwise a client whose
 * lease ends at the same moment could get them.
 */

import type { LogIndex } from "../../../core/types.ts";
import { OK } from "../../protocol/results.ts";
import { itemsIn, leaseOf, leasesIn, type StoreCommand } from "../../protocol/commands.ts";
import type { Budget, Chore, Times } from "../../state/budget.ts";
import type { Deadline, Deadlines } from "../../state/deadlines.ts";
import type { Jobs } from "../../jobs/state/jobs.ts";
import type { Keys } from "./keys.ts";
import { KINDS, type Leases, type LostProcess, type Reference } from "../../leases/state/leases.ts";
import type { Locks } from "../../locks/state/locks.ts";
import type { Moment } from "../../state/moment.ts";
import type { UndoableTables } from "../../state/undoable-tables.ts";
import { atLimit } from "../../../raft/util/bounds.ts";

/** The parts of `StoreState` in which something can expire. */
interface State {
  readonly tables: UndoableTables;
  readonly budget: Budget;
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

/** A list of deadlines, and the present time on its clock. */
type Source = readonly [list: Deadlines, now: number];

export class Expiry {
  readonly #state: State;
  readonly #listener: Listener;
  /** Number of things that have expired because of the current command. */
  #expired = 0;

  constructor(state: State, listener: Listener) {
    this.#state = state;
    this.#listener = listener;
  }

  /** Whether something waits for a cluster time, apart from finished jobs and their ids. */
  get hasDeadlines(): boolean {
    return this.#lists.some(({ next }) => next < Infinity);
  }

  get #lists(): readonly Deadlines[] {
    const { leases, jobs, keys } = this.#state;
    const ofKeys = keys.expiries.groups.map(({ deadlines }) => deadlines);
    return [leases.deadlines, jobs.delayed.lanes.time, jobs.wakeUps.deadlines, ...ofKeys];
  }

  /** Returns whether something may be due at this cluster time and wall time, and has a budget. `wallTime` is -1 if it is unknown. */
  isDue(time: number, wallTime: number): boolean {
    const { budget, leases, jobs, keys } = this.#state;
    for (const { chore, deadlines, ends } of keys.expiries.groups)
      if ((time >= deadlines.next || wallTime >= ends.next) && !budget.isBehind(chore)) return true;
    return (
      (time >= jobs.wakeUps.deadlines.next && !budget.isBehind("queues")) ||
      (time >= leases.deadlines.next && !budget.isBehind("leases")) ||
      (time >= jobs.delayed.lanes.time.next && !budget.isBehind("jobs")) ||
      (time >= jobs.finished.deadlines.next && !budget.isBehind("finished")) ||
      (time >= jobs.usedIds.deadlines.next && !budget.isBehind("ids"))
    );
  }

  /** Ends what must end before a command, which is `undefined` if it is invalid. Returns a promise unless there is nothing to do. */
  before(command: StoreCommand | undefined, moment: Moment): Promise<void> | undefined {
    const { budget, keys } = this.#state;
    const wallTime = keys.expiries.wallTime.at(moment.time) ?? -1;
    budget.onTime(moment.time);
    if (command?.type === "tick") budget.renew(command.limit);
    else if (budget.behindAt === undefined && !this.isDue(moment.time, wallTime)) return undefined;
    return this.#endDue(command, moment, wallTime);
  }

  /** Finds the next deadlines, so that one that was deleted causes no further tick. */
  async refresh(): Promise<typeof OK> {
    for (const list of this.#lists) await list.refresh();
    for (const { ends } of this.#state.keys.expiries.groups) await ends.refresh();
    return OK;
  }

  /** Ends a lease before its time. */
  async endLease(lease: LogIndex, moment: Moment): Promise<typeof OK> {
    this.#expired = 0;
    await this.#endLease(lease, moment);
    await this.#releaseRemains(moment);
    await this.#assignReleased(moment);
    return OK;
  }

  /** Wakes delayed jobs, and appointments up to `wallTime`. Both share one budget, so that jobs with the same key keep their order. */
  async wakeJobs(moment: Moment, wallTime?: number): Promise<void> {
    const { budget } = this.#state;
    const until = wallTime === undefined ? budget.jobsUntil : { time: moment.time, wallTime };
    if (until !== undefined) await this.#wakeJobsUntil(until, moment);
    budget.jobsUntil = budget.isBehind("jobs") ? until : undefined;
    if (wallTime === undefined)
      await this.#wakeJobsUntil({ time: moment.time, wallTime: -1 }, moment);
  }

  async #wakeJobsUntil(until: Times, moment: Moment): Promise<void> {
    const { budget, jobs } = this.#state;
    const due = await jobs.delayed.takeDue(until, budget.leftFor("jobs"));
    for (const jobKey of due) {
      jobs.onDue(jobKey, moment);
      await this.#pace();
    }
    if (due.length > 0) budget.spend("jobs", due.length, moment.time);
  }

  async #endDue(
    command: StoreCommand | undefined,
    moment: Moment,
    wallTime: number,
  ): Promise<void> {
    const { budget, leases, jobs, keys } = this.#state;
    const { time } = moment;
    this.#expired = 0;
    await this.#work("leases", [[leases.deadlines, time]], moment, ({ id }) =>
      this.#endLease(Number(id), moment),
    );
    if (command !== undefined && budget.isBehind("leases"))
      for (const lease of [leaseOf(command) ?? 0, ...leasesIn(itemsIn(command))])
        if (!leases.isAlive(lease, time)) await this.#endLease(lease, moment);
    await this.#releaseRemains(moment);
    const actor = command?.type === "effects" ? command.job : command;
    if (budget.isBehind("lease-workers") && actor !== undefined && "request" in actor) {
      const process = leases.lost.get(String(actor.lease));
      if (process !== undefined) await jobs.loseWorker(actor, process, moment);
    }
    await this.wakeJobs(moment, command?.type === "tick" ? command.wallTime : undefined);
    await this.#work("finished", [[jobs.finished.deadlines, time]], moment, ({ id }, left) =>
      jobs.deleteFinished(id, time, left),
    );
    await this.#work("ids", [[jobs.usedIds.deadlines, time]], moment, ({ id }, left) =>
      jobs.usedIds.deleteDue(id, time, left),
    );
    for (const { chore, deadlines, ends } of keys.expiries.groups) {
      const byWallClock: Source = [ends, wallTime];
      await this.#work(chore, [[deadlines, time], byWallClock], moment, ({ id }) =>
        keys.onDeadline(id, moment, wallTime),
      );
    }
    if (command !== undefined && budget.behindAt !== undefined)
      for (const key of keys.metBy(itemsIn(command))) {
        if (!keys.expiries.isOverdue(key, { time, wallTime })) continue;
        keys.expire(key, moment);
        await this.#pace();
      }
    await jobs.wakeUps.wakeDue(time);
    if (this.#expired > 0) this.#listener.onExpired();
    await this.#assignReleased(moment);
    this.#state.reportChanges();
  }

  /** Calls `end` for due things, oldest first, until the chore has spent its budget. `end` can return a cost of more than 1. */
  async #work(
    chore: Chore,
    sources: readonly Source[],
    { time }: Moment,
    end: (deadline: Deadline, left: number) => Promise<number> | number | void,
  ): Promise<void> {
    const limit = this.#state.budget.leftFor(chore);
    const due: { list: Deadlines; deadline: Deadline; age: number }[] = [];
    for (const [list, now] of sources)
      if (limit > 0 && now >= list.next)
        for (const deadline of await list.takeDue(now, limit))
          due.push({ list, deadline, age: now - deadline.time });
    // A key can be due on both clocks.
    const ended = new Set<string>();
    let spent = 0;
    for (const { list, deadline } of due.toSorted((left, right) => right.age - left.age)) {
      if (ended.has(deadline.id)) continue;
      if (spent >= limit) list.putBack(deadline);
      else {
        ended.add(deadline.id);
        list.delete(deadline);
        spent += (await end(deadline, limit - spent)) || 1;
        await this.#pace();
      }
    }
    if (spent > 0) this.#state.budget.spend(chore, spent, time);
  }

  /** Call it after each thing that has expired. It lets the event loop handle other events from time to time. */
  #pace(): Promise<void> | undefined {
    const { tables } = this.#state;
    this.#expired += 1;
    if (!atLimit("expiredPerTurn", this.#expired % tables.bounds.expiredPerTurn === 0))
      return tables.makeRoom();
    this.#state.reportChanges();
    return this.#listener.pause();
  }

  /** Ends a lease, and returns the cost. The caller must then call `#releaseRemains` and `#assignReleased`. */
  async #endLease(lease: LogIndex, moment: Moment): Promise<number> {
    const { leases, jobs } = this.#state;
    const holder = leases.get(lease);
    if (holder === undefined) return 0;
    const running = jobs.countRunning(lease);
    const process = { host: holder.host, process: holder.process, isShared: running > 1 };
    let cost = 1;
    for (const reference of leases.end(lease, process, running))
      cost += await this.#release(lease, reference, process, moment);
    return cost;
  }

  /** Releases the keys, locks and workers that large leases have left. */
  async #releaseRemains(moment: Moment): Promise<void> {
    const { leases } = this.#state;
    for (const kind of KINDS) {
      const source: Source = [leases.remains[kind], Number.MAX_SAFE_INTEGER];
      await this.#work(`lease-${kind}s`, [source], moment, async (remains, left) => {
        const [lease, process] = [Number(remains.id), leases.lost.get(remains.id)];
        let cost = 0;
        for (const reference of leases.referencesOf(lease, kind))
          if ((cost += await this.#release(lease, reference, process, moment)) >= left) break;
        if (cost >= left) leases.remains[kind].set(remains);
        else if (kind === "worker") leases.lost.delete(remains.id);
        return cost;
      });
    }
  }

  /** Releases a reference of a lease that has ended, and returns the cost. Only a worker needs the `process`. */
  async #release(
    lease: LogIndex,
    { kind, reference }: Reference,
    process: LostProcess | undefined,
    moment: Moment,
  ): Promise<number> {
    const { leases, keys, locks, jobs } = this.#state;
    let cost = 1;
    leases.detach(lease, kind, reference);
    if (kind === "key") keys.expire(reference, moment);
    else if (kind === "lock") locks.removeReference(lease, reference);
    else if (process !== undefined)
      cost += await jobs.loseWorker({ lease, request: Number(reference) }, process, moment);
    await this.#pace();
    return cost;
  }

  /** Gives the locks and jobs of leases that have ended to other clients. */
  async #assignReleased(moment: Moment): Promise<void> {
    await this.#state.locks.grantReleased(moment);
    await this.#state.jobs.assign(moment);
  }
}
