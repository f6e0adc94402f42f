/** The command line for a cluster of `replicate`: `state`, `status`, `backup`, `log` and `release check`. */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { text as textOf } from "node:stream/consumers";
import { pathToFileURL } from "node:url";
import { inspect } from "node:util";
import { expect, onTestFinished, test } from "vitest";
import { RaftClient } from "../../../../src/raft/client/index.ts";
import { defineState, jsonState, Metrics, Refusal, replicate } from "../../../../src/raft/index.ts";
import type { ReplicateOptions } from "../../../../src/raft/index.ts";
import { createSecret, createToken } from "../../../../src/raft/transport/tokens.ts";
import { silentLogger } from "../../../../src/raft/util/logging.ts";
import { describeBackup, readBackup, restoreBackup } from "../../../../src/tools/admin/index.ts";
import { archives } from "../../../formats/definitions.ts";
import { ROOT } from "../../../formats/recording.ts";
import { copyOf } from "../../../formats/replicate-recording.ts";
import { Tally } from "../../../sim/user-code/machines.ts";
import { freePorts, LONG_TIMEOUT_MS, Program, quorate, temporaryFolder } from "../support.ts";

const QUIET = { logger: silentLogger, timeoutMs: LONG_TIMEOUT_MS };
const LIBRARY = pathToFileURL("dist/bundles/src/raft/index.js").href;
const OLD_BACKUP = join(ROOT, "0.4.0/replicate/archive.backup");
const SOLD = 2n ** 70n;

const seats = defineState({
  name: "seats",
  initial: { owners: new Map<string, { tags: Set<string> }>(), sold: 0n },
  commands: {
    book(state, seat: string) {
      if (state.owners.has(seat)) throw new Refusal("TAKEN");
      if (seat === "") throw new Error("a secret\nsecond line");
      state.owners.set(seat, { tags: new Set(["new"]) });
      state.sold += SOLD;
    },
  },
});

/** The first version of `seats`, for a file. */
const V1 = `export const v1 = { name: "seats", initial: { owners: new Map(), sold: 0n }, commands: { book() {} } };`;

async function started(options: ReplicateOptions = {}) {
  const [folder, address] = [await temporaryFolder(), `127.0.0.1:${await freePorts()}`];
  const data = join(folder, "data");
  const place = { data, peers: { n1: address }, ...QUIET, ...options };
  const start = async () => {
    const own = await replicate({ ...seats, ...place });
    onTestFinished(() => own.close());
    await own.ready();
    return own;
  };
  const member = await start();
  for (const seat of ["A1", "B.2"]) await member.propose("book", seat);
  const ask = (...args: string[]) =>
    quorate(...args, "--endpoints", address, "--timeout", `${LONG_TIMEOUT_MS}`);
  return { member, start, ask, address, data, file: join(folder, "backup") };
}

async function fileWith(content: string): Promise<string> {
  const path = join(await temporaryFolder(), "file.mjs");
  writeFileSync(path, content);
  return path;
}

const shown = (value: unknown): string => `${inspect(value, { depth: Infinity })}\n`;

test("state prints the state or a part of it, from a cluster and from its backup", async () => {
  const { member, ask, file } = await started();
  const state = await member.read();
  await ask("backup", file);

  for (const run of [ask, (...args: string[]) => quorate(...args, "--backup", file)]) {
    expect(await run("state")).toEqual({ code: 0, stdout: shown(state), stderr: "" });
    for (const path of [["owners", "B.2", "tags"], ["owners.B.2.tags"]])
      expect((await run("state", ...path)).stdout).toBe(shown(state.owners.get("B.2")?.tags));
    expect(JSON.parse((await run("state", "sold", "--json")).stdout)).toEqual({
      $bigint: `${state.sold}`,
    });
    expect((await run("state", "--depth", "0")).stdout).toContain("owners: [Map]");
    expect(await run("state", "owners", "size")).toMatchObject({
      code: 1,
      stdout: "",
      stderr: expect.stringContaining('"A1", "B.2"'),
    });
  }
});

test("state needs the rights of an operator", async () => {
  const secret = createSecret();
  const { ask } = await started({ secret });
  const askAs = async (credential: string) =>
    ask("state", "sold", "--secret-file", await fileWith(credential));

  expect(await askAs(createToken(secret, "shop"))).toMatchObject({
    code: 1,
    stdout: "",
    stderr: expect.stringMatching(/^RAFT_FORBIDDEN/),
  });
  expect((await askAs(secret)).stdout).toBe(shown(2n * SOLD));
});

