// `node scripts/time-migration.ts [BUILD]`: one member migrates 100 MB of rows, and the program prints the longest command meanwhile.

import { execFileSync } from "node:child_process";
import { randomBytes, randomInt } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";

const ROWS = 50_000;
const build = resolve(process.argv[2] ?? ".");
const builds = new URL("../dist/bench/quorate/build.js", import.meta.url).href;
const { embed } = await (await import(builds)).importFrom(build, "quorate");
const folder = mkdtempSync(join(tmpdir(), "quorate-migration-"));
const keyOf = (number: number) => String(number).padStart(6, "0");

/** Starts the member with a module whose table is `rows`. */
async function start(name: string, rows: string) {
  const modules = pathToFileURL(join(folder, `${name}.mjs`));
  const code = `import { importFrom } from "${builds}";
    const { defineModule, table } = await importFrom(${JSON.stringify(build)}, "quorate");
    const touch = ({ rows }, key) => void rows.set(key, { ...rows.get(key), touched: true });
    export const shop = defineModule("shop", { tables: { rows: ${rows} }, commands: { touch } });`;
  writeFileSync(modules, code);
  const limits = { timeoutMs: 120_000, commandTimeoutMs: 30_000 };
  const db = await embed({ data: join(folder, "data"), modules, ...limits });
  await db.ready();
  return [db, db.use((await import(modules.href)).shop).touch];
}

try {
  const [old] = await start("old", "table()");
  const put = (row: number) =>
    old.put(`shop/rows/${keyOf(row)}`, { text: randomBytes(1000).toString("hex") });
  for (let from = 0; from < ROWS; from += 200)
    await Promise.all(Array.from({ length: 200 }, (_, at) => put(from + at)));
  await old.close();
  execFileSync("sync", ["-f", folder]);

  const [db, touch] = await start("new", 'table().migrate("a", (row) => ({ ...row, a: 1 }))');
  await touch(keyOf(0));
  const [startedAt, release] = [performance.now(), { isDone: false }];
  void db.waitForRelease().then(() => (release.isDone = true));
  let longestMs = 0;
  for (; !release.isDone; await sleep(20)) {
    const sentAt = performance.now();
    await touch(keyOf(randomInt(ROWS)));
    longestMs = Math.max(longestMs, performance.now() - sentAt);
  }
  const seconds = ((performance.now() - startedAt) / 1000).toFixed(1);
  console.log(
    `The migration took ${seconds} s, and the longest command ${Math.round(longestMs)} ms.`,
  );
  await db.close();
} finally {
  rmSync(folder, { recursive: true });
}
