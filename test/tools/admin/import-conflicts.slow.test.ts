/** An import into a table with a unique index succeeds, or refuses before its first write. */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { defineModule, table } from "../../../src/index.ts";
import { testCluster } from "../../../src/store/testing/index.ts";
import { importFile } from "../../../src/tools/admin/index.ts";
import { temporaryFolder } from "../cli/support.ts";

const hall = defineModule("hall", {
  tables: { guests: table<{ seat?: number | string }>().unique("bySeat", "seat") },
});

/** The seats of guests, by their keys. */
type Seats = Record<string, number | string | null>;

const seatsOf = (length: number, seatOf = (at: number) => at): Seats =>
  Object.fromEntries(Array.from({ length }, (_, at) => [at, seatOf(at)]));

/** One more guest than a batch has. */
const SAVED = seatsOf(501);

async function hallWith(present: Seats) {
  const db = await testCluster({ modules: [hall] });
  onTestFinished(() => db.close());
  const [guests, path] = [db.table(hall, "guests"), join(await temporaryFolder(), "export")];
  const load = (seats: Seats, overwrite = true, more: Seats = {}) => {
    const rows = [...Object.entries(seats), ...Object.entries(more)].map(([key, seat]) => ({
      type: "key",
      key: `hall/guests/${key}`,
      value: { seat },
    }));
    const lines = [{ type: "header", format: 1 }, ...rows, { type: "end" }];
    writeFileSync(path, lines.map((line) => JSON.stringify(line)).join("\n"));
    return importFile(db, path, { overwrite });
  };
  const read = async () => {
    const all: Seats = {};
    for await (const { key, value } of guests.scan()) all[key] = value.seat ?? null;
    return all;
  };
  await load(present);
  return { guests, load, read };
}

test.each<[string, Seats, Seats]>([
  ["two distant rows have swapped their values", { 0: 500, 500: 0 }, SAVED],
  ["three rows have passed their values on", { 0: 7, 7: 500, 500: 0 }, SAVED],
  ["a row that had no value has taken one", { 500: 0 }, { ...SAVED, 500: null }],
])("an import overwrites all rows after %s", async (_, present, saved) => {
  const { load, read } = await hallWith(present);

  expect(await load(saved)).toMatchObject({ keys: 501 });

  expect(await read()).toEqual(saved);
});

test.each<[string, Seats, Seats, boolean]>([
  ['the same seat as "hall/guests/newer"', { newer: 500 }, SAVED, true],
  ['the same seat as "hall/guests/0"', { 0: 500 }, SAVED, false],
  ['the same seat as "hall/guests/1"', {}, { ...SAVED, 500: 1 }, true],
  ["more than 256 characters in bySeat", {}, { ...SAVED, 500: "x".repeat(257) }, true],
])("an import writes nothing if a late row has %s", async (text, present, saved, overwrite) => {
  const { load, read } = await hallWith(present);

  await expect(load(saved, overwrite)).rejects.toMatchObject({
    outcome: "rejected",
    message: expect.stringContaining(`line 502: "hall/guests/500" has ${text}`),
  });

  expect(await read()).toEqual(present);
});

test("an import writes nothing if the file has a row twice", async () => {
  const { load, read } = await hallWith({});

  await expect(load({ ...SAVED, 500: 0 }, false, { 0: -1 })).rejects.toThrow("also in line 2");

  expect(await read()).toEqual({});
});

test("a repeated import finds no conflict in the lines that it has handled", async () => {
  const { guests, load } = await hallWith({ ann: 1 });
  await guests.delete("ann");
  await guests.put("bob", { seat: 1 });

  expect(await load({ ann: 1 })).toMatchObject({ repeated: 1 });
});

test("an import refuses too many swaps, and its advice works", async () => {
  const present = { ...seatsOf(1100, (at) => 1099 - at), newer: -1 };
  const { guests, load, read } = await hallWith(present);

  await expect(load(seatsOf(1100))).rejects.toThrow("quorate kv delete --prefix");
  expect(await read()).toEqual(present);

  await guests.deletePrefix("");
  await load(seatsOf(1100));
  await load(present, false);
  expect(await read()).toEqual({ ...seatsOf(1100), newer: -1 });
});