test("state refuses the store and a full state machine, whose backup records no time", async () => {
  const [folder, address] = [await temporaryFolder(), `127.0.0.1:${await freePorts()}`];
  await using member = await replicate({
    stateMachine: new Tally(),
    data: join(folder, "data"),
    peers: { n1: address },
    ...QUIET,
  });
  await member.ready();
  const { lastIndex } = member.node.status();
  const refused = { code: 1, stderr: expect.stringMatching(/^RAFT_UNSUPPORTED/) };

  expect(await quorate("backup", join(folder, "backup"), "--endpoints", address)).toMatchObject({
    code: 0,
    stderr: "",
  });

  expect(member.node.status().lastIndex).toBe(lastIndex);
  expect(await quorate("state", "--endpoints", address)).toMatchObject(refused);
  expect(await quorate("state", "--backup", join(ROOT, "0.4.0/quorate.backup"))).toMatchObject(
    refused,
  );
});

test("state and restoreBackup apply the log in the backup of a stopped member", async () => {
  const { member, data, file } = await started();
  const state = await member.read();
  // A plain `close` would save a snapshot.
  await member.node.stop({ signal: AbortSignal.abort() });
  await member.close();
  await quorate("backup", file, "--copies", "--data", data);
  expect((await describeBackup(file)).logBytes).toBeGreaterThan(0);
  const machine = jsonState(seats);

  await restoreBackup(machine, await readBackup(file));

  expect(machine.query()).toEqual(state);
  expect((await quorate("state", "--backup", file)).stdout).toBe(shown(state));
});

test("restoreBackup takes jsonState for the backup of replicate, but not for that of another definition", async () => {
  const { member, ask, file } = await started();
  await ask("backup", file);
  const machine = jsonState(seats);

  await restoreBackup(machine, await readBackup(file));

  expect(machine.query()).toEqual(await member.read());
  await expect(
    restoreBackup(jsonState({ ...seats, name: "other" }), await readBackup(file)),
  ).rejects.toMatchObject({ code: "RAFT_WRONG_CLUSTER" });
});

test("state reads a backup of 0.4.0, and asks for the definition if its log has commands", async () => {
  const { second } = archives(Refusal);
  const code = await fileWith(`import { Refusal } from "${LIBRARY}";
    import { archives } from "${pathToFileURL("test/formats/definitions.ts").href}";
    export const { first, second } = archives(Refusal);
    export const third = { ...second, version: 3, previous: second, upgrade: (state) => void (state.fence = 0) };`);
  const file = join(await temporaryFolder(), "backup");
  await quorate("backup", file, "--copies", "--data", await copyOf("0.4.0", "folder-killed"));
  const fenceIn = async (path: string) => {
    const machine = jsonState({ ...second, query: ({ fence }) => fence });
    await restoreBackup(machine, await readBackup(path));
    return shown(machine.query());
  };

  expect((await quorate("state", "fence", "--backup", OLD_BACKUP)).stdout).toBe(
    await fenceIn(OLD_BACKUP),
  );
  expect(await quorate("state", "--backup", file)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining("--definition"),
  });
  expect((await quorate("state", "fence", "--backup", file, "--definition", code)).stdout).toBe(
    await fenceIn(file),
  );
  for (const backup of [OLD_BACKUP, file])
    expect(
      await quorate("release", "check", "--definition", code, "--backup", backup),
    ).toMatchObject({ code: 0, stdout: expect.stringContaining("from version 2 to 3") });
});

test("status names a failed command and exits with 1, and a report lacks its text", async () => {
  const { member, ask, file } = await started();
  await member.propose("book", "A1").catch(() => undefined);
  expect((await ask("status")).code).toBe(0);

  await member.propose("book", "").catch(() => undefined);

  expect(await ask("status")).toMatchObject({
    code: 1,
    stdout: expect.stringMatching(/^book has failed 1 time, .*a secret\\nsecond line/m),
  });
  expect((await ask("status", "--ready")).code).toBe(0);
  await ask("report", file);
  expect(readFileSync(file, "utf8")).toContain('"book"');
  expect(readFileSync(file, "utf8")).not.toContain("a secret");
});

test("the metrics have the duration of commands, and the time of the last backup also after a restart", async () => {
  const { member, start, ask, address, file } = await started();
  const metrics = new Metrics();
  onTestFinished(() => metrics.stop());
  const valueOf = (name: string) =>
    Number(RegExp(`^quorate_${name}{.*} (.*)`, "m").exec(metrics.text())?.[1]);
  await member.propose("book", "C3");
  expect(valueOf("call_seconds_total")).toBeGreaterThan(0);
  await ask("state");
  const client = RaftClient.connect({ endpoints: [address], stateMachine: seats.name });
  await expect(client.propose(Buffer.from("@1\nbook"))).rejects.toMatchObject({
    code: "RAFT_INVALID_COMMAND",
  });
  await client.close();
  expect(valueOf("backup_timestamp_seconds")).toBe(0);

  expect(await ask("backup", file)).toMatchObject({ code: 0, stderr: "" });

  const { createdAt } = await describeBackup(file);
  expect(valueOf("backup_timestamp_seconds")).toBe(createdAt / 1000);
  await member.close();
  await (await start()).propose("book", "D4");
  expect(valueOf("backup_timestamp_seconds")).toBe(createdAt / 1000);
});

