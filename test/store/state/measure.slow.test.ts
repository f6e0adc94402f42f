/** Tests the estimates for tables in LevelDB. */

import { createHash, randomBytes } from "node:crypto";
import { expect, onTestFinished, test, vi } from "vitest";
import { durableTables } from "../../../src/tables/durable.ts";
import { systemClock } from "../../../src/raft/interfaces/clock.ts";
import { LevelTableStore } from "../../../src/tables/leveldb/level.ts";
import { measure } from "../../../src/store/state/measure.ts";
import { bytesCodec } from "../../../src/store/state/record-codecs.ts";
import { temporaryFolder } from "../../tools/cli/support.ts";

const ROWS = 12_000;
const hashOf = (n: number) => createHash("sha512").update(String(n)).digest("hex");
const KEYS = {
  rising: (n: number) => `🙂${100_000 + n}`,
  random: (n: number) => hashOf(n).slice(0, 8),
};

test.for([
  ["rising", "adds"],
  ["random", "adds"],
  ["random", "overwrites"],
  ["rising", "deletes"],
] as const)(
  "the estimate for %s keys is close after %s that are not compacted",
  async ([order, change]) => {
    const store = new LevelTableStore(await temporaryFolder());
    const tables = durableTables(store, systemClock);
    const table = tables.table("rows", bytesCodec);
    await tables.durable?.open("store");
    onTestFinished(() => tables.durable?.close());
    const write = (n: number) =>
      table.set(`b/${KEYS[order](n)}`, Buffer.from(hashOf(n).padEnd(190)));
    for (let n = 0; n < ROWS; n += 1) write(n);
    for (const key of ["a", "c"]) table.set(key, Buffer.alloc(1_000_000));
    await tables.durable?.flush(1, []);
    await store.emptyBuffer();
    for (let n = 0; n < ROWS / 2; n += 1)
      if (change === "deletes") table.delete(`b/${KEYS[order](n)}`);
      else write(change === "adds" ? ROWS + n : n);
    await tables.durable?.flush(2, []);
    if (change === "overwrites") await store.emptyBuffer();
    let read = 0;

    const size = await measure({
      table,
      start: "b/",
      end: "b0",
      sizeOf: ({ length }) => ((read += 1), length),
      pause: () => Promise.resolve(),
    });

    const rows = ROWS * { adds: 1.5, overwrites: 1, deletes: 0.5 }[change];
    expect(Math.abs(size.rows / rows - 1)).toBeLessThan(0.2);
    expect(size.bytes / size.rows).toBeCloseTo(200, 0);
    expect(size.isEstimate).toBe(true);
    expect(read).toBeLessThan(rows / 2);
  },
);

test("a measurement does not read a large write buffer to its end", async () => {
  const store = new LevelTableStore(await temporaryFolder());
  const tables = durableTables(store, systemClock);
  const table = tables.table("rows", bytesCodec);
  await tables.durable?.open("store");
  onTestFinished(() => tables.durable?.close());
  table.set("a", randomBytes(16e6));
  await tables.durable?.flush(1, []);
  await store.emptyBuffer();
  for (let n = 0; n < 5000; n += 1) table.set(`b/${KEYS.rising(n)}`, randomBytes(1000));
  await tables.durable?.flush(2, []);
  const { mock } = vi.spyOn(store, "emptyBuffer");

  const { rows, isEstimate } = await measure({
    table,
    start: "b/",
    end: "b0",
    sizeOf: ({ length }) => length,
    pause: async () => {
      await mock.results[0]?.value;
    },
  });

  expect([Math.round(rows / 1000), isEstimate]).toEqual([5, true]);
});
