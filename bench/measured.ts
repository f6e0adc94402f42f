/** The result of one measurement: the figures of the load, and the resources that it took. */

import type { LoadResult } from "./load/job.ts";
import { othersCores, type Busyness, type ProcessUsage } from "./process-usage.ts";
import { sum } from "./statistics.ts";

/** Resources are `undefined` if the operating system does not report them. */
export interface Measured extends Pick<LoadResult, "latency" | "failed" | "rejected" | "failure"> {
  readonly perSecond: number;
  readonly offeredPerSecond?: number | undefined;
  /** Processor time of all servers per operation. Includes an embedded load. */
  readonly serversMicros: number | undefined;
  /** Processor time of the load process per operation. */
  readonly clientsMicros: number | undefined;
  /** Bytes written to the disk per operation, by all processes of the host. */
  readonly diskBytes: number | undefined;
  /** Memory of the largest server process. */
  readonly residentBytes: number | undefined;
  /** Processor cores that other programs used. */
  readonly othersCores: number | undefined;
}

/** Resources used up to one moment. */
export interface Sample {
  readonly servers: readonly (ProcessUsage | undefined)[];
  readonly load: ProcessUsage | undefined;
  readonly host: Busyness | undefined;
  /** Bytes written to the disk, or 0 if they are unknown. */
  readonly diskBytes: number;
}

export function measuredOf(result: LoadResult, begin: Sample, end: Sample): Measured {
  const { count, elapsedMs, failed, rejected, offered, failure, latency } = result;
  const each = (amount: number | undefined): number | undefined =>
    amount === undefined || count === 0 ? undefined : amount / count;
  const used = end.servers.flatMap((usage, at) => microsBetween(begin.servers[at], usage) ?? []);
  const resident = end.servers.flatMap((usage) => usage?.residentBytes ?? []);
  const ended = end.servers.filter((usage, at) => usage === undefined && begin.servers[at]).length;
  return {
    perSecond: (count / elapsedMs) * 1000,
    offeredPerSecond: offered && (offered / elapsedMs) * 1000,
    rejected,
    serversMicros: each(used.length > 0 ? sum(used) : undefined),
    clientsMicros: each(microsBetween(begin.load, end.load)),
    diskBytes: each(end.diskBytes > 0 ? end.diskBytes - begin.diskBytes : undefined),
    residentBytes: resident.length > 0 ? Math.max(...resident) : undefined,
    othersCores: othersCores(begin.host, end.host, elapsedMs),
    latency,
    failed: failed + ended,
    failure: failure ?? (ended > 0 ? "a server has ended" : undefined),
  };
}

function microsBetween(
  begin: ProcessUsage | undefined,
  end: ProcessUsage | undefined,
): number | undefined {
  return begin && end && end.cpuMicros - begin.cpuMicros;
}
