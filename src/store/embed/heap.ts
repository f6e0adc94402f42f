/** The limits for the heap of a member's thread. They save memory without a setting for the whole process. */

import { constants, PerformanceObserver } from "node:perf_hooks";
import { getHeapStatistics } from "node:v8";
import { systemClock } from "../../raft/interfaces/clock.ts";
import type { Logger } from "../../raft/interfaces/logger.ts";
import { warningEvery } from "../../raft/util/logging.ts";

/** The `resourceLimits` of a thread, in MiB. */
interface HeapLimits {
  readonly maxOldGenerationSizeMb: number;
  readonly maxYoungGenerationSizeMb: number;
}

const MIB = 2 ** 20;

/**
 * Default heap limit. With a limit of several GiB, V8 lets a heap grow to four times its live size between full collections. With this
 * limit, the heap grows to less than twice its live size. The worst attack in `npm run test:separate -- acceptance/memory` needs a fifth of this limit.
 */
const DEFAULT_BYTES = 1000 * MIB;

/** Size of the young generation in MiB. V8's default is 96 on a host with 4 GiB or more. */
const YOUNG_MIB = 24;

/** Minimum time between two warnings in milliseconds. */
const WARNING_MS = 60_000;

/**
 * Returns the heap limits for the member's thread. The default is capped at the calling thread's limit, which Node derives from the
 * container's memory.
 */
export function heapLimits(maxHeapBytes: number | undefined): HeapLimits {
  const bytes = maxHeapBytes ?? Math.min(DEFAULT_BYTES, getHeapStatistics().heap_size_limit);
  return { maxOldGenerationSizeMb: Math.ceil(bytes / MIB), maxYoungGenerationSizeMb: YOUNG_MIB };
}

/** Returns advice on how to get a larger heap. The member's thread cannot work this out, because it may lack the process's flags. */
export function heapAdvice({ maxOldGenerationSizeMb }: HeapLimits): string {
  const flags = [process.env["NODE_OPTIONS"], ...process.execArgv].join(" ");
  const flag = flags.match(/--max[-_]old[-_]space[-_]size\S*/g)?.at(-1);
  return flag === undefined
    ? `raise the option maxHeapBytes of embed, which is ${maxOldGenerationSizeMb} MiB`
    : `raise Node's flag ${flag}, which overrides the option maxHeapBytes of embed`;
}

/**
 * Warns if a full collection leaves more than half of this thread's heap in use. A warning at the limit could come too late: Node ends the
 * whole process if a large allocation fails, for example when a `Map` doubles its size.
 */
export function watchHeap(logger: Logger, advice: string): void {
  const warn = warningEvery(WARNING_MS, { logger, clock: systemClock });
  new PerformanceObserver((list) => {
    const entries = list.getEntries() as { detail?: { kind: number } }[];
    if (!entries.some(({ detail }) => detail?.kind === constants.NODE_PERFORMANCE_GC_MAJOR)) return;
    const { used_heap_size: bytes, heap_size_limit: limit } = getHeapStatistics();
    if (bytes <= (limit - YOUNG_MIB * MIB) / 2) return;
    const text = `the member's thread uses ${Math.round(bytes / MIB)} MiB, more than half of its heap, and a full heap can end the process`;
    warn(`${text}: ${advice}`, "heap");
  }).observe({ type: "gc" });
}
