/** `quorate backup --data` on the data folders of real storages. */

import { chmodSync, chownSync, mkdirSync, readdirSync, readFileSync } from "node:fs";
import { rmSync, statSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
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

test("a folder that has lost its log has no data for a backup", async () => {
  const { path, save } = await survivor();
  rmSync(join(path, "log"), { recursive: true });

  expect((await save()).stderr).toContain("contains no data");
});

test("the folder of another state machine is saved without its code", async () => {
  const { file, save } = await survivor("counter");

  await save();

  expect((await quorate("backup", file, "--check")).stdout).toMatch(/index 6 [^]* "counter"/);
});

test("a damaged log is named by its folder, and the backup succeeds without that folder", async () => {
  const [intact, damaged] = [await survivor(), await survivor()];
  const segment = join(damaged.path, "log", "segment-00000000000001");
  writeFileSync(segment, readFileSync(segment).fill(0, 0, 8));
  const save = (...paths: string[]) =>
    quorate("backup", intact.file, "--copies", "--data", ...paths);

  const { stderr } = await save(intact.path, damaged.path);

  expect(stderr).toContain(`RAFT_CORRUPT: ${damaged.path}: `);
  expect(stderr).toContain("leave out this folder");
  expect(await save(intact.path)).toMatchObject({ code: 0 });
});

/** Runs `work` as the owner of all files in `folder`, but not as root, who can open files of any mode. */
async function asUser<Result>(folder: string, work: () => Promise<Result>): Promise<Result> {
  const names = ["", ...readdirSync(folder, { recursive: true, encoding: "utf8" })];
  const isRoot = process.getuid?.() === 0;
  for (const name of isRoot ? names : []) chownSync(join(folder, name), 65_534, 65_534);
  if (isRoot) process.seteuid?.(65_534);
  try {
    return await work();
  } finally {
    if (isRoot) process.seteuid?.(0);
    for (const name of names) chmodSync(join(folder, name), 0o700);
  }
}

test.for(["", "guard", "log", "log/segment-00000000000001"])(
  'a folder whose part "%s" may not be read is called neither empty nor damaged (not Windows: modes)',
  async (name) => {
    const { path, save } = await survivor();
    // This loads the code, which the other user may be unable to read.
    await quorate("log", path, "--verify").then(() => save("n1"));

    const results = await asUser(dirname(path), async () => {
      chmodSync(join(path, name), 0);
      return [await quorate("log", path, "--verify"), await save()];
    });

    for (const { stdout, stderr } of results) {
      expect(stdout).toBe("");
      expect(stderr).toMatch(/^RAFT_STORAGE_FAILED: .*EACCES/);
    }
  },
);

test("a folder that is write-protected is saved, and leaves no copy (not Windows: modes)", async () => {
  const { path, file, save } = await survivor();
  await flushState(path, LAST - 2);
  await save().then(() => rmSync(file));
  const temporary = join(dirname(path), "temporary");
  mkdirSync(temporary);
  vi.stubEnv("TMPDIR", temporary);
  onTestFinished(() => void vi.unstubAllEnvs());

  const result = await asUser(dirname(path), () => {
    for (const name of readdirSync(path, { recursive: true, encoding: "utf8" }))
      chmodSync(join(path, name), 0o500);
    return save();
  });

  expect(result).toMatchObject({ code: 0, stderr: "" });
  expect(readdirSync(temporary)).toEqual([]);
});
