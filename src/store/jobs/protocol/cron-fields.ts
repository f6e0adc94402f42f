/** The syntax of cron expressions: that of Linux, with the additions that are common in schedulers for Node. */

import { format } from "../../../raft/util/format.ts";

/** The values that a cron expression allows. Each list is sorted in ascending order and has no duplicates. */
export interface CronFields {
  readonly seconds: readonly number[];
  readonly minutes: readonly number[];
  readonly hours: readonly number[];
  /** Returns whether the expression occurs on this date in UTC. */
  readonly hasDay: (date: Date) => boolean;
}

interface Field {
  readonly name: string;
  readonly min: number;
  readonly max: number;
  /** Names for the values from `min` on. Their first three letters are enough. */
  readonly names?: readonly string[];
  /** Parses an item that depends on the length of the month. */
  readonly special?: (item: string) => DayTest | undefined;
  readonly examples?: string;
}

type DayTest = (date: Date) => boolean;

/** A value of a field, or a test for days such as the last Friday. */
type Item = number | DayTest;

const MONTHS =
  "JANUARY FEBRUARY MARCH APRIL MAY JUNE JULY AUGUST SEPTEMBER OCTOBER NOVEMBER DECEMBER";

const WEEKDAY: Field = {
  name: "day of week",
  min: 0,
  max: 7,
  names: "SUNDAY MONDAY TUESDAY WEDNESDAY THURSDAY FRIDAY SATURDAY".split(" "),
  special: weekdayOfMonth,
  examples: ', "FRI#2", "5L"',
};

const FIELDS: readonly Field[] = [
  { name: "second", min: 0, max: 59 },
  { name: "minute", min: 0, max: 59 },
  { name: "hour", min: 0, max: 23 },
  { name: "day of month", min: 1, max: 31, special: dayFromEnd, examples: ', "L", "L-1"' },
  { name: "month", min: 1, max: 12, names: MONTHS.split(" ") },
  WEEKDAY,
];

const MACROS: ReadonlyMap<string, string> = new Map([
  ["@yearly", "0 0 1 1 *"],
  ["@annually", "0 0 1 1 *"],
  ["@monthly", "0 0 1 * *"],
  ["@weekly", "0 0 * * 0"],
  ["@weekdays", "0 0 * * 1-5"],
  ["@weekends", "0 0 * * 0,6"],
  ["@daily", "0 0 * * *"],
  ["@midnight", "0 0 * * *"],
  ["@hourly", "0 * * * *"],
  ["@minutely", "* * * * *"],
  ["@secondly", "* * * * * *"],
]);

/** A value, a range, "*" or "?", with an optional step. */
const RANGE = /^(?:[*?]|(\d+|[A-Z]+)(?:-(\d+|[A-Z]+))?)(?:\/(\d+))?$/;

/** Parses a cron expression. If it is invalid, returns the problems, which refer to the expression as `name`. */
export function fieldsOf(
  name: string,
  expression: unknown,
): CronFields | { readonly problems: readonly string[] } {
  const text = typeof expression === "string" ? expression.trim() : "";
  const texts = (MACROS.get(text.toLowerCase()) ?? text).split(/\s+/);
  if (texts.length === 5) texts.unshift("0");
  if (texts.length !== FIELDS.length) {
    const names = FIELDS.slice(1).map((field) => field.name);
    const forms = `five fields (${names.join(", ")}), or six with the second first, or be a name such as "@daily"`;
    return { problems: [`${name} must have ${forms}, not ${format(expression)}`] };
  }
  const items = FIELDS.map((field, at) => itemsIn(texts[at], field));
  const problems = FIELDS.flatMap((field, at) =>
    items[at] === undefined ? [problemWith(name, field, texts[at])] : [],
  );
  if (problems.length > 0) return { problems };
  const [seconds, minutes, hours, days = [], months = [], weekdays = []] = items;
  // As in Linux, both fields for days must match if one of them begins with "*".
  const isEitherDay = !/^[*?]/.test(texts[3] ?? "") && !/^[*?]/.test(texts[5] ?? "");
  const hasDay = (date: Date): boolean => {
    if (!months.includes(date.getUTCMonth() + 1)) return false;
    const [day, weekday] = [date.getUTCDate(), date.getUTCDay()];
    const isDay = days.some((item) => (typeof item === "number" ? item === day : item(date)));
    // The leader asks this for each day of decades if an expression never occurs.
    if (isDay === isEitherDay) return isDay;
    return weekdays.some((item) => (typeof item === "number" ? item % 7 === weekday : item(date)));
  };
  return { seconds: sorted(seconds), minutes: sorted(minutes), hours: sorted(hours), hasDay };
}

