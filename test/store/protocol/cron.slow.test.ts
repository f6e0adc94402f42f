/** Compares the occurrences of cron expressions with a model. */

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { Cron } from "../../../src/store/jobs/protocol/cron.ts";

const MINUTE = 60_000;
const DAY = 24 * 60 * MINUTE;

/** Two days around changes of clocks, and one period without a change. */
const periods = [
  ["Europe/Berlin", "2026-03-28"],
  ["Europe/Berlin", "2026-10-24"],
  ["Europe/Dublin", "2026-10-24"],
  ["Asia/Beirut", "2026-03-28"],
  ["Asia/Beirut", "2026-10-24"],
  ["Australia/Lord_Howe", "2026-04-04"],
  ["Australia/Lord_Howe", "2026-10-03"],
  ["America/St_Johns", "2026-11-01"],
  ["America/Havana", "2026-03-08"],
  ["Antarctica/Troll", "2026-03-29"],
  ["Antarctica/Troll", "2026-10-25"],
  ["Asia/Kolkata", "2026-12-31"],
].map(([timeZone = "", day = ""]) => {
  const begin = Date.parse(`${day}T00:00Z`);
  const zone = new Intl.DateTimeFormat("sv-SE", {
    timeZone,
    dateStyle: "short",
    timeStyle: "short",
  });
  const minutes = Array.from({ length: (2 * DAY) / MINUTE }, (_, minute) => {
    const moment = begin + minute * MINUTE;
    return { moment, local: Date.parse(`${zone.format(moment).replace(" ", "T")}Z`) };
  });
  return { timeZone, begin, minutes };
});

type Values = readonly number[] | undefined;

const valuesFrom = (values: readonly number[]): fc.Arbitrary<Values> =>
  fc.option(fc.subarray([...values], { minLength: 1, maxLength: 4 }), { nil: undefined });
/** Clocks change at these hours. */
const hours = valuesFrom([0, 1, 2, 3, 22, 23]);

test("the next and the latest occurrence agree with a model around changes of clocks", async () => {
  const moments = fc.array(fc.double({ min: 0.5, max: 1.99, noNaN: true }), {
    minLength: 1,
    maxLength: 5,
  });
  const property = fc.property(
    fc.nat(periods.length - 1),
    valuesFrom([0, 10, 29, 30, 31, 45, 59]),
    hours,
    valuesFrom([0, 1, 2, 3, 4, 5, 6]),
    moments,
    (period, minute, hour, weekday, days) => {
      const { timeZone = "", begin = 0, minutes = [] } = periods[period] ?? {};
      const fields = [minute, hour, undefined, undefined, weekday];
      const cron = new Cron(fields.map((values) => values?.join(",") ?? "*").join(" "), timeZone);
      const matches = (local: number): boolean => {
        const date = new Date(local);
        const values = [date.getUTCMinutes(), date.getUTCHours(), 0, 0, date.getUTCDay()];
        return fields.every((field, at) => field?.includes(values[at] ?? 0) !== false);
      };

      // The local times up to `latest` have occurred.
      let latest = minutes[0]?.local ?? 0;
      const expected = minutes.filter(({ local }) => {
        const times = [];
        for (; latest < local; latest += MINUTE) times.push(latest + MINUTE);
        return hour === undefined ? matches(local) : times.some(matches);
      });

      for (const day of days) {
        const moment = Math.floor(begin + day * DAY);
        const next = expected.find((each) => each.moment > moment)?.moment;
        const found = cron.next(moment);
        expect(found < begin + 2 * DAY ? found : undefined).toBe(next);
        const last = expected.findLast((each) => each.moment <= moment && each.moment > begin);
        expect(cron.latest(begin, moment)).toBe(last?.moment);
      }
    },
  );
  await fc.assert(property, { numRuns: 200 });
});
