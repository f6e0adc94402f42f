/** Decides how soon V8 and glibc return the free memory of the whole process. */

import { subscribe } from "node:diagnostics_channel";
import { getHeapStatistics, setFlagsFromString } from "node:v8";
import type { MonitoringEvents } from "./diagnostics-channels.ts";
import { callGlibc, returnFreedMemory, spareMemory } from "./platform.ts";

const MIB = 2 ** 20;

/** Parameters of mallopt(3), and the value of both when a process starts. */
const M_TRIM_THRESHOLD = -1;
const M_MMAP_THRESHOLD = -3;
const THRESHOLD_BYTES = 128 * 1024;

/** Growth of the heap between two full collections. By default, V8 lets it grow to four times its live size. */
const GROWTH_PERCENT = 25;

/** The allowed garbage (slack) is `factor` times the bytes above `lightBytes` that the log gets per period. So full collections stay rare. */
const WRITES = { periodMs: 1000, lightBytes: 4 * MIB, factor: 3 };

/** Maximum bytes of garbage and freed memory that heavy writes may add. */
const MAX_SLACK_BYTES = 256 * MIB;

/**
 * Keeps the memory of the process small, except during heavy writes. Their buffers count as growth of the heap, so full collections would
 * take up to half of the processor time. The settings affect the whole process, so a member in a service must not apply them.
 */
export function saveMemory(): void {
  let [bytes, slack] = [0, 0];
  countBuffersApart();
  allowSlack(0);
  subscribe(
    "quorate:sync",
    (event) => (bytes += (event as MonitoringEvents["quorate:sync"]).bytes),
  );
  const adjust = (): void => {
    const former = slack;
    const most = Math.max(0, Math.min(MAX_SLACK_BYTES, spareMemory() / 4));
    const wanted = WRITES.factor * (bytes - WRITES.lightBytes);
    // The slack falls slowly, so that it survives a short pause in the writes.
    slack = Math.min(most, Math.max(0, wanted, slack - most / 4));
    bytes = 0;
    if (former + slack > 0) allowSlack(slack);
    if (former > 0 && slack === 0) returnFreedMemory();
  };
  // oxlint-disable-next-line no-restricted-globals -- The timer of a `Clock` would keep the process alive.
  setInterval(adjust, WRITES.periodMs).unref();
}

/**
 * V8 14 counts new buffers against the limit of the heap alone (nodejs/node#61967), so a small heap gets a full collection after a few hundred
 * large writes. With this flag, the limit grows with the buffers in use, too. That can take 100 MiB more, which a small container lacks.
 */
function countBuffersApart(): void {
  if (process.versions.v8.startsWith("14.") && spareMemory() >= MAX_SLACK_BYTES)
    setFlagsFromString("--external-memory-accounted-in-global-limit");
}

function allowSlack(bytes: number): void {
  const { used_heap_size: heap, external_memory: buffers } = getHeapStatistics();
  const percent = GROWTH_PERCENT + Math.round((100 * bytes) / (heap + buffers));
  setFlagsFromString(`--heap-growing-percent=${percent}`);
  // Unless they are set, glibc raises both thresholds whenever a large buffer is freed, such as a LevelDB batch, and keeps ever more memory.
  callGlibc("int mallopt(int, int)", M_TRIM_THRESHOLD, THRESHOLD_BYTES + Math.round(bytes / 8));
  callGlibc("int mallopt(int, int)", M_MMAP_THRESHOLD, THRESHOLD_BYTES + Math.round(bytes / 64));
}
