/**
 * `leases-last`: a lease with any TTL would last at least that long after its client has sent the last renewal that was applied. The checks take
 * every write as such a renewal, and measure the time with the fastest clock.
 * `nothing-left-over`: at rest, nothing is left that has expired, such as the lock of a dead client.
 */

import type { LogIndex } from "../../../../src/core/types.ts";
import type { Ghost } from "../../safety/ghost.ts";
import { MAX_LEASE_DRIFT_PPM } from "../../schedule/leases.ts";
import { MILLION } from "../../util/random.ts";
import type { KeyOperation } from "../clients/operation.ts";
import type { StoreModel } from "../model/store-model.ts";

/** Hostile clients also choose lifetimes of more than this many milliseconds, which no run outlasts. */
const LONG_MS = 23 * 3_600_000;

/** A tour that a fault has ended can leave a lease of this many milliseconds, which outlasts the rest at the end of a run. */
const LONG_LEASE_MS = 60_000;

export class LeaseChecks {
  readonly #ghost: Ghost;
  /** Highest difference between cluster time and the fastest clock, in milliseconds. */
  #maxLeadMs = Infinity;
  /** The last entry that was checked. */
  #checked: LogIndex = 0;

  constructor(ghost: Ghost) {
    this.#ghost = ghost;
  }

  onCommit(): void {
    const { golden } = this.#ghost;
    while (this.#checked < golden.lastIndex) {
      this.#checked += 1;
      const found = golden.at(this.#checked);
      if (found === undefined) continue;
      const excessMs = found.entry.time - this.#fastestMs(found.timeUs) - this.#maxLeadMs;
      if (excessMs <= 1) continue;
      const text = `by entry ${this.#checked}, leases end ${Math.ceil(excessMs)} ms earlier after their last renewal than any clock allows`;
      this.#ghost.report("leases-last", text, undefined);
    }
  }

  /** Remembers when a client has sent a write, which has got its cluster time later. */
  onReturn({ status, result, index, startUs }: KeyOperation): void {
    const isWrite = status !== undefined || result !== undefined;
    const time = this.#ghost.golden.at(index ?? 0)?.entry.time;
    if (!isWrite || time === undefined) return;
    this.#maxLeadMs = Math.min(this.#maxLeadMs, time - this.#fastestMs(startUs));
  }

  /** Checks that all leases and keys that can expire have done so. */
  checkRest({ locks, ends }: StoreModel): void {
    const leases = locks.leases
      .filter(({ ttlMs }) => ttlMs < LONG_LEASE_MS)
      .map(({ id }) => `lease ${id}`);
    const keys = [...ends].flatMap(([key, end]) =>
      "time" in end && end.time < LONG_MS ? key : [],
    );
    const [left] = [...leases, ...keys];
    if (left !== undefined)
      this.#ghost.report(
        "nothing-left-over",
        `at rest, ${left} still exists, although it has expired`,
        undefined,
      );
  }

  /** Returns the time on a clock that is as fast as leases allow, and has gained as much as all wrong clocks together. */
  #fastestMs(trueUs: number): number {
    return (
      (trueUs * (1 + MAX_LEASE_DRIFT_PPM / MILLION)) / 1000 + this.#ghost.excuses.gainMs(trueUs)
    );
  }
}
