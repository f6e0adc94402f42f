/** Loggers. They escape control characters, and limit how often the same line is logged: a problem that lasts would otherwise flood the log. */

import { isRaftError, messageOf, rejection, type RaftErrorCode } from "../errors.ts";
import type { Clock } from "../interfaces/clock.ts";
import type { Logger } from "../interfaces/logger.ts";

/** The same line is logged at most this many times within `PERIOD_MS`. */
const MAX_REPETITIONS = 3;
const PERIOD_MS = 60_000;

/** Maximum number of remembered lines. The one that was repeated least recently is forgotten. */
const MAX_LINES = 1024;

interface Period {
  readonly startedAt: number;
  count: number;
}

function loggerOf(log: (level: keyof Logger, line: string) => void): Logger {
  return {
    info: (line) => log("info", line),
    warn: (line) => log("warn", line),
    error: (line) => log("error", line),
  };
}

/** Discards all messages. This is the default. */
export const silentLogger: Logger = loggerOf(() => undefined);

/** Returns a logger that writes one line per message, with the time and the name of a member. Control characters are escaped. */
export function lineLogger(id: string | (() => string), write: (line: string) => void): Logger {
  const name = typeof id === "string" ? () => id : id;
  return loggerOf((level, line) =>
    // oxlint-disable-next-line no-restricted-globals -- People compare this time with other logs.
    write(`${new Date().toISOString()} ${visible(`${name()} ${level.padEnd(5)} ${line}`)}\n`),
  );
}

/**
 * Returns a logger that drops a line which cannot be written, so that logging never ends a service. A standard stream reports a reader that
 * has gone, or a full disk, with the event `error`. Without a listener, that event ends the process, even after `console.error`.
 */
export function neverFailing(logger: Logger): Logger {
  return loggerOf((level, line) => {
    try {
      ignoreErrorsOf(globalThis.process?.stderr);
      if (logger === console && level === "info") ignoreErrorsOf(globalThis.process?.stdout);
      // The types allow an asynchronous method.
      const result: unknown = logger[level](line);
      if (result instanceof Promise) result.catch(ignore);
    } catch {
      // There is no other place to report this.
    }
  });
}

/** Returns the logger of a member in a service: the `given` one, or else one for standard error. */
export function serviceLogger(given: Logger | undefined, name: () => string): Logger {
  return neverFailing(given ?? lineLogger(name, (line) => void process.stderr.write(line)));
}

/** A browser has no streams. */
function ignoreErrorsOf(stream: NodeJS.EventEmitter | undefined): void {
  if (stream?.listenerCount("error", ignore) === 0) stream.on("error", ignore);
}

function ignore(): void {}

/** Returns a logger that escapes control characters, because messages can quote what other applications have stored. */
export function escaping(logger: Logger): Logger {
  return loggerOf((level, line) => logger[level](visible(line)));
}

const CONTROL = /[\p{Cc}\p{Bidi_Control}\p{Zl}\p{Zp}]/gu;

const SHORT: Readonly<Record<string, string>> = { "\n": "\\n", "\r": "\\r", "\t": "\\t" };

/**
 * Replaces control characters with JSON escapes, except the characters in `kept`. Output of `JSON.stringify` still parses to the same
 * value.
 */
export function visible(text: string, kept: string = ""): string {
  return text.replaceAll(CONTROL, (found) => {
    if (kept.includes(found)) return found;
    return SHORT[found] ?? `\\u${found.charCodeAt(0).toString(16).padStart(4, "0")}`;
  });
}

/**
 * Marks text for a status that comes from user code, or has keys of the state. Only callers with credentials may see it, and it cannot
 * forge a line.
 */
export function privateText(code: RaftErrorCode, text: string): string {
  return `«${code}: ${visible(text).replaceAll("»", String.raw`\u00bb`)}»`;
}

/** Returns the `privateText` for an error of a transport, which can be a user's. */
export function privateError(error: unknown): string {
  return privateText(isRaftError(error) ? error.code : "RAFT_CONNECTION_LOST", messageOf(error));
}

