/**
 * The timing and the failures of a simulated disk, whatever is stored on it.
 *
 * A write takes effect, and a read sees the data, when the operation completes, and never within the call.
 */

import { messageOf } from "../../../src/raft/errors.ts";
import type { DiskUsage, SpaceLevel } from "../../../src/raft/interfaces/storage.ts";
import type { DurableChange } from "./durable-state.ts";
import type { Rng } from "../util/random.ts";
import type { State } from "../engine/recorder.ts";
import type { DiskModel } from "../schedule/schedule.ts";
import { KIND, type Actor, type Scheduler, type SimEvent } from "../engine/scheduler.ts";

/** A pending operation. */
interface Operation {
  event: SimEvent;
  readonly after: (delayUs: number) => SimEvent;
}

/** The failure of a write. */
export interface DiskFailure {
  readonly code: "EIO" | "ENOSPC";
  /**
   * The fate of the data. `"lost"`: it is not on the disk. `"kept"`: it is on the disk although the write has
   * failed. `"dropped"`: it can be read until the next crash, but neither it nor other unsynced data ever becomes
   * durable, even if later syncs succeed.
   */
  readonly batch: "lost" | "kept" | "dropped";
}

const FULL: DiskFailure = { code: "ENOSPC", batch: "lost" };

const MIB = 2 ** 20;

/** The measurements of a disk at each level. */
export const USAGE: Readonly<Record<SpaceLevel, DiskUsage>> = {
  ok: { usedBytes: MIB, freeBytes: 1000 * MIB, reserveBytes: 4 * MIB, availableBytes: 400 * MIB },
  low: { usedBytes: MIB, freeBytes: 5 * MIB, reserveBytes: 4 * MIB, availableBytes: MIB / 8 },
  full: { usedBytes: MIB, freeBytes: 3 * MIB, reserveBytes: 4 * MIB, availableBytes: -MIB },
  exhausted: {
    usedBytes: MIB,
    freeBytes: MIB / 2,
    reserveBytes: 4 * MIB,
    availableBytes: -3.5 * MIB,
  },
};

/** Maximum duration of a sync on a healed disk. */
const CALM_SYNC_US = 3000;

export interface DiskHooks {
  /**
   * Called when the process passes a synced write to the disk. If the hook crashes the process, the rest of its turn does
   * not run.
   */
  readonly onWrite: () => void;
  /** Called when an operation completes, before the process is notified. The hook may crash the process. */
  readonly onDone: () => void;
  /** Called when records have become durable, or are lost. */
  readonly onDurable: (change: DurableChange) => void;
  /** Called when the process sees the effect of an injected fault. */
  readonly onFault: (fault: "failure" | "rot" | "damage") => void;
  /** Called when the disk reaches a situation that the recorder counts. */
  readonly onReached: (state: State, times: number) => void;
}

/** The properties of a write. */
export interface WriteKind {
  /** Whether the write must be durable when it completes. Only such writes can fail. */
  readonly sync: boolean;
  /** Whether the write fails if the disk is full. */
  readonly needsRoom: boolean;
  /** Whether the write changes the guard file. */
  readonly isGuard: boolean;
}

export class Device {
  /** Factor by which all operations take longer. */
  slowness = 1;
  /** No operation completes before this time, in microseconds. */
  stalledUntilUs = 0;
  /** The room that the storage measures. */
  level: SpaceLevel = "ok";
  readonly rng: Rng;
  readonly hooks: DiskHooks;
  readonly #scheduler: Scheduler;
  #model: DiskModel;
  readonly #operations = new Set<Operation>();
  #failure: DiskFailure | undefined;
  /** Number of times that the disk was healed. */
  #heals = 0;
  #failsToRead = false;
  /** The failure of the next write to the guard file. */
  #guardFailure: DiskFailure | undefined;
  #fullUntilUs = 0;

  constructor(scheduler: Scheduler, rng: Rng, model: DiskModel, hooks: DiskHooks) {
    this.#scheduler = scheduler;
    this.rng = rng;
    this.#model = model;
    this.hooks = hooks;
  }

  /** Makes the next synced write fail. */
  failNext(failure: DiskFailure): void {
    this.#failure = failure;
  }

  /** Makes the next read fail. */
  failNextRead(): void {
    this.#failsToRead = true;
  }

  /** Makes the next write of the guard file fail. */
  failNextGuard(): void {
    this.#guardFailure = { code: "EIO", batch: "lost" };
  }

  /** Makes all writes that need space fail until `untilUs`. They write nothing. */
  fillUntil(untilUs: number): void {
    this.#fullUntilUs = Math.max(this.#fullUntilUs, untilUs);
  }

