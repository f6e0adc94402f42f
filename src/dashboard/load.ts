/** Computes requests per second and their mean duration from what the members have counted. */

import type { Traffic } from "../protocol/status.ts";
import type { LoadPoint } from "./state.ts";
import { TIMELINE_MS } from "./timeline.ts";

/** Minimum time between two points. */
const INTERVAL_MS = 1000;

export class Load {
  /** The points of the last minutes, the oldest first. */
  readonly points: LoadPoint[] = [];
  #before: ReadonlyMap<string, Traffic> | undefined;
  #lastAt = 0;

  /** Adds a point if the last one is old enough. `traffic` has the last answer of each member by its id. */
  record(now: number, traffic: ReadonlyMap<string, Traffic>): void {
    const elapsedMs = now - this.#lastAt;
    if (elapsedMs < INTERVAL_MS) return;
    if (this.#before !== undefined)
      this.points.push(pointAt(now, elapsedMs, this.#before, traffic));
    while ((this.points[0]?.at ?? now) < now - TIMELINE_MS) this.points.shift();
    this.#before = traffic;
    this.#lastAt = now;
  }
}

function pointAt(
  at: number,
  elapsedMs: number,
  before: ReadonlyMap<string, Traffic>,
  traffic: ReadonlyMap<string, Traffic>,
): LoadPoint {
  const sum = { writes: 0, writeMs: 0, reads: 0, readMs: 0 };
  for (const [id, now] of traffic) {
    const last = before.get(id);
    // A member that was not known before may have counted for days.
    if (last === undefined) continue;
    const hasRestarted = now.writes < last.writes || now.reads < last.reads;
    for (const name of ["writes", "writeMs", "reads", "readMs"] as const)
      sum[name] += Math.max(0, now[name] - (hasRestarted ? 0 : last[name]));
  }
  return {
    at,
    writesPerSecond: (sum.writes * 1000) / elapsedMs,
    writeMs: sum.writes === 0 ? undefined : sum.writeMs / sum.writes,
    readsPerSecond: (sum.reads * 1000) / elapsedMs,
    readMs: sum.reads === 0 ? undefined : sum.readMs / sum.reads,
  };
}
