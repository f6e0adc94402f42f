/** Tests a copy of production that was restored as a cluster of one. */

import { existsSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { LONG_TIMEOUT_MS, quorate, temporaryFolder } from "../../tools/cli/support.ts";
import { start } from "./members.ts";

const LONG_TIMEOUT = { timeout: LONG_TIMEOUT_MS };

/** Saves a stopped cluster whose jobs are only in its log. */
async function production() {
  const folder = await temporaryFolder();
  const [old, file, data] = [join(folder, "old"), join(folder, "backup"), join(folder, "copy")];
  const db = await start({ data: old, thread: false });
  for (const name of ["charges", "held"]) await db.queue(name).enqueue(null);
  await db.queue("held").pause();
  await db.schedule("often", { everyMs: 1000, queue: "reports", overlap: "allow" });
  await db.close();
  await quorate("backup", file, "--data", old, "--copies");
  const bootstrap = (...flags: string[]) =>
    quorate("bootstrap", "--data", data, "--backup", file, ...flags);
  return { data, bootstrap };
}

test("a paused copy starts no job and no schedule until one command, which leaves a paused queue paused", async () => {
  const { data, bootstrap } = await production();
  expect((await bootstrap()).stderr).toMatch(/jobs and 1 schedule: add "--jobs run"/);
  expect(existsSync(data)).toBe(false);
  await bootstrap("--jobs", "pause");
  const db = await start({ data, thread: false });
  const at = ["--endpoints", (await db.member.status()).address];
  const schedules = await db.listSchedules();
  const ran = new Set<string>();
  await db.queue("new").enqueue(null);
  for (const name of ["charges", "held", "new"]) void db.queue(name).work(() => void ran.add(name));
  await db.put("period", 1, { ttlMs: 1500 });
  await expect.poll(async () => (await db.get("period")).value, LONG_TIMEOUT).toBeUndefined();
  expect((await quorate("jobs", "resume", "charges", ...at)).stderr).toContain("still waits");
  expect([[...ran], await db.listSchedules()]).toEqual([[], schedules]);

  await quorate("jobs", "resume", "--restored", ...at);

  await expect.poll(() => ran, LONG_TIMEOUT).toEqual(new Set(["charges", "new"]));
  await expect.poll(() => db.listSchedules(), LONG_TIMEOUT).not.toEqual(schedules);
  expect(await db.queue("held").status()).toMatchObject({ isPaused: true, waiting: 1 });
});

test("embed without options refuses a folder that was restored for a fixed member", async () => {
  const { data, bootstrap } = await production();

  await bootstrap("--jobs", "run", "--id", "n1", "--address", "127.0.0.1:7000");

  await expect(start({ data, thread: false })).rejects.toThrow("not belong to a cluster of one");
});

test("a cluster of one with its own id is restored, and a watch from the old cluster reads the state again", async () => {
  const { data, bootstrap } = await production();
  await bootstrap("--jobs", "run", "--id", "shop");
  const db = await start({ data, id: "shop", thread: false });
  await db.put("new", 1);

  const watch = db.watch({ prefix: "", after: 5000 })[Symbol.asyncIterator]();

  expect((await watch.next()).value).toMatchObject({ type: "state" });
});
