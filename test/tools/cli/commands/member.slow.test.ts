/** Tests of `quorate node`: its log, members without a cluster, and its exit code after a removal. */

import { fork, spawn } from "node:child_process";
import { once } from "node:events";
import { connect } from "node:net";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { fileStorage } from "../../../../src/raft/storage/file-storage.ts";
import { removeFromLog } from "../../../support/remove-from-log.ts";
import {
  clusterArguments,
  freePorts,
  Program,
  PROGRAM,
  quorate,
  startMember,
  temporaryFolder,
  TIMING,
} from "../support.ts";

test("a member continues after the reader of its log has gone", async () => {
  const port = await freePorts();
  const at = `127.0.0.1:${port}`;
  const data = ["--data", await temporaryFolder()];
  const child = spawn(
    process.execPath,
    [PROGRAM, "node", "--id", "n1", "--peers", `n1=${at}`, ...data, ...TIMING],
    { stdio: ["ignore", "ignore", "pipe"] },
  );
  const ended = once(child, "exit");
  onTestFinished(async () => {
    child.kill("SIGKILL");
    await ended;
  });
  await once(child.stderr, "data");
  child.stderr.destroy();

  // The member logs a warning about this connection.
  const stranger = connect(port, "127.0.0.1");
  stranger.end("is anybody there?");
  await once(stranger, "close");
  expect(await quorate("kv", "put", "k", "v", "--endpoints", at)).toMatchObject({ code: 0 });
  child.kill("SIGTERM");
  expect(await ended).toEqual([0, null]);
});

test("a member stops at the shutdown message of pm2", async () => {
  const [alone = []] = clusterArguments(await temporaryFolder(), await freePorts(), ["n1"]);
  const child = fork(PROGRAM, alone, { execArgv: [], silent: true });
  onTestFinished(() => void child.kill("SIGKILL"));
  await once(child, "message");

  child.send("shutdown");

  expect(await once(child, "exit")).toEqual([0, null]);
});

test.each(["--listen", "--health"])(
  "a member whose host does not have the address in %s yet ends with exit code 1, so that a supervisor restarts it",
  async (option) => {
    const [alone = []] = clusterArguments(await temporaryFolder(), await freePorts(), ["n1"]);
    const member = startMember(...alone, "--insecure", option, "192.0.2.1:7000");
    await member.shows(/cannot listen on 192\.0\.2\.1:7000/);
    expect(await member.ended).toMatchObject({ code: 1 });
  },
);

test("a member with --join does not bootstrap a cluster, and quorate status shows which one must add it", async () => {
  const [port, folder] = [await freePorts(), await temporaryFolder()];
  const [first, second] = [`127.0.0.1:${port}`, `127.0.0.1:${port + 1}`];
  const [alone = []] = clusterArguments(folder, port, ["n1"]);
  const joins = ["node", "--id", "n2", "--join", first, "--address", second];
  const firstMember = startMember(...alone);
  await firstMember.shows(/leader in term/);
  const joining = startMember(...joins, "--data", join(folder, "n2"), ...TIMING);
  const text = `add n2 at ${second} to the cluster of n1`;
  await joining.shows(new RegExp(`waits: ${text}`));

  const status = ["status", "--timeout", "500", "--endpoints", second];
  const asked = await quorate(...status);
  expect(asked.stdout).toContain(`(waits: ${text})`);
  expect(asked.code).toBe(0);
  expect(await quorate(...status, "--ready")).toMatchObject({
    code: 1,
    stdout: asked.stdout,
    stderr: expect.stringMatching(`^the member at ${second} is not ready: RAFT_TIMEOUT: .*${text}`),
  });
  const put = await quorate("kv", "put", "k", "v", "--endpoints", second, "--timeout", "500");
  expect(put).toMatchObject({ code: 1 });
  expect(put.stderr).toContain(text);
});

test("a removed member ends with exit code 4, so that a supervisor does not restart it", async () => {
  const folder = await temporaryFolder();
  const [first = [], second = []] = clusterArguments(folder, await freePorts(), ["n1", "n2"]);
  const members = [startMember(...first), startMember(...second)];
  await Promise.all(members.map((member) => member.shows(/(?:leader in term|follows n)/)));
  await Promise.all(members.map((member) => member.stop()));
  await removeFromLog(fileStorage(join(folder, "n1")), "n1", "n2", "quorate/kv");

  startMember(...first);
  const removed = await new Program(...second).ended;
  expect(removed).toMatchObject({ code: 4 });
  expect(removed.stderr).toContain("RAFT_REMOVED: n2 was removed from the cluster");
});
