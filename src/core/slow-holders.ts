/**
 * Finds the holders of read leases that delay most commits by much. The leader times one commit after the other: from when a majority has
 * stored it until the holder has. A slow holder gets no further read lease. This never shortens one that was granted.
 */

import { clusterTimeNow } from "./cluster-time.ts";
import { tailEntries } from "./log.ts";
import type { Holder, Leadership, RaftState } from "./state.ts";
import type { LogIndex } from "./types.ts";

/** A holder is late if it delays a commit by more than this, and by more than half of the time that the majority took. */
const LATE_MS = 15;

/** A holder is slow if it is late for most commits of a period that has at least this duration and this number of timed commits. */
const PERIOD_MS = 2000;
const PERIOD_COMMITS = 5;

/** Time for which a slow holder gets no read lease. The timing goes on meanwhile, so the pause lasts as long as the member stays slow. */
const PAUSE_MS = 15_000;

/** Times a holder that has stored the log up to `stored`, while a majority has stored it up to `quorum`. */
export function timeHolder(
  state: RaftState,
  leadership: Leadership,
  { pace, until }: Holder,
  stored: LogIndex,
  quorum: LogIndex,
): void {
  const { now, log } = state;
  const isWatched = now < Math.max(until, pace.slowUntil);
  if (pace.timed === undefined && quorum > pace.quorum && isWatched) {
    const time = clusterTimeNow(state, leadership);
    const [first] = tailEntries(log, pace.quorum + 1, pace.quorum + 1, Infinity) ?? [];
    const majorityMs = time - (first?.time ?? time);
    pace.timed = { index: quorum, lateAt: now + Math.max(LATE_MS, majorityMs / 2) };
  }
  pace.quorum = quorum;
  if (pace.timed === undefined || stored < pace.timed.index) return;

  const period = (pace.period ??= { startedAt: now, commits: 0, late: 0 });
  period.commits += 1;
  if (now > pace.timed.lateAt) period.late += 1;
  pace.timed = undefined;
  if (now < period.startedAt + PERIOD_MS || period.commits < PERIOD_COMMITS) return;
  if (2 * period.late > period.commits) pace.slowUntil = now + PAUSE_MS;
  pace.period = undefined;
}
