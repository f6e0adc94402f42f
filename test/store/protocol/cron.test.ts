/** Tests of cron expressions, also against a model that looks at every minute. */

import { describe, expect, test } from "vitest";
import { RaftError } from "../../../src/raft/errors.ts";
import { Cron } from "../../../src/store/jobs/protocol/cron.ts";

/** Returns the first occurrences after a moment, such as "2026-03-29 01:00" in UTC. */
function occurrences(expression: string, timeZone: string, after: string, count = 2): string[] {
  const cron = new Cron(expression, timeZone);
  const found: string[] = [];
  for (let moment = Date.parse(`${after}Z`); found.length < count;) {
    moment = cron.next(moment);
    found.push(new Date(moment).toISOString().slice(0, 16).replace("T", " "));
  }
  return found;
}

test.each([
  ["BST", ["2026-04-25 06:00", "2026-04-26 06:00"]],
  ["SystemV/EST5EDT", ["2026-04-25 17:00", "2026-04-26 16:00"]],
])(
  "a stored schedule occurs in the zone %s, which Intl knows and Temporal does not",
  (zone, expected) => {
    expect(occurrences("0 12 * * *", zone, "2026-04-25 00:00")).toEqual(expected);
  },
);

describe("a local time that is skipped when clocks change runs right after the gap (kelektiv/node-cron#563)", () => {
  test.each([
    ["30 2 * * *", "Europe/Berlin", "2026-03-28 12:00", ["2026-03-29 01:00", "2026-03-30 00:30"]],
    ["*/15 2 * * *", "Europe/Berlin", "2026-03-28 12:00", ["2026-03-29 01:00", "2026-03-30 00:00"]],
    ["0 2,3 * * *", "Europe/Berlin", "2026-03-28 12:00", ["2026-03-29 01:00", "2026-03-30 00:00"]],
    ["30 1 * * *", "Europe/Dublin", "2026-03-28 12:00", ["2026-03-29 01:00", "2026-03-30 00:30"]],
    ["30 0 * * *", "Asia/Beirut", "2026-03-28 12:00", ["2026-03-28 22:00", "2026-03-29 21:30"]],
    [
      "15 2 * * *",
      "Australia/Lord_Howe",
      "2026-10-03 12:00",
      ["2026-10-03 15:30", "2026-10-04 15:15"],
    ],
    ["0 12 30 12 *", "Pacific/Apia", "2011-12-01 00:00", ["2011-12-30 10:00", "2012-12-29 22:00"]],
  ])("%s in %s", (expression, timeZone, after, expected) => {
    expect(occurrences(expression, timeZone, after)).toEqual(expected);
  });
});

describe("a local time that occurs twice runs the first time", () => {
  test.each([
    ["30 2 * * *", "Europe/Berlin", "2026-10-24 12:00", ["2026-10-25 00:30", "2026-10-26 01:30"]],
    ["*/30 2 * * *", "Europe/Berlin", "2026-10-25 00:00", ["2026-10-25 00:30", "2026-10-26 01:00"]],
    ["30 1 * * *", "Europe/Dublin", "2026-10-24 12:00", ["2026-10-25 00:30", "2026-10-26 01:30"]],
    ["30 23 * * *", "Asia/Beirut", "2026-10-24 12:00", ["2026-10-24 20:30", "2026-10-25 21:30"]],
    [
      "45 1 * * *",
      "Australia/Lord_Howe",
      "2026-04-04 12:00",
      ["2026-04-04 14:45", "2026-04-05 15:15"],
    ],
    [
      "0 2 * * *",
      "Australia/Lord_Howe",
      "2026-04-04 12:00",
      ["2026-04-04 15:30", "2026-04-05 15:30"],
    ],
  ])("%s in %s", (expression, timeZone, after, expected) => {
    expect(occurrences(expression, timeZone, after)).toEqual(expected);
  });
});

describe("a schedule for every hour runs once in each hour that passes", () => {
  test.each([
    ["30 * * * *", "Europe/Berlin", "2026-10-25 00:00", ["00:30", "01:30", "02:30"]],
    ["30 * * * *", "Europe/Berlin", "2026-03-29 00:00", ["00:30", "01:30", "02:30"]],
    ["*/20 * * * *", "Europe/Berlin", "2026-10-25 00:20", ["00:40", "01:00", "01:20"]],
    ["45 * * * *", "Australia/Lord_Howe", "2026-04-04 14:00", ["14:45", "15:15", "16:15"]],
    ["30 * 25 10 *", "Europe/Berlin", "2026-10-25 00:50", ["01:30", "02:30", "03:30"]],
    ["30 * * * SUN", "Asia/Beirut", "2026-03-28 12:00", ["22:30", "23:30", "00:30"]],
  ])("%s in %s after %s", (expression, timeZone, after, expected) => {
    const found = occurrences(expression, timeZone, after, 3);
    expect(found.map((each) => each.slice(11))).toEqual(expected);
  });
});

