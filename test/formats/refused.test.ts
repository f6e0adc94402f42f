/**
 * Tests that the data and the connections of the unpublished version 0.3.0 are refused. That version has written the files in `refused`.
 * Its member was killed, and the zeros at the end of its segments were cut off. `export.slow.test.ts` imports its export.
 */

import { cpSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, expect, test } from "vitest";
import { verifyFormat } from "../../src/replicate/member/data-folder.ts";
import { embed } from "../../src/index.ts";
import { fileStorage, MemoryNetwork, RaftNode } from "../../src/raft/index.ts";
import { storeIn } from "../../src/store/embed/member.ts";
import { describeFailure } from "../../src/tools/cli/failures.ts";
import { closeAll } from "../raft/transport/fixtures.ts";
import { freePorts, quorate, startMember, temporaryFolder } from "../tools/cli/support.ts";
import { answerTo, fieldsIn } from "./handshakes.ts";
import { BACKUP, bytesOf, MEMBER, ROOT } from "./recording.ts";

afterEach(closeAll);

const REFUSAL =
  /RAFT_FORMAT_VERSION: .*has format version \d+, .*use the version that has written it/;
const OLD_BACKUP = join(ROOT, "refused", BACKUP);

/** Returns a copy of the old folder with the name `n1`, and with the files that a start would remove or replace. */
async function oldFolder(): Promise<string> {
  const folder = join(await temporaryFolder(), "n1");
  cpSync(join(ROOT, "refused/member"), folder, { recursive: true });
  for (const name of ["guard.new", "member.new", "log/ballast", "log/segment-00000000000003.new"])
    writeFileSync(join(folder, name), "unfinished");
  return folder;
}

/** Returns the names of all files and folders in the parent of `folder`, with the content of each file. */
function contentAround(folder: string): readonly (readonly string[])[] {
  const names = readdirSync(join(folder, ".."), { recursive: true, encoding: "utf8" });
  return names.toSorted().map((name) => {
    const path = join(folder, "..", name);
    return [name, statSync(path).isFile() ? readFileSync(path, "base64") : ""];
  });
}

const errorOf = async (...args: readonly string[]) => (await quorate(...args)).stderr;

/** Each way to open a folder returns its error message. */
const OPENERS: Readonly<Record<string, (data: string) => Promise<unknown>>> = {
  embed: (data) => embed({ data }).catch(describeFailure),
  "RaftNode.start": (data) =>
    RaftNode.start({
      id: MEMBER.id,
      members: [{ id: MEMBER.id, address: MEMBER.address }],
      storage: fileStorage(data),
      transport: new MemoryNetwork().transport(MEMBER.address),
      ...storeIn(data),
    }).catch(describeFailure),
  async "quorate node"(data) {
    const peers = `n1=127.0.0.1:${await freePorts()}`;
    return (await startMember("node", "--id", "n1", "--peers", peers, "--data", data).ended).stderr;
  },
  "quorate start": (data) => errorOf("start", "--data", join(data, "..")),
  "quorate backup": (data) => errorOf("backup", `${data}.backup`, "--data", data, "--copies"),
  "quorate log": (data) => errorOf("log", data),
  "quorate log --verify": (data) => errorOf("log", data, "--verify"),
};

test.each(Object.entries(OPENERS))(
  "%s refuses a folder of 0.3.0, says what to do, and changes no file",
  async (_, open) => {
    const folder = await oldFolder();
    const before = contentAround(folder);

    expect(await open(folder)).toMatch(REFUSAL);

    expect(contentAround(folder)).toEqual(before);
  },
);

test("a log that cannot be read gets a code, not an error of the system", async () => {
  const folder = await temporaryFolder();
  writeFileSync(join(folder, "log"), "");

  await expect(verifyFormat(folder)).rejects.toMatchObject({ code: "RAFT_STORAGE_FAILED" });
});

test("quorate bootstrap refuses a backup of 0.3.0, says what to do, and writes nothing", async () => {
  const folder = join(await temporaryFolder(), "n1");
  const place = ["--id", "n1", "--address", "127.0.0.1:1", "--data", folder];

  expect(await errorOf("bootstrap", "--backup", OLD_BACKUP, ...place)).toMatch(REFUSAL);

  expect(contentAround(folder)).toEqual([]);
});

test.each(["export --backup", "backup --check"])(
  "quorate %s refuses a backup of 0.3.0, and says what to do",
  async (command) => {
    const ended = await quorate(...command.split(" "), OLD_BACKUP);

    expect(ended).toMatchObject({ stdout: "", stderr: expect.stringMatching(REFUSAL) });
  },
);

const handshakes = readFileSync(join(ROOT, "refused/handshakes.json"), "utf8");

test.each(Object.entries(JSON.parse(handshakes) as Record<string, string>))(
  "a member refuses the handshake %s of 0.3.0",
  async (_, bytes) => {
    const answer = fieldsIn(await answerTo(bytesOf(bytes)));

    expect(answer).toEqual([
      "refused",
      "RAFT_HANDSHAKE_REFUSED",
      expect.stringContaining("use the same version of quorate on both sides"),
    ]);
  },
);
