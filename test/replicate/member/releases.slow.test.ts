/** Releases of a definition with real folders, sockets and processes: what a start refuses, and the ways out. */

import { spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { readdirSync, readFileSync, rmSync, statSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { MemoryDisk, memoryStorage, replicate } from "../../../src/raft/index.ts";
import { silentLogger } from "../../../src/raft/util/logging.ts";
import { Metrics } from "../../../src/raft/util/metrics.ts";
import { Lines, threeMembers } from "../../store/embed/members.ts";
import { occupy, LONG_TIMEOUT_MS, quorate, temporaryFolder } from "../../tools/cli/support.ts";

type Till = { euros: number };
const sell = (state: Till, euros: number) => (state.euros += euros);
const v1 = { name: "till", initial: { euros: 0 }, commands: { sell, reset: () => undefined } };
const v2 = { ...v1, version: 2, previous: v1 };
const LONG_TIMEOUT = { timeout: LONG_TIMEOUT_MS };

async function start(definition: object, options: object) {
  const all = { logger: silentLogger, timeoutMs: LONG_TIMEOUT_MS, ...definition, ...options };
  const till = await replicate(all as object as typeof v1);
  till.on("error", () => undefined);
  onTestFinished(() => till.close({ timeoutMs: 1 }));
  return till;
}

/** Returns the options of three stopped members, which have the active version 1 and 5 euros. */
async function afterVersion1() {
  const members = await threeMembers();
  const all = await Promise.all([1, 2, 3].map((n) => start(v1, members.optionsOf(n))));
  await all[0]?.propose("sell", 5);
  await Promise.all(all.map(({ close }) => close()));
  return members;
}

/** Resolves with the error that has stopped the member. */
async function failureOf({ node, ready }: Awaited<ReturnType<typeof start>>) {
  await ready().catch(() => undefined);
  return node.failure;
}

function filesIn(folder: string): string[] {
  return readdirSync(folder, { recursive: true, encoding: "utf8" })
    .filter((name) => statSync(join(folder, name)).isFile())
    .map(
      (name) =>
        `${name} ${createHash("md5")
          .update(readFileSync(join(folder, name)))
          .digest("hex")}`,
    )
    .toSorted();
}

/** Runs a program that has `replicate`. Kills it after its first output, and returns this output. */
async function firstOutputOf(data: string, program: string): Promise<string> {
  const code = `import { writeSync } from "node:fs"; import { replicate } from "quorate/raft"; ${program}`;
  const child = spawn(process.execPath, ["--input-type=module", "--eval", code], {
    env: { ...process.env, QUORATE_DATA: data },
    stdio: ["ignore", "pipe", "ignore"],
  });
  const exited = once(child, "close");
  onTestFinished(() => void child.kill("SIGKILL"));
  const [output] = await Promise.race([once(child.stdout, "data"), exited]);
  child.kill("SIGKILL");
  await exited;
  return String(output).trim();
}

describe.each([
  ['adds the field "tips"', { initial: { euros: 0, tips: 0 } }],
  ['adds the command "cancel"', { commands: { ...v1.commands, cancel: () => undefined } }],
  ['removes the command "reset"', { commands: { sell } }],
])("code that %s under the active number", (change, edit) => {
  const edited = { ...v1, ...edit };
  const raised = { ...edited, version: 2, previous: v1 };
  const message = `version 1 of "till" is active, and this code ${change} under the same number. Set version: 2, and pass the old definition as previous. While you develop, you can start with another folder instead, through data or QUORATE_DATA`;
  const REFUSED = { code: "RAFT_FORMAT_VERSION", message };

  async function sellFive(options: object): Promise<void> {
    const till = await start(v1, options);
    await till.propose("sell", 5);
    await till.close();
  }

  test("replicate rejects without a change of a file, and both pieces of advice work", async () => {
    const data = await temporaryFolder();
    await sellFive({ data });
    const before = filesIn(data);

    await expect(start(edited, { data })).rejects.toMatchObject(REFUSED);

    expect(filesIn(data)).toEqual(before);
    expect(await (await start(edited, { data: await temporaryFolder() })).propose("sell", 1)).toBe(
      1,
    );
    const next = await start(raised, { data });
    expect([await next.propose("sell", 1), await next.version()]).toEqual([6, 2]);
  });

  test("a member with a storage of its own stops, and goes on with a raised version", async () => {
    const disk = new MemoryDisk();
    await sellFive({ storage: memoryStorage(disk) });

    const wrong = await start(edited, { storage: memoryStorage(disk) });

    expect(await failureOf(wrong)).toMatchObject(REFUSED);
    await wrong.close();
    expect(await (await start(raised, { storage: memoryStorage(disk) })).propose("sell", 1)).toBe(
      6,
    );
  });

  test("a member that joins stops, and goes on with a raised version", async () => {
    const { optionsOf, addressOf } = await threeMembers();
    const first = await start(v1, { ...optionsOf(1), peers: { n1: addressOf(1) } });
    await first.propose("sell", 5);
    const wrong = await start(edited, optionsOf(2));

    const adding = first.node.changeMembers({
      add: [{ id: "n2", address: addressOf(2), learner: true }],
    });

    expect(await failureOf(wrong)).toMatchObject(REFUSED);
    await wrong.close();
    expect(await (await start(raised, optionsOf(2))).propose("sell", 1)).toBe(6);
    await adding;
  });
});

test("a refused start changes no file after a kill, even if the former port is taken", async () => {
  const data = await temporaryFolder();
  const program = `const till = await replicate({ name: "till", initial: { euros: 0 }, commands: { sell() {} } });
    await till.propose("sell");
    while (!(await import("node:fs")).existsSync(process.env.QUORATE_DATA + "/member")) await till.read();
    console.log(till.node.status().address);`;
  await occupy(Number((await firstOutputOf(data, program)).split(":")[1]));
  const before = filesIn(data);

  await expect(start(v1, { data })).rejects.toThrow('adds the command "reset"');

  expect(filesIn(data)).toEqual(before);
});

test("the log still stops other code if the file with the version is lost", async () => {
  const data = await temporaryFolder();
  const till = await start(v1, { data });
  await till.propose("sell", 5).then(() => till.close());
  rmSync(join(data, "log", "version"));

  const wrong = await start({ ...v1, commands: { sell } }, { data });

  expect(await failureOf(wrong)).toMatchObject({ code: "RAFT_FORMAT_VERSION" });
});

test("a version that is held back may change, and is fixed once it is active", async () => {
  const data = await temporaryFolder();
  const other = { ...v2, initial: { euros: 0, tips: 0 }, commands: { sell } };
  for (const definition of [{ ...other, maxVersion: 1 }, v2]) {
    const till = await start(definition, { data });
    await till.propose("sell", 5).then(() => till.close());
  }
  const before = filesIn(data);

  await expect(start(other, { data })).rejects.toThrow(/version 2 .* active.*Set version: 3/);
  await expect(start(v1, { data })).rejects.toThrow("start code with version 2");

  expect(filesIn(data)).toEqual(before);
  expect(await (await start(v2, { data })).read()).toEqual({ euros: 10 });
});

test("quorate status exits with 1 while a switch waits for a dead member, and with 0 after its removal", async () => {
  const { optionsOf, addressOf } = await afterVersion1();
  const logger = new Lines();
  const all = await Promise.all(
    [v2, v2, v1].map((each, at) => start(each, { ...optionsOf(at + 1), logger })),
  );
  const metrics = new Metrics();
  onTestFinished(() => metrics.stop());
  const endpoints = ["--endpoints", `${addressOf(1)},${addressOf(2)}`];
  const status = () => quorate("status", ...endpoints);
  const shows = (code: number, text: string) =>
    expect
      .poll(status, LONG_TIMEOUT)
      .toMatchObject({ code, stdout: expect.stringContaining(text) });
  await shows(
    0,
    "\nEach of n1, n2, n3 waits: version 1 is active, and version 2 waits for n3 (older code",
  );

  await all[2]?.close();

  await logger.shows(
    /version 2 waits for n3 \(no response: wait if it is restarting, or start it, and remove it only if it is lost\)/,
  );
  await shows(1, "version 2 waits for n3 (no response");
  await expect
    .poll(() => metrics.text(), LONG_TIMEOUT)
    .toMatch(/^quorate_needs_operator\{.*\} 1$/m);
  expect((await quorate("members", "remove", "n3", ...endpoints)).code).toBe(0);
  for (const till of all.slice(0, 2)) await till.waitForVersion(2);
  await shows(0, "reports that version 2 is active.");
});

test("a restart ends an endless loop in a command, which has no effect", async () => {
  const data = await temporaryFolder();
  const definitions = `
    function split(state, size) {
      if (size === 0) writeSync(1, "loops");
      for (let left = 10; left > 0; left -= size) state.parts += 1;
    }
    const v1 = { name: "parts", initial: { parts: 0 }, commands: { split } };`;
  const run = (definition: string, calls = "") =>
    firstOutputOf(
      data,
      `${definitions} const { propose, read } = await replicate(${definition}); ${calls} console.log((await read()).parts);`,
    );
  expect(await run("v1", 'for (const size of [5, 0]) await propose("split", size);')).toBe("loops");

  expect(await run("v1", 'await propose("split", 10);')).toBe("3");
});
