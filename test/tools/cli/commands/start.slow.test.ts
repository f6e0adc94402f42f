/** Tests of `quorate start`, which runs three members as child processes. */

import { existsSync } from "node:fs";
import { readdir, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import { lockFolder } from "../../../../src/raft/util/folders.ts";
import {
  clusterArguments,
  endpointsFrom,
  freePorts,
  occupy,
  Program,
  quorate,
  startMember,
  temporaryFolder,
  TIMING,
  untilLed,
  type Ended,
} from "../support.ts";

interface Started {
  readonly program: Program;
  readonly basePort: number;
  readonly pids: readonly number[];
}

/** Runs `quorate start` until a member leads. */
async function start(...args: readonly string[]): Promise<Started> {
  const basePort = await freePorts();
  const program = new Program("start", "--base-port", String(basePort), ...args, ...TIMING);
  const [table] = await program.shows(/(?: {2}n\d .* pid \d+\n)+/);
  await program.shows(/n\d leads \(term \d+\)\./);
  return {
    program,
    basePort,
    pids: [...table.matchAll(/pid (\d+)/g)].map(([, pid]) => Number(pid)),
  };
}

/** Creates the data of a cluster with members in this process. The value of "k" is "v". */
async function bootstrap(folder: string, ids: readonly string[]): Promise<void> {
  const basePort = await freePorts();
  const members = clusterArguments(folder, basePort, ids).map((args) => startMember(...args));
  await untilLed(members);
  const endpoints = ["--endpoints", endpointsFrom(basePort)];
  expect(await quorate("kv", "put", "k", "v", ...endpoints)).toMatchObject({ code: 0 });
  await Promise.all(members.map((member) => member.stop()));
}

function isRunning(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch {
    return false;
  }
}

async function untilEnded(pid: number): Promise<void> {
  while (isRunning(pid)) await delay(5);
}

test("--members adds members to an existing cluster, and Ctrl-C stops all of them and keeps their data", async () => {
  const folder = await temporaryFolder();
  await bootstrap(folder, ["n1"]);
  const { program, basePort, pids } = await start("--data", folder, "--members", "3");
  await program.shows(/Adding n2, n3 to the cluster of n1\.\n/);
  await program.shows(/The cluster has 3 members now\.\n/);
  await expect.poll(() => localValue(basePort + 2)).toBe("v");
  expect(pids.map(isRunning)).toEqual([true, true, true]);

  program.signal("SIGINT");
  const { code, stdout } = await program.ended;
  expect(code).toBe(0);
  expect(stdout).toContain("All members have stopped. The data is kept for the next start.");
  const endpoints = `--endpoints ${endpointsFrom(basePort)}`;
  expect(stdout).toContain(`npx quorate kv put greeting hello ${endpoints}`);
  expect(pids.map(isRunning)).toEqual([false, false, false]);
  expect((await readdir(folder)).toSorted()).toEqual(["n1", "n2", "n3"]);
  expect((await quorate("log", join(folder, "n3"))).stdout).toContain('put key="k" value="v"');
});

test("without --members, a cluster of one stays one", async () => {
  const folder = await temporaryFolder();
  await bootstrap(folder, ["n1"]);

  const { pids } = await start("--data", folder);

  expect([pids.length, await readdir(folder)]).toEqual([1, ["n1"]]);
});

test("--members says how to remove members, and the last one stops if quorate start is killed", async () => {
  const folder = await temporaryFolder();
  await bootstrap(folder, ["n1", "n2", "n3"]);
  const { program, basePort } = await start("--data", folder, "--members", "1");
  const [, command = ""] = await program.shows(/To keep only 1:\n\n {2}npx quorate (.*)\n/);
  expect(command).toMatch(/^members remove n2 n3 --endpoints /);
  expect(await quorate(...command.split(" "))).toMatchObject({ code: 0 });
  await program.shows(
    /n2 was removed from the cluster\. Its data is no longer needed: delete .*n2\n/,
  );
  expect(await localValue(basePort)).toBe("v");

  program.signal("SIGKILL");
  // A removal is no error.
  expect((await program.ended).stderr).not.toMatch(/RAFT_REMOVED|listens on/);
  const status = ["status", "--endpoints", `127.0.0.1:${basePort}`];
  await expect.poll(async () => (await quorate(...status)).code).toBe(1);
  // The member has also unlocked its data.
  await expect.poll(async () => (await quorate("log", join(folder, "n1"))).code).toBe(0);
});

test("quorate start stops all members and fails if another process uses the data or a port of one of them", async () => {
  const folder = await temporaryFolder();
  const startAt = (port: number, members: string): Promise<Ended> => {
    const place = ["--data", folder, "--base-port", String(port)];
    return new Program("start", "--members", members, ...place).ended;
  };
  const basePort = await freePorts();
  const [args = []] = clusterArguments(folder, basePort, ["n1"]);
  const member = startMember(...args);
  await member.shows(/listens on/);
  const locked = await startAt(await freePorts(), "1");
  expect(locked.stderr).toMatch(/^RAFT_DATA_IN_USE: n1: the log in /);
  expect(locked.code).toBe(1);
  await member.stop();

  await occupy(basePort + 1);
  const inUse = await startAt(basePort, "2");
  const reason = `^RAFT_ADDRESS_IN_USE: n2: .*:${basePort + 1}\\b.*\\. Choose other ports with --base-port\n$`;
  expect(inUse.stderr).toMatch(new RegExp(reason));
  expect(inUse.code).toBe(1);
  expect(await quorate("log", join(folder, "n1"))).toMatchObject({ code: 0 });
});

test("quorate start restarts a member after a signal, also while another one is still starting, but not after an error", async ({
  skip,
}) => {
  skip(
    !existsSync("/proc/self/cmdline"),
    "this system has no /proc, which is needed to find the members",
  );
  const basePort = await freePorts();
  const place = ["--data", await temporaryFolder(), "--base-port", String(basePort)];
  const program = new Program("start", "--members", "2", "--verbose", ...place, ...TIMING);
  const [early, slow] = [await program.member("n1"), await program.member("n2")];
  process.kill(slow, "SIGSTOP");
  onTestFinished(() => {
    if (isRunning(slow)) process.kill(slow, "SIGKILL");
  });
  // This line shows that the program knows already that n1 listens.
  await program.shows(/n1 does not belong to a cluster yet: .* no answer yet from n2/);
  process.kill(early, "SIGKILL");
  await untilEnded(early);
  process.kill(slow, "SIGCONT");
  await program.shows(/n1 was killed \(SIGKILL\) and will be restarted\./);
  const [, first] = await program.shows(/n1 was restarted \(pid (\d+)\)\./);

  process.kill(slow, "SIGTERM");
  await program.shows(/n2 was stopped \(SIGTERM\) and will be restarted\./);
  const [, second] = await program.shows(/n2 was restarted \(pid (\d+)\)\./);
  const again = [first, second].map(Number);
  expect(again.map(isRunning)).toEqual([true, true]);

  process.kill(Number(second), "SIGKILL");
  await untilEnded(Number(second));
  await occupy(basePort + 1);
  await program.shows(/n2 has failed and is not restarted: RAFT_ADDRESS_IN_USE/);
  program.signal("SIGINT");
  const { code, stdout } = await program.ended;
  expect(code).toBe(0);
  expect(stdout.match(/is not restarted/g)).toHaveLength(1);
  expect(again.map(isRunning)).toEqual([false, false]);
});

test("without --verbose, quorate start shows the errors that a member logs, and no other lines", async () => {
  const folder = await temporaryFolder();
  const { program } = await start("--data", folder, "--members", "1");

  await rm(join(folder, "n1"), { recursive: true });
  await program.shows(/ n1 error n1 stops: /);

  program.signal("SIGKILL");
  expect((await program.ended).stderr).not.toMatch(/ n1 (info|warn) /);
});

test("Ctrl-C stops a member that does not finish its start", async ({ skip }) => {
  skip(
    !existsSync("/proc/self/cmdline"),
    "this system has no /proc, which is needed to find the members",
  );
  const place = ["--data", await temporaryFolder(), "--base-port", String(await freePorts())];
  const program = new Program("start", "--members", "1", ...place);
  const slow = await program.member("n1");
  process.kill(slow, "SIGSTOP");
  onTestFinished(() => {
    if (isRunning(slow)) process.kill(slow, "SIGKILL");
  });
  program.signal("SIGINT");

  expect(await program.ended).toEqual({ code: 0, stdout: "", stderr: "" });
  expect(isRunning(slow)).toBe(false);
});

test("a member that has lost its data takes part again with its former data, or with a copy from the others", async () => {
  const folder = await temporaryFolder();
  await bootstrap(folder, ["n1", "n2", "n3"]);
  const [data, aside] = [join(folder, "n2"), join(folder, "aside")];
  await rename(data, aside);
  const { program, basePort, pids } = await start("--data", folder);
  const [, command = ""] = await program.shows(
    /n2 has lost its data\. To copy it from the other members:\n\n {2}npx quorate (.*)\n/,
  );

  // The program restarts n2 each time.
  await killWhile(pids[1], async () => {
    await rm(data, { recursive: true });
    await rename(aside, data);
  });
  const [, again] = await program.shows(/n2 was restarted \(pid (\d+)\)/);
  await expect.poll(() => localValue(basePort + 1)).toBe("v");

  await killWhile(Number(again), () => rm(data, { recursive: true }));
  await program.shows(/n2 was restarted[^]*n2 was restarted/);
  expect(await quorate(...command.split(" "))).toMatchObject({
    code: 0,
    stdout: "n2 is a member again, with its new disk.\nThe members are n1, n2, n3.\n",
  });
  await expect.poll(() => localValue(basePort + 1)).toBe("v");
  program.signal("SIGTERM");
  expect(await program.ended).toMatchObject({ code: 0 });
});

/** Stops a process, changes its files and kills it, so that it does not react to the change. */
async function killWhile(pid = 0, change: () => Promise<void>): Promise<void> {
  process.kill(pid, "SIGSTOP");
  await change();
  process.kill(pid, "SIGKILL");
}

/** Returns the value of "k" at the member with this port, read locally. */
async function localValue(port: number): Promise<string> {
  const endpoint = ["--endpoints", `127.0.0.1:${port}`];
  return (await quorate("kv", "get", "k", "--local", ...endpoint)).stdout;
}

test("a member does not take the folder of a service whose thread has unlocked the log", async () => {
  const folder = await temporaryFolder();
  const unlock = lockFolder(folder);
  onTestFinished(() => unlock?.());
  const peers = `n1=127.0.0.1:${await freePorts()}`;

  const member = new Program("node", "--id", "n1", "--data", folder, "--peers", peers);

  expect((await member.ended).stderr).toMatch(/^RAFT_DATA_IN_USE: .* in use by a service/);
});