function problemWith(name: string, field: Field, text: string = ""): string {
  const { min, max, names, examples = "" } = field;
  const short = names?.map((each) => each.slice(0, 3));
  const range = `${min} to ${max}${short === undefined ? "" : ` or ${short[0]} to ${short.at(-1)}`}`;
  const expected = `"*" or values from ${range}, such as "${min},${max}", "${min}-${max}"${examples} or "*/2"`;
  // Other schedulers accept "*/90" for minutes, and run it every 60 minutes.
  const isLongStep = Number(text.split("/")[1]) > max;
  const advice = isLongStep ? "; for another interval, use everyMs" : "";
  return `the field "${field.name}" of ${name} must be ${expected}, not ${format(text)}${advice}`;
}

/** Returns the items of a field, or `undefined` if it is invalid. */
function itemsIn(text: string = "", field: Field): readonly Item[] | undefined {
  const items = new Set<Item>();
  for (const item of new Set(text.toUpperCase().split(","))) {
    const test = field.special?.(item);
    const found = test === undefined ? valuesIn(item, field) : [test];
    if (found === undefined) return undefined;
    for (const each of found) items.add(each);
  }
  return [...items];
}

function valuesIn(item: string, field: Field): readonly number[] | undefined {
  const match = RANGE.exec(item);
  if (match === null) return undefined;
  const { min, max } = field;
  const [, first, last, step] = match;
  const from = first === undefined ? min : numberFrom(first, field);
  const isSingle = first !== undefined && step === undefined;
  let to = isSingle ? from : max;
  if (last !== undefined) to = numberFrom(last, field);
  if (field === WEEKDAY && to === 0 && from > 0) to = 7;
  const by = Number(step ?? 1);
  if (!(from >= min && from <= to && to <= max && by >= 1 && by <= max - min + 1)) return undefined;
  return Array.from({ length: Math.floor((to - from) / by) + 1 }, (_, at) => from + at * by);
}

/** Parses "L" (the last day of the month) or "L-1" (the day before the last), and so on. */
function dayFromEnd(item: string): DayTest | undefined {
  const match = /^L(?:-([12]?\d|30))?$/.exec(item);
  return match === null ? undefined : (date) => daysLeft(date) === Number(match[1] ?? 0);
}

/** Parses an item such as "5#2" (the second Friday of the month), or "5L" or "5#L" (the last Friday). */
function weekdayOfMonth(item: string): DayTest | undefined {
  const [, name = "?", position] = /^([0-7]|[A-Z]+)(?:#([1-5])|#?L)$/.exec(item) ?? [];
  const weekday = numberFrom(name, WEEKDAY) % 7;
  if (Number.isNaN(weekday)) return undefined;
  return (date) =>
    date.getUTCDay() === weekday &&
    (position === undefined
      ? daysLeft(date) < 7
      : Math.ceil(date.getUTCDate() / 7) === Number(position));
}

/** Returns the number of days that follow a date in its month. */
function daysLeft(date: Date): number {
  const last = new Date(Date.UTC(date.getUTCFullYear(), date.getUTCMonth() + 1, 0));
  return last.getUTCDate() - date.getUTCDate();
}

/** Converts digits, or the name of a month or weekday, to a number. Returns `NaN` for any other text. */
function numberFrom(text: string, { min, names = [] }: Field): number {
  const at = text.length < 3 ? -1 : names.findIndex((name) => name.startsWith(text));
  return at === -1 ? Number(text) : min + at;
}

function sorted(items: readonly Item[] = []): readonly number[] {
  return items.filter((item) => typeof item === "number").toSorted((a, b) => a - b);
}