  /** Cancels all pending faults, and makes the disk fast. */
  heal(): void {
    const { syncMinUs, syncMaxUs } = this.#model;
    this.#model = {
      ...this.#model,
      syncMaxUs: Math.max(syncMinUs, Math.min(syncMaxUs, CALM_SYNC_US)),
    };
    this.#heals += 1;
    this.#failure = undefined;
    this.#failsToRead = false;
    this.#guardFailure = undefined;
    this.#fullUntilUs = 0;
    this.slowness = 1;
    this.stalledUntilUs = 0;
    this.level = "ok";
    this.#completeSoon();
  }

  /** Calls `look` when the read completes, and resolves to its result. */
  read<Value>(actor: Actor, look: () => Value): Promise<Value> {
    if (actor.isInstant === true) return Promise.resolve().then(look);
    return this.#later(actor, this.#readUs(), (resolve, reject) => {
      if (this.#failsToRead) {
        this.#failsToRead = false;
        return reject(this.#failed("EIO"));
      }
      try {
        resolve(look());
      } catch (error) {
        reject(error instanceof Error ? error : new Error(messageOf(error)));
      }
    });
  }

  /** Calls `end` when the write completes. `end` changes the stored data, as far as the failure allows. */
  write(
    actor: Actor,
    kind: WriteKind,
    end: (failure: DiskFailure | undefined) => void,
  ): Promise<void> {
    if (!actor.isAlive) return new Promise(() => undefined);
    if (actor.isInstant === true) return Promise.resolve().then(() => end(undefined));
    const planned = kind.sync ? this.#nextFailure(kind) : undefined;
    const delayUs = kind.sync ? this.#syncUs() : this.#readUs();
    const heals = this.#heals;
    const done = this.#later<void>(actor, delayUs, (resolve, reject) => {
      // If the disk was healed in the meantime, the write succeeds.
      const failure = heals === this.#heals ? planned : undefined;
      end(failure);
      if (failure === undefined) return resolve();
      if (failure === this.#failure) this.#failure = undefined;
      if (failure === this.#guardFailure) this.#guardFailure = undefined;
      reject(this.#failed(failure.code));
    });
    if (kind.sync) this.hooks.onWrite();
    return done;
  }

  #nextFailure({ needsRoom, isGuard }: WriteKind): DiskFailure | undefined {
    if (isGuard && this.#guardFailure !== undefined) return this.#guardFailure;
    if (needsRoom && this.#fullUntilUs > this.#scheduler.nowUs) return FULL;
    return this.#failure;
  }

  #failed(code: DiskFailure["code"]): Error {
    this.hooks.onFault("failure");
    return Object.assign(new Error(`${code}: injected`), { code });
  }

  /**
   * Schedules an operation. It completes on time even if the process is paused; the process is notified after the pause.
   */
  #later<Value>(
    actor: Actor,
    delayUs: number,
    act: (resolve: (value: Value) => void, reject: (error: Error) => void) => void,
  ): Promise<Value> {
    return new Promise((resolve, reject) => {
      if (!actor.isAlive) return;
      const notify = (outcome: () => void): void => {
        if (actor.gateUs <= this.#scheduler.nowUs) return outcome();
        this.#scheduler.after(0, KIND.disk, actor, outcome);
      };
      const complete = (): void => {
        if (actor.isAlive) this.hooks.onDone();
        if (!actor.isAlive) return;
        act(
          (value) => notify(() => resolve(value)),
          (error) => notify(() => reject(error)),
        );
      };
      this.#schedule(Math.floor(delayUs * this.slowness), actor.slot, complete);
    });
  }

  #schedule(delayUs: number, digest: number, complete: () => void): void {
    const after = (us: number): SimEvent =>
      this.#scheduler.after(us, KIND.disk, undefined, run, digest);
    const run = (): void => {
      const remainingUs = this.stalledUntilUs - this.#scheduler.nowUs;
      if (remainingUs > 0) {
        operation.event = after(remainingUs);
        return;
      }
      this.#operations.delete(operation);
      complete();
    };
    const stallUs = Math.max(0, this.stalledUntilUs - this.#scheduler.nowUs);
    const operation: Operation = { event: after(delayUs + stallUs), after };
    this.#operations.add(operation);
  }

  /** Lets all pending operations complete soon. */
  #completeSoon(): void {
    for (const operation of this.#operations) {
      if (operation.event.timeUs <= this.#scheduler.nowUs + CALM_SYNC_US) continue;
      operation.event.run = undefined;
      operation.event = operation.after(CALM_SYNC_US);
    }
  }

  #readUs(): number {
    return this.rng.between(this.#model.readMinUs, this.#model.readMaxUs);
  }

  #syncUs(): number {
    return this.rng.between(this.#model.syncMinUs, this.#model.syncMaxUs);
  }
}
