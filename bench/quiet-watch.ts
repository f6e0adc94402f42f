/** Checks whether the host is quiet: on a busy host, the figures mean little. */

import { availableParallelism } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { ownPids } from "./child.ts";
import { syncTimeMs } from "./disk-probe.ts";
import { busyness, othersCores } from "./process-usage.ts";
import { median } from "./statistics.ts";

/** Maximum share of the processor that other programs use on a quiet host. */
export const QUIET_SHARE = 0.1;

export interface Quietness {
  /** Median time to append and sync 4 KiB, before and between the measurements. */
  readonly syncMs: number;
  /** Median share of the processor that other programs used. `undefined` if the operating system does not report it. */
  readonly othersShare: number | undefined;
}

export class QuietWatch {
  readonly #syncs: number[] = [];
  readonly #others: number[] = [];

  /** Watches the host while the benchmark is idle. */
  async watchFor(durationMs: number): Promise<void> {
    const own = ownPids();
    const begin = busyness(own);
    await sleep(durationMs);
    this.measured(othersCores(begin, busyness(own), durationMs));
  }

  /** Records the cores that other programs used during a measurement, and measures the disk. */
  measured(cores: number | undefined): void {
    if (cores !== undefined) this.#others.push(Math.min(1, cores / availableParallelism()));
    this.#syncs.push(syncTimeMs(9));
  }

  get result(): Quietness {
    const others = this.#others;
    return {
      syncMs: median(this.#syncs),
      othersShare: others.length > 0 ? median(others) : undefined,
    };
  }
}
