/**
 * The moments at which a cron expression occurs in a time zone.
 *
 * Clock changes are handled as in the cron of most Linux distributions. If clocks are set forward, a skipped local time occurs right after
 * the gap. If clocks are set back, a repeated local time occurs only the first time. Schedules that run in every hour follow the real time
 * instead: they also run in a repeated hour, and lose nothing when an hour is skipped.
 *
 * Time zone data differs between versions of Node. So members must not use this file when they apply a command.
 */

import { format } from "../../../raft/util/format.ts";
import { must, throwIfInvalid, type Rule } from "../../../raft/util/check-options.ts";
import { fieldsOf, type CronFields } from "./cron-fields.ts";

const SECOND = 1_000;
const MINUTE = 60 * SECOND;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;

/** Upper bound for the size of a clock change. Real clocks are set forward or back by at most two hours. */
const LONGEST_CHANGE = 3 * HOUR;

/** Maximum number of days for which a time zone remembers the difference from UTC. */
const MAX_OFFSETS = 1_000;

/** Maximum time to search ahead for an occurrence. Within this time, 29 February falls on each day of the week at least once. */
const HORIZON = 41 * 366 * DAY;

/**
 * The names with three letters that mean what people expect. `Intl` reads "BST" as Bangladesh, and "EST" as Panama, which has no summer
 * time.
 */
const SHORT_ZONES = /^(?:UTC|UCT|GMT|CET|EET|MET|WET|HST|PRC|ROC|ROK)$/i;

/** Requires a valid cron expression that occurs at least once. Each reported problem names the invalid field. */
export const storedCronRule: Rule = (name, value) => {
  const fields = fieldsOf(name, value);
  if ("problems" in fields) return fields.problems;
  if (new LocalTimes(fields).after(0) < Infinity) return [];
  return [`${name} must name a day that its months have, but ${format(value)} never occurs`];
};

/** Requires the name of a time zone that this version of Node knows. */
export const storedTimeZoneRule: Rule = must('a time zone such as "Europe/Berlin"', isTimeZone);

/** The rule for a new expression. AWS puts the year last, so each of its fields would be read as the one before it. Its "?" reveals this. */
export const cronRule: Rule = (name, value) => {
  const texts = typeof value === "string" ? value.trim().split(/\s+/) : [];
  const isMisplaced = (text: string, at: number): boolean =>
    text.includes("?") && at !== texts.length - 3 && at !== texts.length - 1;
  if (texts.length < 5 || texts.length > 6 || !texts.some(isMisplaced))
    return storedCronRule(name, value);
  const problem = `${name} may have "?" only for the day of month or of week, not as in ${format(value)}`;
  const advice =
    "six fields begin with the second. If this is from AWS, leave out the year at its end, and write the days of the week as names, because its Sunday is 1";
  return [texts.length === 6 ? `${problem}: ${advice}` : problem];
};

/** The rule for a new time zone. */
export const timeZoneRule: Rule = (name, value) =>
  typeof value === "string" && /^[a-z]{3}$/i.test(value) && !SHORT_ZONES.test(value)
    ? [
        `${name} must be a time zone such as "Europe/London" or "America/New_York", not the abbreviation ${format(value)}, which can mean another place or lack summer time`,
      ]
    : storedTimeZoneRule(name, value);

function isTimeZone(value: unknown): boolean {
  // `Intl` also accepts offsets such as "+02:00".
  if (typeof value !== "string" || !/^[a-z]/i.test(value)) return false;
  try {
    zoneOf(value);
    return true;
  } catch {
    return false;
  }
}

/** The occurrences of a cron expression in a time zone. Moments are in milliseconds since 1970, and occurrences are whole seconds. */
export class Cron {
  readonly #times: LocalTimes;
  readonly #seconds: readonly number[];
  readonly #zone: TimeZone;

  /** Accepts all that a cluster may have stored. Throws `RAFT_INVALID_OPTION`. */
  constructor(expression: string, timeZone: string) {
    throwIfInvalid([
      ...storedCronRule("cron", expression),
      ...storedTimeZoneRule("timeZone", timeZone),
    ]);
    const fields = fieldsOf("cron", expression) as CronFields;
    this.#times = new LocalTimes(fields);
    this.#seconds = fields.seconds;
    this.#zone = zoneOf(timeZone);
  }

