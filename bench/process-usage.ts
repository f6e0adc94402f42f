/** Reads the resources of processes and of the host from `/proc`. Other systems than Linux have no figures. */

import { existsSync, readFileSync } from "node:fs";

export interface ProcessUsage {
  readonly cpuMicros: number;
  readonly residentBytes: number;
  /** Memory without the pages of mapped files. */
  readonly anonymousBytes: number;
}

/** `/proc` always counts in hundredths of a second. */
const MICROS_PER_TICK = 10_000;

export function usageOf(pid: number): ProcessUsage | undefined {
  try {
    const status = readFileSync(`/proc/${pid}/status`, "utf8");
    return {
      cpuMicros: cpuMicrosOf(pid),
      residentBytes: numberIn(status, /^VmRSS:\s+(\d+) kB/m) * 1024,
      anonymousBytes: numberIn(status, /^RssAnon:\s+(\d+) kB/m) * 1024,
    };
  } catch {
    return undefined;
  }
}

/** Processor time of all processes of the host, and of some of them. */
export interface Busyness {
  readonly allMicros: number;
  readonly ownMicros: number;
}

export function busyness(ownPids: readonly number[]): Busyness | undefined {
  try {
    const [first = ""] = readFileSync("/proc/stat", "utf8").split("\n", 1);
    const [user = 0, nice = 0, system = 0, , , irq = 0, softirq = 0, steal = 0] = first
      .split(/\s+/)
      .slice(1)
      .map(Number);
    const ticks = user + nice + system + irq + softirq + steal;
    const ownMicros = ownPids.map(cpuMicrosOf).reduce((sum, micros) => sum + micros, 0);
    return { allMicros: ticks * MICROS_PER_TICK, ownMicros };
  } catch {
    return undefined;
  }
}

/** Returns the number of cores that other programs used between two moments. */
export function othersCores(
  begin: Busyness | undefined,
  end: Busyness | undefined,
  elapsedMs: number,
): number | undefined {
  if (begin === undefined || end === undefined) return undefined;
  const micros = end.allMicros - begin.allMicros - (end.ownMicros - begin.ownMicros);
  return Math.max(0, micros / 1000 / elapsedMs);
}

export function mebibytes(bytes: number | undefined): number | undefined {
  return bytes === undefined ? undefined : bytes / 2 ** 20;
}

/** The time of a server includes that of its children, because PostgreSQL starts one for each connection. */
function cpuMicrosOf(pid: number): number {
  const stat = readFileSync(`/proc/${pid}/stat`, "utf8");
  // The name, in brackets, can contain spaces.
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  const micros = (at: number): number =>
    (Number(fields[at]) + Number(fields[at + 1])) * MICROS_PER_TICK;
  const [own, ofEndedChildren] = [micros(11), micros(13)];
  const list = `/proc/${pid}/task/${pid}/children`;
  if (pid === process.pid || !existsSync(list)) return own;
  const children: readonly string[] = readFileSync(list, "utf8").match(/\d+/g) ?? [];
  return children.reduce(
    (sum, child) => sum + (usageOf(Number(child))?.cpuMicros ?? 0),
    own + ofEndedChildren,
  );
}

function numberIn(text: string, pattern: RegExp): number {
  return Number(pattern.exec(text)?.[1] ?? 0);
}
