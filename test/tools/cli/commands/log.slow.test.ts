/** Tests of `quorate log` on the data folder of a stopped member. */

import { createHash } from "node:crypto";
import { readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeEach, expect, test } from "vitest";
import { encodeSessionCommand } from "../../../../src/raft/codec/sessions.ts";
import { encodeCommand, type StoreCommand } from "../../../../src/store/protocol/commands.ts";
import { fileStorage } from "../../../../src/raft/storage/file-storage.ts";
import type { Storage } from "../../../../src/raft/interfaces/storage.ts";
import {
  command,
  configuration,
  hard,
  identity,
  snapshotAt,
  write,
} from "../../../raft/storage/support.ts";
import { quorate, temporaryFolder } from "../support.ts";

let folder: string;

function stored(index: number, content: StoreCommand) {
  const payload = encodeSessionCommand({ type: "plain", payload: encodeCommand(content) });
  return { ...command(index, 2), payload };
}

async function openStorage(): Promise<Storage> {
  const storage = fileStorage(folder, { segmentBytes: 65_536 });
  await storage.open(identity);
  return storage;
}

beforeEach(async () => {
  folder = await temporaryFolder();
  const storage = await openStorage();
  const increment = { type: "increment", key: "visits", by: 3 } as const;
  const entries = [
    configuration(1, 1, ["a/1", "b/1"]),
    { ...command(2, 2), kind: "no-op" as const },
    stored(3, { type: "put", key: "greeting", value: "hello" }),
    stored(4, { type: "transaction", when: [], then: [increment], else: [] }),
    stored(5, { type: "put", key: "bytes", value: Buffer.from([0, 255]) }),
    command(6, 2, '{"add":5}'),
  ];
  await storage.write(write(1, { hardState: hard(2, "b/1", 5), entries }));
  await storage.stageChunk("s", 0, Buffer.from("the state"));
  const members = { index: 1, configuration: configuration(1, 1, ["a/1", "b/1"]).configuration };
  await storage.write(write(2, { snapshot: { ...snapshotAt(3, 2, "s"), configuration: members } }));
  await storage.close();
});

/** Returns the content and the time of the last change of each file. */
function filesIn(path: string): readonly string[] {
  return readdirSync(path, { recursive: true, encoding: "utf8" })
    .toSorted()
    .map((name) => join(path, name))
    .map((name) => {
      const { mtimeMs } = statSync(name);
      const isFile = statSync(name).isFile();
      const digest = isFile ? createHash("sha1").update(readFileSync(name)).digest("hex") : "";
      return `${name} ${mtimeMs} ${digest}`;
    });
}

function damage(name: string, text: string): void {
  const path = join(folder, "log", name);
  const bytes = readFileSync(path);
  const at = bytes.indexOf(text);
  bytes[at] = (bytes[at] ?? 0) ^ 1;
  writeFileSync(path, bytes);
}

test("quorate log prints the state and the decoded entries of a stopped member, and changes nothing", async () => {
  const before = filesIn(folder);
  const { code, stdout, stderr } = await quorate("log", folder);
  expect(stdout.split("\n").map((line) => line.trimEnd())).toEqual([
    'member         a of the cluster "cluster"',
    "state machine  quorate/kv",
    "term           2, voted for b",
    "members        a=a/1:1, b=b/1:1",
    "snapshot       up to entry 3",
    "entries        1 to 6, known to be committed up to 5",
    "",
    expect.stringContaining("INDEX  TERM  ENTRY"),
    '1      1     configuration members=["a=a/1:1","b=b/1:1"]',
    "2      2     no-op",
    '3      2     put key="greeting" value="hello"',
    '4      2     transaction when=[] then=[{"type":"increment","key":"visits","by":3}] else=[]',
    '5      2     put key="bytes" value={"hex":"00ff"}',
    '6      2     command bytes="{\\"add\\":5}"',
    "",
  ]);
  expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
  expect(await quorate("log", folder, "--verify")).toEqual({
    code: 0,
    stdout: "All checksums are correct: 3 records, 1 chunk of the snapshot.\n",
    stderr: "",
  });
  expect(filesIn(folder)).toEqual(before);
});

test("quorate log --json prints the chosen entries as plain data", async () => {
  const { stdout } = await quorate("log", folder, "--json", "--from", "3", "--limit", "1");
  expect(JSON.parse(stdout)).toMatchObject({
    id: "a",
    currentTerm: 2,
    votedFor: "b",
    firstIndex: 1,
    lastIndex: 6,
    damage: [],
    entries: [{ index: 3, term: 2, type: "put", content: { key: "greeting", value: "hello" } }],
  });
});

test("quorate log refuses the folder of a running member", async () => {
  const storage = await openStorage();
  const { code, stderr } = await quorate("log", folder);
  await storage.close();
  expect(stderr).toMatch(/^RAFT_DATA_IN_USE: .* is in use: stop the member first\n$/);
  expect(code).toBe(1);
});

test("quorate log --verify says which record is damaged, and what to do", async () => {
  damage("segment-00000000000001", "greeting");
  const { code, stdout } = await quorate("log", folder, "--verify");
  expect(stdout).toMatch(
    /^log\/segment-00000000000001, byte \d+: record 2 .* damaged or missing, .*\n\na cannot start: RAFT_CORRUPT: /,
  );
  expect(stdout).toContain('"quorate members replace a"');
  expect(code).toBe(1);
  const shown = await quorate("log", folder);
  expect(shown).toMatchObject({ code: 1, stderr: expect.stringContaining("--verify") as string });
});

test("quorate log --verify says which part of the snapshot is damaged", async () => {
  damage("snapshot-1", "the state");
  const { code, stdout } = await quorate("log", folder, "--verify");
  expect(stdout).toMatch(
    /^log\/snapshot-1, byte 0: chunk 0 .* is damaged\n\na can start, but stops/,
  );
  expect(code).toBe(1);
});

test.each([
  ["3,000 levels", Buffer.concat([Buffer.alloc(3000, 0x91), Buffer.of(0)])],
  ["a big integer", Buffer.of(0xd4, 0x42, 1)],
])("quorate log prints all entries if a value has a further field with %s", async (_, field) => {
  const put = { type: "put", key: "k", value: { json: "1" }, previous: true } as const;
  // In MessagePack: a map with one field, and the same map with a second field "x".
  const [valid, odd] = ["de0001a46a736f6ea131", `de0002a46a736f6ea131a178${field.toString("hex")}`];
  const entry = stored(7, put);
  const hex = Buffer.from(entry.payload).toString("hex");
  expect(hex).toContain(valid);
  const storage = await openStorage();
  const payload = Buffer.from(hex.replace(valid, odd), "hex");
  await storage.write(write(1, { entries: [{ ...entry, payload }] }));
  await storage.close();

  const [text, json] = [await quorate("log", folder), await quorate("log", folder, "--json")];

  expect(text.stdout).toMatch(/key="greeting"[^]*\n7 /);
  expect(json.stdout).toContain('"index":7');
});
