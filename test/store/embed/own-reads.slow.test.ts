/** Lease reads of `embed` with real threads and shared memory. */

import { once } from "node:events";
import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, test } from "vitest";
import type { Embedded } from "../../../src/index.ts";
import { temporaryFolder } from "../../tools/cli/support.ts";
import { nextThread, start, threeMembers } from "./members.ts";

/** Reads until an answer comes without a turn of the event loop. */
async function untilFromMemory(db: Embedded, key: string): Promise<void> {
  for (let hasTurned = true; hasTurned;) {
    await nextTurn();
    hasTurned = false;
    process.nextTick(() => (hasTurned = true));
    await db.get(key);
  }
}

test("each service reads from memory, and sees each write of the others", async () => {
  const { optionsOf } = await threeMembers();
  const all = await Promise.all(
    [1, 2, 3].map((n) => start({ ...optionsOf(n), consistency: "lease", thread: n === 1 })),
  );

  for (let count = 1; count <= 30; count += 1) {
    await all[count % 3]?.put("count", count);
    const values = await Promise.all(all.map(async (db) => (await db.get("count")).value));
    expect(values).toEqual([count, count, count]);
    for (const db of all) await untilFromMemory(db, "count");
  }
});

test("a loop of reads from memory lets timers run", async () => {
  const db = await start({ data: await temporaryFolder(), consistency: "lease", thread: true });
  await untilFromMemory(db, "k");
  let turns = 0;
  const count = setInterval(() => (turns += 1), 1);

  // oxlint-disable-next-line no-unmodified-loop-condition -- the timer changes it
  while (turns < 20) await db.get("k");

  clearInterval(count);
  expect(turns).toBeGreaterThanOrEqual(20);
});

test("no value outlives a crash of the member's thread", async () => {
  const [data, starting] = [await temporaryFolder(), nextThread()];
  const db = await start({ data, consistency: "lease", thread: true });
  const thread = await starting;
  await db.put("k", "old");
  await untilFromMemory(db, "k");

  await Promise.all([once(thread, "exit"), thread.terminate()]);
  await db.put("k", "new");

  expect((await db.get("k")).value).toBe("new");
  await untilFromMemory(db, "k");
  expect((await db.get("k")).value).toBe("new");
});
