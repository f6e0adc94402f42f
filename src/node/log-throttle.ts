/** Limits how often a member logs the same line. A problem that lasts, or two that alternate, would otherwise flood the log. */

import type { Clock } from "../interfaces/clock.ts";
import type { Logger } from "../interfaces/logger.ts";
import { visible } from "../util/visible.ts";

/** The same line is logged at most this many times within `PERIOD_MS`. */
const MAX_REPETITIONS = 3;
const PERIOD_MS = 60_000;

/** Maximum number of remembered lines. The one that was repeated least recently is forgotten. */
const MAX_LINES = 1024;

interface Period {
  readonly startedAt: number;
  count: number;
}

/** Returns a logger that leaves out frequent repetitions. If the line comes again in a later period, it has their number. */
export function throttled(logger: Logger, clock: Pick<Clock, "now">): Logger {
  const periods = new Map<string, Period>();
  const log = (level: keyof Logger, line: string): void => {
    const now = clock.now();
    const last = periods.get(line) ?? { startedAt: now, count: 0 };
    const period = now - last.startedAt < PERIOD_MS ? last : { startedAt: now, count: 0 };
    period.count += 1;
    periods.delete(line);
    periods.set(line, period);
    const [oldest] = periods.keys();
    if (periods.size > MAX_LINES && oldest !== undefined) periods.delete(oldest);

    if (period.count > MAX_REPETITIONS) return;
    const leftOut = period === last ? 0 : last.count - MAX_REPETITIONS;
    const text = indented(line);
    logger[level](leftOut > 0 ? `${text} (${leftOut} repetitions were not logged)` : text);
  };
  return {
    info: (line) => log("info", line),
    warn: (line) => log("warn", line),
    error: (line) => log("error", line),
  };
}

/** Indents further lines, and removes or escapes other control characters. Messages quote clients, which could otherwise forge a line of the log. */
function indented(message: string): string {
  return visible(message.replaceAll(/[^\P{Cc}\n]/gu, " "), "\n").replaceAll(/\n(?! )/g, "\n  ");
}
