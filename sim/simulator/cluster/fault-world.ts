/** The parts of a simulation that faults act on, and the effect of a fault. */

import type { Entry, LogIndex } from "../../../src/core/types.ts";
import type { Ghost, NodeView } from "../safety/ghost.ts";
import type { Damage } from "../engine/trace.ts";
import type { ClientNetwork } from "../network/client-link.ts";
import type { SimDisk } from "../disk/disk.ts";
import type { Operator } from "./operator.ts";
import type { Platform } from "./platform.ts";
import type { SimNetwork } from "../network/network.ts";
import type { SimProcess } from "./process.ts";
import type { Scheduler } from "../engine/scheduler.ts";

export interface FaultWorld {
  readonly seed: number;
  readonly scheduler: Scheduler;
  readonly network: SimNetwork;
  readonly clients: ClientNetwork;
  readonly processes: readonly SimProcess[];
  readonly crash: (slot: number) => void;
  readonly start: (slot: number) => void;
  /** Crashes the node when it starts its nth synced write from now on, and restarts it `downMs` later. */
  readonly crashOnWrite: (slot: number, writes: number, downMs: number) => void;
  /** Crashes the node when its nth disk operation from now on is done, before the process is notified. */
  readonly crashOnIo: (slot: number, operations: number, downMs: number) => void;
  /** Whether these records of a node may be damaged. `isBudgeted`: only if the damage is within the damage budget. */
  readonly mayDamage: (slot: number, damages: readonly Damage[], isBudgeted: boolean) => boolean;
  /** Whether a quorum of intact members remains if this one loses its disk. */
  readonly canSpare: (slot: number) => boolean;
  /** Whether the cluster is bootstrapped. */
  readonly isBootstrapped: () => boolean;
  readonly onDamage: (slot: number, damages: readonly Damage[]) => void;
  /** Creates an empty disk for a node. */
  readonly newDisk: (slot: number) => SimDisk;
  /** Called when all nodes have the empty disks of a new cluster. */
  readonly onNewCluster: () => void;
  /** Returns the memory of the checks of the current cluster. */
  readonly ghost: () => Ghost;
  /** See `Application.isRecoverable`. */
  readonly isRecoverable: boolean;
  /** Called with the bytes of a backup that a member has made at a log index. */
  readonly onBackup: (view: NodeView, index: LogIndex, chunks: readonly Uint8Array[]) => void;
  /** Called after `onNewCluster` if the disk of its first member has the state after these entries. */
  readonly onRecovered: (firstMember: NodeView, entries: readonly Entry[]) => void;
  /** Sets how long a node stays down if it stops itself. */
  readonly expectStop: (slot: number, downMs: number) => void;
  /** The node that leads the highest term, if any. */
  readonly leader: () => number | undefined;
  readonly operator: Operator;
  readonly platform: Platform | undefined;
  readonly transfer: (from: number, to: number) => void;
  /** Runs a later part of a fault, unless faults are frozen by then. */
  readonly later: (delayUs: number, run: () => void) => void;
  readonly burst: (slot: number, count: number) => void;
}

export interface Effect {
  readonly nodes: readonly number[];
  readonly end?: (() => void) | undefined;
}

export function all({ processes }: Pick<FaultWorld, "processes">): number[] {
  return processes.map(({ slot }) => slot);
}

export function others(world: Pick<FaultWorld, "processes">, slot: number): number[] {
  return all(world).filter((other) => other !== slot);
}
