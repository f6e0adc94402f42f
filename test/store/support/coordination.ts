/** Applies commands for leases, locks and jobs in the same way as the state machine: all that is due expires first. */

import type { Tables } from "../../../src/raft/interfaces/tables.ts";
import { Notifier } from "../../../src/raft/interfaces/waiting.ts";
import { STORE_BOUNDS } from "../../../src/store/protocol/bounds.ts";
import { Budget } from "../../../src/store/state/budget.ts";
import { Expiry } from "../../../src/store/keys/state/expiry.ts";
import { systemClock } from "../../../src/raft/interfaces/clock.ts";
import { JobDates } from "../../../src/store/jobs/member/dates.ts";
import { JobAnswers } from "../../../src/store/jobs/member/answers.ts";
import { Jobs } from "../../../src/store/jobs/state/jobs.ts";
import { Keys } from "../../../src/store/keys/state/keys.ts";
import { Leases, type Reference } from "../../../src/store/leases/state/leases.ts";
import { Locks } from "../../../src/store/locks/state/locks.ts";
import type { Moment } from "../../../src/store/state/moment.ts";
import { executeForJob } from "../../../src/store/keys/state/transactions.ts";
import { UndoableTables } from "../../../src/store/state/undoable-tables.ts";
import type { StoreCommand, StoreResult } from "../../../src/store/protocol/commands.ts";
import type { JobCommand } from "../../../src/store/jobs/protocol/jobs.ts";
import type { AcquireCommand, RequestId, RequestState } from "../../../src/store/locks/protocol.ts";
import { LOST, OK } from "../../../src/store/protocol/results.ts";
import { memoryTables } from "../../../src/tables/memory.ts";
import { Releases } from "../../../src/store/releases/state/releases.ts";

export type AcquireOptions = Partial<Pick<AcquireCommand, "mode" | "permits" | "wait">>;

export class Coordination {
  /** Log index of the last command. */
  index = 0;
  /** Cluster time in milliseconds. */
  time = 0;
  /** The requests that `Locks` has reported, with their states at that moment. */
  readonly changes: (RequestId & Pick<RequestState, "status">)[] = [];
  readonly format = { version: 1 };
  readonly budget: Budget;
  readonly #expiry: Expiry;
  readonly leases: Leases;
  readonly locks: Locks;
  readonly releases: Releases;
  readonly keys: Keys;
  readonly jobs: Jobs;
  readonly answers: JobAnswers;
  readonly #tables: UndoableTables;

  constructor(given: Tables = memoryTables()) {
    const tables = new UndoableTables(given, () => Promise.resolve(), {
      ...STORE_BOUNDS,
      duePerTick: 1e9,
      smallLease: 1e9,
    });
    this.#tables = tables;
    this.budget = new Budget(tables);
    this.leases = new Leases(tables, this.budget);
    this.releases = new Releases(tables);
    this.keys = new Keys(tables, this.budget, this.leases, this.releases, ignore);
    this.locks = new Locks(tables, this.leases, (request) => {
      this.changes.push({ ...request, status: this.locks.state(request).status });
    });
    this.jobs = new Jobs(tables, this, {
      onChange: ignore,
      onDeadLetter: ignore,
      onLoss: ignore,
      onQueue: ignore,
    });
    const { budget, leases, locks, keys, jobs } = this;
    this.#expiry = new Expiry(
      { tables, budget, leases, locks, keys, jobs, reportChanges: ignore },
      { pause: () => Promise.resolve(), onExpired: ignore },
    );
    const dates = new JobDates(this.keys.expiries.wallTime, systemClock, () => this.time);
    this.answers = new JobAnswers(this.jobs, this.leases, new Notifier(), dates);
  }

  /** Applies a command. */
  async apply<Result>(command: (moment: Moment) => Result | Promise<Result>): Promise<Result> {
    this.index += 1;
    const moment = { index: this.index, time: this.time };
    await this.#expiry.before(undefined, moment);
    const result = await command(moment);
    // The command may have ended a lease.
    await this.#assignReleased(moment);
    this.#tables.save();
    return result;
  }

  async #assignReleased(moment: Moment): Promise<void> {
    await this.locks.grantReleased(moment);
    await this.jobs.assign(moment);
  }

  /** Lets cluster time pass, then applies a command that does nothing. */
  async pass(durationMs: number): Promise<void> {
    this.time += durationMs;
    await this.apply(() => undefined);
  }

  /** Returns the id of a new lease. */
  grant(ttlMs: number = 15_000, process: number = 1): Promise<number> {
    return this.apply((moment) => {
      const holder = { host: "host", process };
      this.leases.grant({ type: "grant-lease", ttlMs, ...holder }, moment);
      return moment.index;
    });
  }

  renew(lease: number, lowestRequest: number = 1): Promise<boolean> {
    return this.apply((moment) => this.leases.renew(lease, lowestRequest, moment));
  }

  async end(lease: number): Promise<readonly Reference[]> {
    return this.apply(() => this.endLease(lease));
  }

  acquire(id: RequestId, options: AcquireOptions = {}): Promise<RequestState> {
    const defaults = { type: "acquire", mode: "write", permits: undefined, wait: true } as const;
    return this.apply((moment) => this.locks.acquire({ ...defaults, ...id, ...options }, moment));
  }

  release(id: RequestId): Promise<void> {
    return this.apply((moment) => this.locks.release(id, moment));
  }

  /** Executes a command of a client. */
  async execute(command: StoreCommand, moment: Moment): Promise<StoreResult> {
    switch (command.type) {
      case "grant-lease":
        this.leases.grant({ ...command }, moment);
        return OK;
      case "renew-lease":
        return this.leases.renew(command.lease, command.lowestRequest, moment) ? OK : LOST;
      case "end-lease":
      case "revoke-lease":
        await this.endLease(command.lease);
        return OK;
      case "acquire":
        return { status: "requested", state: this.locks.acquire(command, moment) };
      case "release":
        this.locks.release(command, moment);
        return OK;
      case "put":
      case "compare-and-set":
        return this.keys.operate(command, moment);
      default:
        return this.executeForJobs(command as JobCommand, moment);
    }
  }

  /** Executes a command for queues or workers. */
  async executeForJobs(command: JobCommand, moment: Moment): Promise<StoreResult> {
    const { keys, jobs } = this;
    const state = { keys, jobs, tables: this.#tables };
    const handlers = jobs.handlers((operations) => executeForJob(operations, moment, state));
    return handlers[command.type](command as never, moment);
  }

  /** Returns another member that has restored a snapshot of this one. */
  async copy(): Promise<Coordination> {
    const copy = new Coordination();
    copy.index = this.index;
    copy.time = this.time;
    await copy.#tables.restore(this.#tables.snapshot());
    for (const list of [copy.leases.deadlines, copy.jobs.delayed, copy.jobs.wakeUps])
      await list.load();
    return copy;
  }

  async endLease(lease: number): Promise<readonly Reference[]> {
    const holder = this.leases.get(lease);
    if (holder === undefined) return [];
    const process = { ...holder, isShared: false };
    const references = this.leases.end(lease, process, 0);
    for (const { kind, reference } of references) {
      this.leases.detach(lease, kind, reference);
      if (kind === "key") this.keys.expire(reference, { index: this.index, time: this.time });
      else if (kind === "lock") this.locks.removeReference(lease, reference);
      else await this.jobs.loseWorker({ lease, request: Number(reference) }, process, this);
    }
    return references;
  }
}

function ignore(): void {}
