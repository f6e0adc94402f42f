/** A simulated disk with its own scheduler, for tests, and processes that have a log storage open on it. */

import { expect } from "vitest";
import type { Write } from "../../../src/core/types.ts";
import { LogStorage } from "../../../src/raft/storage/log/storage.ts";
import { Device } from "../../../sim/simulator/disk/device.ts";
import { LogDisk } from "../../../sim/simulator/disk/log-disk.ts";
import { Rng } from "../../../sim/simulator/util/random.ts";
import { Scheduler, type Actor } from "../../../sim/simulator/engine/scheduler.ts";
import { identity, write } from "../../raft/storage/support.ts";

export const MODEL = {
  readMinUs: 10,
  readMaxUs: 20,
  syncMinUs: 100,
  syncMaxUs: 200,
  segmentBytes: 8192,
};

export interface Rig {
  readonly scheduler: Scheduler;
  readonly disk: LogDisk;
  /** The effects of faults that a process has seen. */
  readonly faults: string[];
  readonly reached: ReadonlyMap<string, number>;
}

/** A process with the log open. */
export interface Life {
  readonly actor: Actor;
  readonly storage: LogStorage;
  /** Writes with the next sequence number. */
  readonly save: (fields: Partial<Omit<Write, "sequence">>) => Promise<void>;
}

export function rig(seed = 1): Rig {
  const scheduler = new Scheduler({
    onStep: () => undefined,
    onThrow: (error) => expect.fail(String(error)),
  });
  const faults: string[] = [];
  const reached = new Map<string, number>();
  const device = new Device(scheduler, new Rng(seed, "disk"), MODEL, {
    onWrite: () => undefined,
    onDone: () => undefined,
    onDurable: () => undefined,
    onFault: (fault) => faults.push(fault),
    onReached: (state, times) => reached.set(state, (reached.get(state) ?? 0) + times),
  });
  return { scheduler, disk: new LogDisk(device), reached, faults };
}

/** Starts a process, which opens the log. */
export async function begin(each: Rig): Promise<Life> {
  const actor: Actor = { slot: 0, isAlive: true, gateUs: 0 };
  const { segmentBytes } = MODEL;
  const storage = new LogStorage(each.disk.openFor(actor), { segmentBytes });
  await done(each, storage.open(identity));
  let sequence = 0;
  return { actor, storage, save: (fields) => storage.write(write((sequence += 1), fields)) };
}

/** Runs the simulation and returns the result of the call. Rejects with "not yet" if it has not settled. */
export async function done<Value>(
  { scheduler }: Rig,
  asked: Promise<Value>,
  withinUs = 1_000_000,
): Promise<Value> {
  const settled = asked.then(
    (value) => ({ value }),
    (error: unknown) => ({ error }),
  );
  await scheduler.run(scheduler.nowUs + withinUs);
  const outcome = await Promise.race([settled, Promise.resolve({ error: new Error("not yet") })]);
  if ("error" in outcome) throw outcome.error;
  return outcome.value;
}

export function crash({ disk }: Rig, { actor }: Life): void {
  actor.isAlive = false;
  disk.crash();
}
