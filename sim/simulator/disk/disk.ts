/** The interface of a simulated disk. */

import type { Damage } from "../engine/trace.ts";
import type { DamageKind, DamagedRecords } from "../schedule/action.ts";
import type { LogFolder } from "../../../src/raft/storage/log/folder.ts";
import type { Device } from "./device.ts";
import type { DurableState } from "./durable-state.ts";
import type { Rng } from "../util/random.ts";
import type { Actor } from "../engine/scheduler.ts";

/** Returns whether all of these records may be damaged. */
export type MayDamage = (damages: readonly Damage[]) => boolean;

/** A disk that stores the log and the guard file of one node. */
export interface SimDisk {
  readonly device: Device;
  /** The content that survives any crash. */
  readonly durable: DurableState;
  /** Name of the missing or damaged record that the process must have noticed when it opened the disk, if there is one. */
  readonly foundAtOpen: string | undefined;
  /** Makes one of the next reads return wrong data, once. The node must notice it and stop. */
  rotNext(): void;
  /**
   * Damages records permanently. Returns `undefined` if there are no such records that may be damaged. An empty list
   * means that the damage happens when a process next opens the disk, if it is allowed then.
   */
  damage(
    how: DamageKind,
    records: DamagedRecords,
    rng: Rng,
    mayDamage: MayDamage,
  ): readonly Damage[] | undefined;
  /** Removes a record of the log, but not the later ones, when a process next opens the disk. */
  loseBatch(rng: Rng, mayDamage: MayDamage): void;
  /** Cancels all pending faults, and makes the disk fast. */
  heal(): void;
  /**
   * Crashes the disk and returns the number of records that were being written and are lost. Pending calls of the process
   * never settle.
   */
  crash(): number;
  /** Returns the files of the log for one incarnation of the node. They stop working when it dies. */
  openFor(actor: Actor): LogFolder;
}
