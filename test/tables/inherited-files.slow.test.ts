/** Child processes must not inherit the files of a database. */

import { execFileSync } from "node:child_process";
import { closeSync, openSync, readdirSync } from "node:fs";
import { setImmediate } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import { LevelTableStore } from "../../src/tables/leveldb/level.ts";
import { temporaryFolder } from "../tools/cli/support.ts";

test("a child process inherits no file of a database, also after the database has begun a new log (only Linux: needs /proc)", async () => {
  const folder = await temporaryFolder();
  const inherited = (): readonly string[] =>
    execFileSync("ls", ["-l", "/proc/self/fd"], { encoding: "utf8" })
      .split("\n")
      .filter((line) => line.includes(folder));
  const logs = (): string[] => readdirSync(folder).filter((name) => name.endsWith(".log"));
  const store = new LevelTableStore(folder);
  await store.open({ isNew: false });
  onTestFinished(() => store.close());
  const [atFirst, firstLogs] = [inherited(), logs()];

  await store.batch([["b", Uint8Array.of(1)]], { sync: true });
  // This ends with a compaction.
  await store.clear({ start: "a", end: "c" });
  await store.checkFiles();

  expect(logs()).not.toEqual(firstLogs);
  expect([atFirst, inherited()]).toEqual([[], []]);
});

test("the search for the files does not need a turn of the event loop for each open file of the process (only Linux: needs /proc)", async () => {
  const others = Array.from({ length: 500 }, () => openSync("/dev/null", "r"));
  onTestFinished(() => others.forEach((each) => closeSync(each)));
  const store = new LevelTableStore(await temporaryFolder());
  await store.open({ isNew: false });
  onTestFinished(() => store.close());
  await store.batch([["b", Uint8Array.of(1)]], { sync: true });
  await store.clear({ start: "a", end: "c" });

  const checked = store.checkFiles().then(() => true);
  let turns = 0;
  // Each turn takes two milliseconds, as in a busy process.
  for (; !(await Promise.race([checked, setImmediate(false)])); turns += 1)
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2);

  expect(turns).toBeLessThan(others.length / 2);
});
