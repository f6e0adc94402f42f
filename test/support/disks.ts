/** Disks whose space a test sets. */

import type { DiskUsage, Storage } from "../../src/raft/interfaces/storage.ts";

export const MIB: number = 1024 * 1024;

export const ROOMY: DiskUsage = usage(1000);
export const LOW: DiskUsage = usage(10);
export const FULL: DiskUsage = usage(-1);
export const EXHAUSTED: DiskUsage = usage(-39);

function usage(availableMib: number): DiskUsage {
  const freeBytes = (40 + availableMib) * MIB;
  return {
    usedBytes: 10 * MIB,
    freeBytes,
    reserveBytes: 40 * MIB,
    availableBytes: availableMib * MIB,
  };
}

export class Disks {
  readonly #usage = new Map<string, DiskUsage>();

  /** The option `storage` of a `Cluster`. */
  readonly storage = (storage: Storage, id: string): Storage =>
    Object.defineProperty(storage, "diskUsage", { get: () => this.#usage.get(id) ?? ROOMY });

  set(disk: DiskUsage, ...ids: readonly string[]): void {
    for (const id of ids) this.#usage.set(id, disk);
  }
}
