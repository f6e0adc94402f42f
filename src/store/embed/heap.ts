/** The limits for the heap of a member's thread. They save memory without a setting for the whole process. */

import { getHeapStatistics } from "node:v8";
import { codeOf } from "../../raft/errors.ts";

/** The `resourceLimits` of a thread, in MiB. */
interface HeapLimits {
  readonly maxOldGenerationSizeMb: number;
  readonly maxYoungGenerationSizeMb: number;
}

const MIB = 2 ** 20;

/**
 * V8 lets a heap with a limit of several GiB grow to four times its live size between two full collections, and this one to less than twice.
 * The worst attack of `npm run test:memory` needs a fifth of it.
 */
const DEFAULT_BYTES = 1000 * MIB;

/** Half of V8's default. */
const YOUNG_MIB = 24;

/** The default is lower if this thread has a lower limit, which Node derives from the memory of the container. */
export function heapLimits(maxHeapBytes: number | undefined): HeapLimits {
  const bytes = maxHeapBytes ?? Math.min(DEFAULT_BYTES, getHeapStatistics().heap_size_limit);
  return { maxOldGenerationSizeMb: Math.ceil(bytes / MIB), maxYoungGenerationSizeMb: YOUNG_MIB };
}

/** Returns the end of a sentence about a thread, if it has ended with this error because its heap was full. */
export function fullHeapIn(error: unknown, limits: HeapLimits): string | undefined {
  if (codeOf(error) !== "ERR_WORKER_OUT_OF_MEMORY") return undefined;
  const flags = [process.env["NODE_OPTIONS"], ...process.execArgv].join(" ");
  const flag = flags.match(/--max[-_]old[-_]space[-_]size\S*/g)?.at(-1);
  return flag === undefined
    ? `has reached the limit of its heap, ${limits.maxOldGenerationSizeMb} MiB: raise the option maxHeapBytes of embed`
    : `has reached the limit of its heap: raise Node's flag ${flag}, which overrides the option maxHeapBytes of embed`;
}
