/** Which schedules allow lease reads: those whose clocks have similar speeds. */

import type { Schedule } from "./schedule.ts";

/** The fastest clock is then 10.5 % faster than the slowest one. Lease reads allow for 11.1 %. */
export const MAX_LEASE_DRIFT_PPM = 50_000;

export function allowsLeases({ clocks, faults }: Pick<Schedule, "clocks" | "faults">): boolean {
  return (
    clocks.every(({ driftPpm }) => isClose(driftPpm)) &&
    faults.every(
      ({ action }) =>
        action.type !== "clock-jump" && (action.type !== "clock-drift" || isClose(action.ppm)),
    )
  );
}

function isClose(driftPpm: number): boolean {
  return Math.abs(driftPpm) <= MAX_LEASE_DRIFT_PPM;
}
