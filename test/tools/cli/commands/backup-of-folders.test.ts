/** `quorate backup --data` on the data folders of real storages. */

import { readdirSync, readFileSync, rmSync, statSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { storeIn } from "../../../../src/store/embed/member.ts";
import { encodeSessionCommand } from "../../../../src/raft/codec/sessions.ts";
import { encodeCommand } from "../../../../src/store/protocol/commands.ts";
import { fileStorage } from "../../../../src/raft/storage/file-storage.ts";
import { command, configuration, hard, write } from "../../../raft/storage/support.ts";
import { quorate, temporaryFolder } from "../support.ts";

const LAST = 6;
const SMALL = { segmentBytes: 65_536 };
const STORAGE_ID = "0123456789abcdef0123456789abcdef";

function identityOf(name: string, stateMachine = "quorate/kv") {
  return { clusterName: "quorate", name, stateMachine, newStorageId: STORAGE_ID };
}

function put(index: number) {
  const payload = encodeCommand({ type: "put", key: `key ${index}`, value: index });
  return { ...command(index), payload: encodeSessionCommand({ type: "plain", payload }) };
}

/** Writes the data of a member of n1, n2 and n3. */
async function writeMember(folder: string, stateMachine?: string): Promise<void> {
  const storage = fileStorage(folder, SMALL);
  await storage.open(identityOf("n3", stateMachine));
  const voters = ["n1", "n2", "n3"].map((name) => `${name}/${STORAGE_ID.slice(0, 8)}`);
  const entries = [configuration(1, 1, voters)];
  const commands = Array.from({ length: LAST - 1 }, (_, at) => put(at + 2));
  await storage.write(write(1, { hardState: hard(1), entries: [...entries, ...commands] }));
  await storage.close();
}

/** Moves the commands up to `index` from the log to the state. */
async function flushState(folder: string, index: number): Promise<void> {
  const storage = fileStorage(folder, SMALL);
  const { state, storageId } = await storage.open(identityOf("n3"));
  const { stateMachine } = storeIn(folder);
  await stateMachine.durable?.open(storageId);
  for (let at = 2; at <= index; at += 1) await stateMachine.apply([put(at)]);
  await stateMachine.durable?.flush(index, []);
  await stateMachine.durable?.close();
  const [configured = state.snapshot.configuration] = state.configurations.slice(-1);
  const lastIncluded = { term: 1, index };
  const snapshot = { id: "flushed", lastIncluded, time: 0, configuration: configured };
  await storage.write(
    write(1, { hardState: { ...hard(1), commitIndex: index }, snapshot, compactTo: lastIncluded }),
  );
  await storage.close();
}

function filesIn(folder: string): readonly (readonly string[])[] {
  return readdirSync(folder, { recursive: true, encoding: "utf8" }).map((name) => {
    const path = join(folder, name);
    return [name, statSync(path).isFile() ? readFileSync(path, "base64") : ""];
  });
}

async function survivor(stateMachine?: string) {
  const folder = await temporaryFolder();
  const [path, file] = [join(folder, "data"), join(folder, "backup")];
  await writeMember(path, stateMachine);
  const save = (lost = "n1,n2") => quorate("backup", file, "--data", path, "--lost", lost);
  return { path, file, save };
}

test.each([0, LAST - 2, LAST])(
  "rule 97: a backup of a folder whose state ends at entry %i has all keys, and changes no file",
  async (index) => {
    const { path, file, save } = await survivor();
    if (index > 0) await flushState(path, index);
    const before = filesIn(path);

    expect(await save()).toMatchObject({ code: 0, stderr: "" });

    expect((await quorate("backup", file, "--check")).stdout).toContain(`It has ${LAST - 1} keys`);
    expect(filesIn(path)).toEqual(before);
  },
);

test("a backup is refused if the state is damaged and the log is compacted, and the damaged files stay", async () => {
  const { path, save } = await survivor();
  await flushState(path, LAST - 1);
  for (const name of readdirSync(join(path, "state")))
    if (name.startsWith("MANIFEST")) rmSync(join(path, "state", name));
  const before = filesIn(path);

  expect((await save()).stderr).toMatch(/^RAFT_CHANGE_UNSAFE: .* is damaged/);
  expect(filesIn(path)).toEqual(before);
});

test("a backup is refused while a member uses the folder", async () => {
  const { path, save } = await survivor();
  const member = fileStorage(path, SMALL);
  await member.open(identityOf("n3"));

  expect((await save()).stderr).toMatch(/^RAFT_DATA_IN_USE: .* in use/);
  await member.close();
});

test("a backup is refused if a member is forgotten", async () => {
  const { save } = await survivor();

  expect((await save("n1")).stderr).toContain("n2: neither given nor declared lost");
});

test("a backup is refused if the folder has no data, and creates nothing there", async () => {
  const folder = await temporaryFolder();

  const { stderr } = await quorate("backup", join(folder, "file"), "--data", folder, "--copies");

  expect(stderr).toContain("contains no data");
  expect(readdirSync(folder)).toEqual([]);
});

test("the folder of another state machine is saved without its code", async () => {
  const { file, save } = await survivor("counter");

  await save();

  expect((await quorate("backup", file, "--check")).stdout).toMatch(/index 6 [^]* "counter"/);
});
