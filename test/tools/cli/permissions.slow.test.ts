/** Tests that other users of the host cannot read what the library and the command line write. */

import { readdir, stat } from "node:fs/promises";
import { basename, join } from "node:path";
import { expect, test } from "vitest";
import { freePorts, Program, quorate, startMember, temporaryFolder } from "./support.ts";

/** Returns the names of the files and folders in `folder` that grant a right to the group or to others. */
async function sharedIn(folder: string): Promise<readonly string[]> {
  const shared: string[] = [];
  for (const name of await readdir(folder, { recursive: true }))
    if (((await stat(join(folder, name))).mode & 0o077) !== 0) shared.push(name);
  return shared;
}

function isOfLevel(name: string): boolean {
  return /\/state\/./.test(name) && basename(name) !== "flock";
}

test("the data, a backup, a report and restored data are private, except for the files that LevelDB creates in its private folder", async () => {
  const folder = await temporaryFolder();
  const address = `127.0.0.1:${await freePorts()}`;
  const place = (name: string): string[] => ["--id", "n1", "--data", join(folder, name, "n1")];
  const member = startMember("node", ...place("data"), "--peers", `n1=${address}`);
  await member.shows(/ leader in term /);

  const backup = join(folder, "backup");
  const ended = [
    await quorate("backup", backup, "--endpoints", address),
    await quorate("report", join(folder, "report"), "--endpoints", address),
    await member.stop(),
    await quorate("bootstrap", "--backup", backup, ...place("restored"), "--address", address),
  ];

  expect(ended).toMatchObject([{ code: 0 }, { code: 0 }, { code: 0 }, { code: 0 }]);
  expect((await sharedIn(folder)).filter((name) => !isOfLevel(name))).toEqual([]);
});

test("the process of quorate node also makes the files of LevelDB private", async () => {
  const folder = await temporaryFolder();
  const peers = `n1=127.0.0.1:${await freePorts()}`;

  const member = new Program("node", "--id", "n1", "--data", folder, "--peers", peers);
  await member.shows(/ leader in term /);
  member.signal("SIGTERM");
  await member.ended;

  expect(await readdir(join(folder, "state"))).toContain("CURRENT");
  expect(await sharedIn(folder)).toEqual([]);
});