  /** Returns the first occurrence after a moment. */
  next(after: number): number {
    const minute = wholeMinutes(after);
    const second = this.#seconds.find((each) => minute + each * SECOND > after);
    if (second !== undefined && this.#nextMinute(minute - 1) === minute)
      return minute + second * SECOND;
    return this.#nextMinute(after) + (this.#seconds[0] ?? 0) * SECOND;
  }

  /** Returns the start of the first minute that begins after `after` and contains an occurrence. */
  #nextMinute(after: number): number {
    if (this.#times.isHourly) {
      const next = this.#nextNearChange(after);
      if (next !== undefined) return next;
    }
    for (let local = this.#zone.localTime(after); ;) {
      local = this.#times.after(local);
      const moment = this.#zone.firstMoment(local);
      const isSkipped = this.#zone.localTime(moment) !== local;
      if (isSkipped && this.#times.isHourly) continue;
      // While local times are repeated, later ones have already occurred.
      if (moment > after) return moment;
    }
  }

  /** Returns the latest occurrence after `after` and not after `until`, or `undefined` if there is none. */
  latest(after: number, until: number): number | undefined {
    let latest: number | undefined;
    let next = after < until ? this.next(after) : Infinity;
    for (let end = until; next <= until; next = this.next(latest)) {
      latest = next;
      // Each step halves the time that can contain a later occurrence.
      const middle = Math.floor((latest + end) / 2);
      const later = this.next(middle);
      if (later <= until) latest = later;
      else end = middle;
    }
    return latest;
  }

  /** Returns the next occurrence of an hourly schedule if clocks change at about this time. */
  #nextNearChange(after: number): number | undefined {
    const begin = wholeMinutes(after);
    const end = begin + LONGEST_CHANGE;
    if (this.#zone.offset(begin - LONGEST_CHANGE) === this.#zone.offset(end)) return undefined;
    for (let moment = begin + MINUTE; moment <= end; moment += MINUTE) {
      const local = this.#zone.localTime(moment);
      if (this.#times.after(local - MINUTE) === local) return moment;
    }
    return undefined;
  }
}

/** The local minutes that match the fields of an expression. They are in milliseconds, as if the time zone was UTC. */
class LocalTimes {
  /** Whether the schedule runs in every hour of a day. */
  readonly isHourly: boolean;
  readonly #fields: CronFields;

  constructor(fields: CronFields) {
    this.isHourly = fields.hours.length === 24;
    this.#fields = fields;
  }

  /** Returns the first matching time after `local`, or `Infinity` if there is none. */
  after(local: number): number {
    const { minutes, hours, hasDay } = this.#fields;
    const today = local - (local % DAY);
    for (let day = today; day < today + HORIZON; day += DAY) {
      if (!hasDay(new Date(day))) continue;
      for (const hour of hours) {
        const begin = day + hour * HOUR;
        if (begin + HOUR <= local) continue;
        const minute = minutes.find((each) => begin + each * MINUTE > local);
        if (minute !== undefined) return begin + minute * MINUTE;
      }
    }
    return Infinity;
  }
}

/**
 * Converts between moments and the local times of a time zone. Local times are in milliseconds, as in `LocalTimes`.
 *
 * `Temporal` would be shorter. But in Node 26.15 it refuses zones that a stored schedule can have, such as "SystemV/EST5EDT", and some builds
 * of Node lack it, such as 26.10 from conda-forge.
 */
class TimeZone {
  readonly #format: Intl.DateTimeFormat;
  /** Caches the offset from UTC at the start of each UTC day, because a `DateTimeFormat` is slow. */
  readonly #offsets = new Map<number, number>();

  constructor(name: string) {
    this.#format = new Intl.DateTimeFormat("en-US", {
      timeZone: name,
      hourCycle: "h23",
      year: "numeric",
      month: "numeric",
      day: "numeric",
      hour: "numeric",
      minute: "numeric",
    });
  }

  /** Returns the local time at a moment, rounded down to a whole minute. */
  localTime(moment: number): number {
    return wholeMinutes(moment) + this.offset(moment);
  }

  /** Returns the difference from UTC at a moment. */
  offset(moment: number): number {
    const day = moment - (moment % DAY);
    const offset = this.#offsetOfDay(day);
    // Clocks change at most once a day.
    return offset === this.#offsetOfDay(day + DAY) ? offset : this.#offsetAt(moment);
  }

  /** Returns the first moment at which the local time is at least `local`. */
  firstMoment(local: number): number {
    // If clocks change on this day, these are the two moments with this local time, and one or both of them are wrong.
    const moments = [local - DAY, local + DAY].map((near) => local - this.offset(near));
    let low = Math.min(...moments);
    let high = Math.max(...moments);
    if (this.localTime(low) >= local) return low;
    while (high - low > MINUTE) {
      const middle = wholeMinutes((low + high) / 2);
      if (this.localTime(middle) < local) low = middle;
      else high = middle;
    }
    return high;
  }

  #offsetOfDay(day: number): number {
    const known = this.#offsets.get(day);
    if (known !== undefined) return known;
    if (this.#offsets.size >= MAX_OFFSETS) this.#offsets.clear();
    const offset = this.#offsetAt(day);
    this.#offsets.set(day, offset);
    return offset;
  }

  #offsetAt(moment: number): number {
    const [month = 0, day = 0, year = 0, hour = 0, minute = 0] =
      this.#format.format(moment).match(/\d+/g)?.map(Number) ?? [];
    return Date.UTC(year, month - 1, day, hour, minute) - wholeMinutes(moment);
  }
}

/** Cache of time zones, because a `DateTimeFormat` is slow to create. Only a few hundred time zones exist. */
const zones = new Map<string, TimeZone>();

/** Returns the time zone with this name. Throws a `RangeError` if this version of Node does not know the time zone. */
function zoneOf(name: string): TimeZone {
  const key = name.toLowerCase();
  return zones.getOrInsertComputed(key, () => new TimeZone(name));
}

function wholeMinutes(moment: number): number {
  return Math.floor(moment / MINUTE) * MINUTE;
}