/** Replaces each result of `privateText` by its code. The member that has made the text has also logged it. */
export function publicText(text: string): string {
  return text.replaceAll(/«(RAFT_\w+): [^»]*»?/g, "«$1: see its log»");
}

/** Returns a logger that drops frequent repetitions of a line. When the line recurs in a later period, it says how many were dropped. */
export function throttled(logger: Logger, clock: Pick<Clock, "now">): Logger {
  const periods = new Map<string, Period>();
  return loggerOf((level, line) => {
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
  });
}

/** Indents further lines, and removes or escapes other control characters. Messages quote clients, which could otherwise forge a line of the log. */
function indented(message: string): string {
  return visible(message.replaceAll(/[^\P{Cc}\n]/gu, " "), "\n").replaceAll(/\n(?! )/g, "\n  ");
}

/** Returns a function that logs a warning, unless it has logged one about the same subject within `intervalMs`. */
export function warningEvery(
  intervalMs: number,
  { logger, clock }: { readonly logger?: Logger | undefined; readonly clock: Pick<Clock, "now"> },
): (text: string, subject?: string) => void {
  const times = new Map<string, number>();
  return (text, subject = text) => {
    for (const [old, time] of times) {
      if (clock.now() - time < intervalMs) break;
      times.delete(old);
    }
    if (times.has(subject)) return;
    times.set(subject, clock.now());
    logger?.warn(text);
  };
}

/** Maximum number of remembered subjects. They are limited because unknown hosts choose some of them. */
const MAX_SUBJECTS = 256;

/** Logs repeated problems only once. For example, a refused peer is refused again at every attempt to connect. */
export class LogOnce {
  readonly #logger: Logger;
  readonly #last = new Map<string, string>();

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  /** Logs `text`, unless the last message about this subject was the same. Returns whether it was logged. */
  warn(subject: string, text: string): boolean {
    if (this.#last.get(subject) === text) return false;
    if (this.#last.size >= MAX_SUBJECTS) this.#last.clear();
    this.#last.set(subject, text);
    this.#logger.warn(text);
    return true;
  }

  /** Forgets the last message about the subject, because the problem is solved. The next one is always logged. */
  forget(subject: string): void {
    this.#last.delete(subject);
  }
}

const JSON_BUG =
  "JSON.parse of this runtime can return wrong field names, so data can come back changed. Install Node 26.13 or later";

let hasWarned = false;

/** Leaves `warnOfJsonBug` to another thread. */
export function skipJsonWarning(): void {
  hasWarned = true;
}

/** Logs once in each thread if `JSON.parse` has the bug. */
export function warnOfJsonBug(logger: Pick<Logger, "warn"> = console): void {
  if (hasWarned || !hasJsonBug()) return;
  hasWarned = true;
  logger.warn(JSON_BUG);
}

/**
 * Throws `RAFT_UNSUPPORTED` if `JSON.parse` of Node has the bug, because a member would store and replicate the wrong names. Another runtime
 * only gets the warning: it may have no release with the fix.
 */
export function refuseJsonBug(logger: Pick<Logger, "warn"> | undefined): void {
  const { versions } = process;
  if (versions.node === "" || "bun" in versions || "deno" in versions) warnOfJsonBug(logger);
  else if (hasJsonBug()) throw rejection("RAFT_UNSUPPORTED", JSON_BUG);
}

/** Whether V8 has this bug: after a field that is named by a backslash, `JSON.parse` gives that name to other fields of the same shape. */
function hasJsonBug(): boolean {
  // The bug needs two calls. The first field gives these objects a shape of their own, so later parses are not affected.
  const texts = ["\\", "\n"].map((name) => `{"quorate probe":0,${JSON.stringify(name)}:0}`);
  const [, second = {}] = texts.map((text) => JSON.parse(text) as object);
  return !("\n" in second);
}