test("log counts the commands of an entry by name", async () => {
  const { member, data } = await started();
  await Promise.allSettled(["C3", "A1", "A1", ""].map((seat) => member.propose("book", seat)));
  await member.node.stop({ signal: AbortSignal.abort() });
  await member.close();

  const { stdout } = await quorate("log", data);

  expect(stdout).toContain('calls={"book":4} refused={"book":2} failed={"book":1}');
});

test("release check tries a definition on the state of a backup", async () => {
  const { ask, file } = await started();
  await ask("backup", file);
  const check = async (code: string) => {
    const {
      code: exit,
      stdout,
      stderr,
    } = await quorate("release", "check", "--definition", await fileWith(code), "--backup", file);
    return `${exit} ${stdout}${stderr}`;
  };
  const next = (upgrade: string) =>
    `${V1} export default { ...v1, version: 2, previous: v1, upgrade: ${upgrade} };`;

  expect(await check(V1)).toMatch(/^0 Note: version 1 is already active/);
  expect(await check(next("({ owners }) => owners.get('A1').tags.clear()"))).toMatch(
    /^0 Note: the upgrade from version 1 to 2 .*\nThe code fits/,
  );
  expect(await check(next("({ owners }) => owners.forEach((row) => row.name.trim())"))).toMatch(
    /^1 Problem: upgrade has a bug.*trim.*\n.*file\.mjs/,
  );
  expect(await check(next("(state) => void (state.sold = () => 0)"))).toMatch(/^1 Problem: .*sold/);
  expect(await check(V1.replace("book", "sell"))).toMatch(/^1 Problem: .*adds the command "sell"/);
  expect(await check(V1.replace("name", "version: 2, name"))).toMatch(/^1 Problem: .*previous/);
  expect(await check(V1.replace("seats", "other"))).toMatch(/^1 RAFT_WRONG_CLUSTER/);
  for (const invalid of ["export const a = 1;", "export const", next("5")])
    expect(await check(invalid)).toMatch(/^2 RAFT_INVALID_OPTION/);
  expect((await quorate("release", "check", "--backup", file)).code).toBe(2);
});

test("release check ends although the file of the definition has started a timer", async () => {
  const { ask, file } = await started();
  await ask("backup", file);
  const code = await fileWith(`${V1} setInterval(() => {}, 1000);`);

  const { ended } = new Program("release", "check", "--definition", code, "--backup", file);

  expect(await ended).toMatchObject({ code: 0, stdout: expect.stringContaining("The code fits") });
});

test("a removed member ends with one line and the code 4, also if it has a watch", async () => {
  const [folder, port] = [await temporaryFolder(), await freePorts()];
  const peers = { n1: `127.0.0.1:${port}`, n2: `127.0.0.1:${port + 1}` };
  const program = await fileWith(`import { replicate } from "${LIBRARY}"; ${V1}
    const member = await replicate({ ...v1, ...${JSON.stringify({ id: "n2", peers, data: join(folder, "n2"), timeoutMs: LONG_TIMEOUT_MS })} });
    for await (const _ of member.watch()) console.log("ready");`);
  const child = spawn(process.execPath, [program]);
  onTestFinished(() => void child.kill("SIGKILL"));
  const [ended, output, ready] = [
    once(child, "close"),
    textOf(child.stderr),
    once(child.stdout, "data"),
  ];
  await using member = await replicate({
    ...seats,
    ...QUIET,
    id: "n1",
    peers,
    data: join(folder, "n1"),
  });
  await Promise.all([ready, member.ready()]);

  await quorate("members", "remove", "n2", "--endpoints", peers.n1);

  expect((await ended)[0]).toBe(4);
  expect((await output).trimEnd().split("\n").at(-1)).toContain("RAFT_REMOVED");
  expect((await output).match(/RAFT_REMOVED|^\s+at /gm)).toEqual(["RAFT_REMOVED"]);
});

test("restoreBackup names a definition or a path that stands in the wrong place", async () => {
  const definition = { name: "t", initial: {}, commands: {} };

  await expect(restoreBackup(definition as never, {} as never)).rejects.toThrow("pass jsonState");
  await expect(restoreBackup(jsonState(definition), "a.backup" as never)).rejects.toMatchObject({
    code: "RAFT_INVALID_OPTION",
    message: expect.stringContaining("readBackup"),
  });
});
