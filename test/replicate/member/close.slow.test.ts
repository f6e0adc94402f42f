/** The snapshot that `close` of `replicate` saves, with real folders and sockets. */

import { execFile } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { expect, onTestFinished, test } from "vitest";
import { MemoryDisk, memoryStorage, replicate } from "../../../src/raft/index.ts";
import type { ReplicateOptions } from "../../../src/raft/index.ts";
import { silentLogger } from "../../../src/raft/util/logging.ts";
import { Lines, threeMembers } from "../../store/embed/members.ts";
import { LONG_TIMEOUT_MS, PROGRAM } from "../../tools/cli/support.ts";

async function start(options: ReplicateOptions, round = Math.floor) {
  const member = await replicate({
    logger: silentLogger,
    timeoutMs: LONG_TIMEOUT_MS,
    ...options,
    name: "savings",
    initial: { total: 0 },
    commands: { save: (state, years: number) => (state.total += round(1000 * 1.05 ** years)) },
  });
  onTestFinished(() => member.close({ timeoutMs: 1 }));
  return member;
}

test.each([1, 3])(
  "another rounding does not change the past after %i members have closed",
  async (size) => {
    const { optionsOf } = await threeMembers();
    const all =
      size === 1 ? [{ data: optionsOf(1).data }] : [optionsOf(1), optionsOf(2), optionsOf(3)];
    const before = await Promise.all(all.map((options) => start(options)));
    await Promise.all(before.map((member) => member.ready()));
    await (before.find(({ node }) => !node.isLeader) ?? before[0])?.propose("save", 3);

    await Promise.all(before.map((member) => member.close()));
    const after = await Promise.all(all.map((options) => start(options, Math.ceil)));

    for (const member of after) expect(await member.read()).toEqual({ total: 1157 });
  },
);

test("a cluster of one without commands is still unused after close", async () => {
  const { optionsOf } = await threeMembers();
  const alone = await start({ data: optionsOf(1).data });
  await alone.ready();
  await alone.close();

  const [first] = await Promise.all([
    start(optionsOf(1)),
    start(optionsOf(2)),
    start(optionsOf(3)),
  ]);

  expect(await first.propose("save", 0)).toBe(1000);
});

test("close gives up a slow snapshot after timeoutMs, and loses nothing", async () => {
  const [disk, logger] = [new MemoryDisk(), new Lines()];
  const texts = {
    name: "texts",
    initial: [] as string[],
    commands: { add: (all: string[], length: number) => all.push("a".repeat(length)) },
  };
  const storage = memoryStorage(disk);
  const member = await replicate({ ...texts, storage, logger });
  await member.propose("add", 30_000_000);
  let staged = 0;
  // This disk needs 100 ms for a chunk.
  storage.stageChunk = (_, __, { length }) => ((staged += length), sleep(100));

  await member.close({ timeoutMs: 300 });

  expect(staged).toBeLessThan(10_000_000);
  expect(logger.text).toContain("its time is up");
  const again = await replicate({ ...texts, storage: memoryStorage(disk), logger });
  onTestFinished(() => again.close({ timeoutMs: 1 }));
  expect(await again.read((all) => all.length)).toBe(1);
});

test("quorate log shows the results of commands that share an entry as text", async () => {
  const { data } = (await threeMembers()).optionsOf(1);
  const member = await start({ data });
  await Promise.all([member.propose("save", 11), member.propose("save", 12)]);
  await member.close();

  const { stdout } = await promisify(execFile)(process.execPath, [PROGRAM, "log", data]);

  expect(stdout).toMatch(/calls={"save":2} .*\\nsave\\t1710\\n.*save\\t3505/);
});
