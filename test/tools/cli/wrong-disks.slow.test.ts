/** Mistakes of operators with data folders and old processes, and what the members and `quorate members` say then. */

import { cp, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { freeBasePort } from "../../../bench/ports.ts";
import { Client } from "../../../src/store/client/client.ts";
import {
  endpointsFrom,
  LONG_TIMEOUT_MS,
  QUICK,
  quorate,
  startMember,
  temporaryFolder,
  type Member,
} from "./support.ts";

const NAMES = ["n1", "n2", "n3"];

/** Starts n1, n2 and n3. A fourth port is free. */
async function cluster() {
  const [folder, port] = [await temporaryFolder(), await freeBasePort(4)];
  const endpoints = ["--endpoints", endpointsFrom(port)];
  const at = (place: number): string => `127.0.0.1:${port + place}`;
  const running = new Map<string, Member>();
  /** `moved` has the fourth port in the list of this process. */
  const start = (id: string, data = id, moved = ""): Member => {
    const peers = NAMES.map((name, place) => `${name}=${at(name === moved ? 3 : place)}`).join();
    const member = startMember(
      "node",
      "--id",
      id,
      "--peers",
      peers,
      "--data",
      join(folder, data),
      ...QUICK,
    );
    running.set(data, member);
    return member;
  };
  const ready = async (): Promise<void> =>
    expect(await quorate("status", "--ready", ...endpoints)).toMatchObject({ code: 0 });
  const stop = async (data: string): Promise<unknown> => await running.get(data)?.stop();
  const members = (...args: string[]) => quorate("members", ...args, ...endpoints);
  /** Returns the name of a member that does not lead. */
  const follower = async (): Promise<string> => {
    await using client = Client.connect(endpointsFrom(port));
    return (await client.waitForLeader()).id === "n1" ? "n2" : "n1";
  };
  const write = async (): Promise<void> =>
    expect(await quorate("kv", "put", "a", "b", ...endpoints)).toMatchObject({ code: 0 });
  for (const id of NAMES) start(id);
  await ready();
  const path = (data: string): string => join(folder, data);
  return { at, path, start, stop, ready, members, follower, write };
}

test("a copy of a disk stops if its original runs, which is not disturbed", async () => {
  const { at, path, start, stop, ready, follower, write } = await cluster();
  const id = await follower();
  await stop(id);
  await cp(path(id), path("copy"), { recursive: true });
  start(id);
  await ready();

  const { code, stderr } = await start(id, "copy", id).ended;

  const original = at(NAMES.indexOf(id));
  expect(stderr).toContain(
    `RAFT_COPIED_DATA: ${id} is already running at ${original}, and a second process, with the address ${at(3)}, has a copy`,
  );
  expect(code).toBe(4);
  await write();
  await ready();
});

test("a member that was moved with its data takes part at its new address", async () => {
  const { at, start, stop, follower } = await cluster();
  const id = await follower();
  await stop(id);

  start(id, id, id);

  expect(await quorate("status", "--ready", "--endpoints", at(3))).toMatchObject({ code: 0 });
});

test("quorate members leads the operator through the replacement of a lost disk, twice", async () => {
  const { path, start, stop, ready, members, follower } = await cluster();
  const id = await follower();
  const listed = async (): Promise<string> => (await members()).stdout;
  const refusal = expect.stringMatching(
    /^RAFT_CHANGE_UNSAFE: n\d does not answer .* until it listens/,
  );
  await stop(id);
  await rm(path(id), { recursive: true });

  await start(id).shows(/listens on/);
  await expect
    .poll(listed, { timeout: LONG_TIMEOUT_MS, interval: 500 })
    .toContain("with an empty folder. If its data is lost");
  expect(await members("replace", id)).toMatchObject({ code: 0 });
  await ready();
  await stop(id);
  await rename(path(id), path("lost"));

  // The last change has the same name and address, but the disk that it has added is not the new one.
  expect(await members("replace", id)).toMatchObject({ code: 1, stderr: refusal });
});

test("a member that was added and has stopped cannot be replaced before its new process listens", async () => {
  const { at, path, members } = await cluster();
  const n4 = startMember(
    "node",
    "--id",
    "n4",
    "--join",
    at(0),
    "--address",
    at(3),
    "--data",
    path("n4"),
    ...QUICK,
  );
  await n4.shows(/listens on/);
  expect(await members("add", `n4=${at(3)}`)).toMatchObject({ code: 0 });
  await n4.stop();

  const { stderr } = await members("replace", "n4");

  expect(stderr).toContain(
    `n4 does not answer at ${at(3)}: start it first, and wait until it listens`,
  );
});

test("initial members name the address of a forgotten process once, and go on when it has stopped", async () => {
  const { at, path, start, stop } = await cluster();
  for (const id of ["n1", "n2"]) {
    await stop(id);
    await rm(path(id), { recursive: true });
  }
  const n1 = start("n1", "n1", "n3");
  start("n2", "n2", "n3");
  await n1.shows(
    new RegExp(
      `already a cluster with n3 at ${at(2)}: .* if that is an old cluster .* stop its processes`,
    ),
  );

  await start("n3", "new", "n3").shows(/listens on/);
  // This takes its timeout, in which the two processes of n3 send their states many times. It asks only n1, because the old n3 may still
  // believe that it leads.
  expect(await quorate("members", "--timeout", "1000", "--endpoints", at(0))).toMatchObject({
    code: 1,
    stdout: expect.stringContaining("does not belong to a cluster yet"),
  });
  await stop("n3");

  expect(await quorate("status", "--ready", "--endpoints", at(0))).toMatchObject({ code: 0 });
  const { stderr } = await n1.stop();
  expect(stderr.match(/already a cluster/g)).toHaveLength(1);
});