test.each([
  ["0 12 13 * FRI", ["2026-01-02 12:00", "2026-01-09 12:00", "2026-01-13 12:00"]],
  ["0 12 */2 * fri", ["2026-01-09 12:00", "2026-01-23 12:00", "2026-02-13 12:00"]],
  ["5-59/25,10 0 1 jan-feb *", ["2026-01-01 00:05", "2026-01-01 00:10", "2026-01-01 00:30"]],
  ["0 0 29 2 *", ["2028-02-29 00:00", "2032-02-29 00:00", "2036-02-29 00:00"]],
  ["0 0 * * 7", ["2026-01-04 00:00", "2026-01-11 00:00", "2026-01-18 00:00"]],
  [" 0  0 * * 0 ", ["2026-01-04 00:00", "2026-01-11 00:00", "2026-01-18 00:00"]],
  ["@daily", ["2026-01-01 00:00", "2026-01-02 00:00", "2026-01-03 00:00"]],
  ["@Weekly", ["2026-01-04 00:00", "2026-01-11 00:00", "2026-01-18 00:00"]],
  ["*/60 */24 * * *", ["2026-01-01 00:00", "2026-01-02 00:00", "2026-01-03 00:00"]],
  ["5/25 * * * *", ["2026-01-01 00:05", "2026-01-01 00:30", "2026-01-01 00:55"]],
  ["0 0 L * ?", ["2026-01-31 00:00", "2026-02-28 00:00", "2026-03-31 00:00"]],
  ["0 0 15,L-1 * *", ["2026-01-15 00:00", "2026-01-30 00:00", "2026-02-15 00:00"]],
  ["0 0 L 2 *", ["2026-02-28 00:00", "2027-02-28 00:00", "2028-02-29 00:00"]],
  ["0 0 0 ? * 5L", ["2026-01-30 00:00", "2026-02-27 00:00", "2026-03-27 00:00"]],
  ["0 0 * * sat#L", ["2026-01-31 00:00", "2026-02-28 00:00", "2026-03-28 00:00"]],
  ["0 0 * * WED#1,7#2", ["2026-01-07 00:00", "2026-01-11 00:00", "2026-02-04 00:00"]],
  ["0 0 * 2 MON#5", ["2044-02-29 00:00", "2072-02-29 00:00", "2112-02-29 00:00"]],
  ["0 0 * * SAT-SUN", ["2026-01-03 00:00", "2026-01-04 00:00", "2026-01-10 00:00"]],
  // This includes 7, which is Sunday, as in cron-parser 5.10.7.
  ["0 0 * * 1/2", ["2026-01-02 00:00", "2026-01-04 00:00", "2026-01-05 00:00"]],
  ["0 0 * March,July Sunday", ["2026-03-01 00:00", "2026-03-08 00:00", "2026-03-15 00:00"]],
])("the next occurrences of %j are correct", (expression, expected) => {
  expect(occurrences(expression, "UTC", "2025-12-31 23:59", 3)).toEqual(expected);
});

test.each([
  ["60 * * * *", 'the field "minute" of cron must be "*" or values from 0 to 59'],
  ["0 24 * * *", 'the field "hour" of cron'],
  ["0 0 0 * *", 'the field "day of month" of cron'],
  ["0 0 * 13 *", 'the field "month" of cron must be "*" or values from 1 to 12 or JAN to DEC'],
  ["0 0 * * FRI-MON", 'the field "day of week" of cron'],
  ["*/90 * * * *", 'the field "minute" of cron'],
  ["*/0 * * * *", 'the field "minute" of cron'],
  ["*/90 * * * *", "for another interval, use everyMs"],
  ["0 0 * * 1#6", 'the field "day of week" of cron'],
  ["0 0 * * L", 'the field "day of week" of cron'],
  ["0 0 15W * *", 'the field "day of month" of cron'],
  ["0 0 * MA *", 'the field "month" of cron'],
  ["60 * * * * *", 'the field "second" of cron'],
  ["1e1 * * * *", 'the field "minute" of cron'],
  ["1, * * * *", 'the field "minute" of cron'],
  ["1.5 * * * *", 'the field "minute" of cron'],
  ["0 0 30 2 *", 'cron must name a day that its months have, but "0 0 30 2 *" never occurs'],
  ["0 0 L-30 4,6 *", "never occurs"],
  ["0 0 0 * * * 2030", "cron must have five fields"],
  ["@reboot", "cron must have five fields"],
  ["", "cron must have five fields"],
])("the invalid expression %j is refused, and the error names the field", (expression, message) => {
  expect(() => new Cron(expression, "UTC")).toThrow(message);
  expect(() => new Cron(expression, "UTC")).toThrow(RaftError);
});

const october = (time: string): number => Date.parse(`2026-10-${time}Z`);

test("the first of six fields is the second, also while clocks are set back", () => {
  const cron = new Cron("10,40 30 2 * * *", "Europe/Berlin");
  expect(cron.next(october("25T00:29:50"))).toBe(october("25T00:30:10"));
  expect(cron.next(october("25T00:30:10"))).toBe(october("25T00:30:40"));
  expect(cron.next(october("25T00:30:40"))).toBe(october("26T01:30:10"));
  expect(cron.next(october("25T01:30:20"))).toBe(october("26T01:30:10"));
  expect(cron.latest(october("01T00:00:00"), october("26T01:30:39"))).toBe(october("26T01:30:10"));
});

test.each(["Europe/Atlantis", "", "+02:00", "Europe/Berlin "])(
  "the unknown time zone %j is refused",
  (timeZone) => {
    const message = `timeZone must be a time zone such as "Europe/Berlin", not "${timeZone}"`;
    expect(() => new Cron("0 0 * * *", timeZone)).toThrow(message);
  },
);
