import { chmod, readdir, readFile, rm, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { Level } from "level";
import { describe, expect, onTestFinished, test } from "vitest";
import { commandsFrom, snapshotAt } from "../../../src/raft/conformance/cases.ts";
import { storageConformance, type StorageFixture } from "../../../src/raft/conformance/storage.ts";
import type { Write } from "../../../src/core/index.ts";
import {
  fileStorage,
  keyValueStorage,
  levelStorage,
  MemoryDisk,
  memoryStorage,
  type KeyValueDatabase,
} from "../../../src/raft/index.ts";
import { temporaryFolder } from "../../tools/cli/support.ts";

const dispose = async () => undefined;
const inFiles = (inlineWrites: boolean) => (folder: string) => ({
  create: () => fileStorage(join(folder, "some", "data"), { inlineWrites, segmentBytes: 65_536 }),
});

describe.each<[string, (folder: string) => Omit<StorageFixture, "dispose">]>([
  [
    "a memory storage",
    (_, disk = new MemoryDisk()) => ({
      create: () => memoryStorage(disk),
      crash: async () => disk.crash(),
    }),
  ],
  ["a file storage with inline writes", inFiles(true)],
  ["a file storage without inline writes", inFiles(false)],
  ["a storage on level", (folder) => ({ create: () => levelStorage(new Level(folder)) })],
])("%s", (_, fixtureIn) => {
  const cases = storageConformance(async () => ({
    ...fixtureIn(await temporaryFolder()),
    dispose,
  }));
  // oxlint-disable-next-line vitest/expect-expect, vitest/valid-title -- The cases have names, and assert by themselves.
  for (const { name, run } of cases) test(name, (context) => run(context));
});

test("the cases that a fixture cannot run are skipped", async () => {
  const reasons: string[] = [];
  const cases = storageConformance(async () => ({ create: memoryStorage, dispose }));

  for (const { name, run } of cases)
    if (/crash|killed/.test(name)) await run({ skip: (reason: string) => reasons.push(reason) });

  expect(reasons).toEqual([
    expect.stringContaining("no module"),
    expect.stringContaining("no crash"),
  ]);
});

// `new Level(folder)` opens its files by itself, and would still do that while the fixture removes the folder.
test("the suite creates no storage that it does not open", async () => {
  const unopened = new Set<object>();
  const cases = storageConformance(async (disk = new MemoryDisk()) => ({
    create() {
      const storage = memoryStorage(disk);
      const start = storage.open.bind(storage);
      storage.open = (identity) => (unopened.delete(storage), start(identity));
      unopened.add(storage);
      return storage;
    },
    dispose,
  }));

  for (const { run } of cases) await run({ skip() {} });

  expect(unopened.size).toBe(0);
});

function kill(kind: string) {
  const module = new URL(`killed.mjs?${kind}`, import.meta.url);
  const cases = storageConformance(async () => ({ create: memoryStorage, module, dispose }));
  return cases.find(({ name }) => name.includes("killed"))?.run();
}

test.each(["file", "level"])("the %s storage survives kills in its writes", async (kind) => {
  await expect(kill(kind)).resolves.toBeUndefined();
});

test.each(["piecemeal", "late"])("the kills find a storage that writes %s", async (kind) => {
  await expect(kill(kind)).rejects.toThrow(/after [1-9]\d* kills.*(?:missing|lost)/);
});

const IDENTITY = { clusterName: "c", name: "a", stateMachine: "s", newStorageId: "1" };

function levelIn(folder: string) {
  const db = new Level(folder);
  onTestFinished(() => db.close());
  return db;
}

function open(db: Parameters<typeof levelStorage>[0]) {
  const storage = levelStorage(db);
  onTestFinished(() => storage.close());
  return storage.open(IDENTITY).then(() => storage);
}

const unknown = async (permanence: boolean) =>
  Object.defineProperties(levelIn(await temporaryFolder()), {
    location: { value: undefined },
    supports: { value: { permanence } },
  });

describe("levelStorage", () => {
  test.each(["new", "public"])("lets only the owner into a %s folder", async (kind) => {
    const parent = await temporaryFolder();
    await chmod(parent, 0o755);
    const folder = kind === "new" ? join(parent, "log") : parent;

    await open(levelIn(folder).sublevel("raft"));

    expect((await stat(folder)).mode & 0o777).toBe(0o700);
  });

  test("refuses a sublevel that is in use through another object", async () => {
    const db = levelIn(await temporaryFolder());
    const first = await open(db.sublevel("a"));
    await open(db.sublevel("b"));

    for (const root of [() => db, () => levelIn(db.location)])
      await expect(open(root().sublevel("a"))).rejects.toMatchObject({ code: "RAFT_DATA_IN_USE" });

    await first.close();
    await open(db.sublevel("a"));
  });

  test.each([0, 0.5, 0.99])("notices that LevelDB has dropped its log from %d on", async (part) => {
    const db = levelIn(await temporaryFolder());
    const storage = await open(db);
    for (const n of [1, 2, 3]) await storage.write({ entries: commandsFrom(n, n, 1) } as Write);
    await storage.close();
    const log = join(
      db.location,
      (await readdir(db.location)).find((name) => name.endsWith(".log")) ?? "",
    );
    const bytes = await readFile(log);
    const at = Math.floor(part * bytes.length);

    await writeFile(log, bytes.fill(~bytes.readUInt8(at), at, at + 1));

    for (const _ of ["start", "restart"])
      await expect(open(db)).rejects.toMatchObject({ code: "RAFT_CORRUPT" });
  });

  test("starts empty after a sublevel was cleared and its guard was deleted", async () => {
    const db = levelIn(await temporaryFolder());
    await (await open(db.sublevel("a/b"))).close();
    await db.sublevel("a/b").clear();

    const advice = await open(db.sublevel("a/b")).then(() => "", String);
    await rm(/delete (.*)$/.exec(advice)?.[1] ?? "");

    await expect(open(db.sublevel("a/b"))).resolves.toBeDefined();
  });

  test("guards a sublevel without a parent, as level 8 has them", async () => {
    const db = levelIn(await temporaryFolder());
    const old = () => Object.defineProperty(db.sublevel("a"), "parent", { value: undefined });
    await (await open(old())).close();

    await db.clear();

    await expect(open(old())).rejects.toMatchObject({ code: "RAFT_CORRUPT" });
  });

  test("refuses an unknown database, unless it keeps nothing", async () => {
    await expect(open(await unknown(true))).rejects.toMatchObject({
      code: "RAFT_INVALID_OPTION",
      message: expect.stringContaining("use keyValueStorage"),
    });
    await expect(open(await unknown(false))).resolves.toBeDefined();
  });

  test("leaves the guard of a file storage in the same folder alone", async () => {
    const folder = await temporaryFolder();
    const files = fileStorage(folder, { segmentBytes: 65_536 });
    await files.open(IDENTITY).then(() => files.close());
    const guard = await readFile(join(folder, "guard"));

    await expect(open(levelIn(folder))).rejects.toThrow("belongs to another storage");

    expect(await readFile(join(folder, "guard"))).toEqual(guard);
  });

  test("refuses a path instead of a database", () => {
    expect(() => levelStorage("data" as never)).toThrow("abstract-level database");
  });
});

function databaseOn(values: Map<string, Uint8Array>): KeyValueDatabase {
  return {
    open() {},
    close() {},
    get: (keys) => keys.map((key) => values.get(key)),
    write: (changes) =>
      changes.forEach((value, key) =>
        value ? values.set(key, Buffer.from(value)) : values.delete(key),
      ),
  };
}

const inMiB = (bytes: number) => `${Math.floor(bytes / 2 ** 20)} MiB`;

test("the suite reaches the sizes that the guide states", async () => {
  const database = databaseOn(new Map());
  const most = { changes: 0, bytes: 0, value: 0, keys: 0 };
  const measuring: KeyValueDatabase = {
    ...database,
    get: (keys) => ((most.keys = Math.max(most.keys, keys.length)), database.get(keys)),
    write(changes) {
      const sizes = Array.from(changes.values(), (value) => value?.length ?? 0);
      most.changes = Math.max(most.changes, changes.size);
      most.bytes = Math.max(
        most.bytes,
        sizes.reduce((sum, size) => sum + size),
      );
      for (const size of sizes) most.value = Math.max(most.value, size);
      return database.write(changes);
    },
  };
  const create = () => keyValueStorage(measuring);

  await storageConformance(async () => ({ create, dispose }))
    .find(({ name }) => name.includes("largest"))
    ?.run();

  const guide = await readFile("docs/guides/storage-and-transport.md", "utf8");
  const changes = (most.changes - 1).toLocaleString("en");
  for (const size of [changes, inMiB(most.bytes), inMiB(most.value), most.keys])
    expect(guide).toContain(`| ${size}`);
});

async function opened(values: Map<string, Uint8Array>) {
  const storage = keyValueStorage(databaseOn(values));
  await storage.open(IDENTITY);
  return {
    storage,
    write: (parts: Partial<Write>) => storage.write({ entries: [], ...parts } as Write),
  };
}

describe("a storage on keys and values", () => {
  test("deletes compacted entries in steps, also after a restart", async () => {
    const values = new Map<string, Uint8Array>();
    const { write } = await opened(values);
    await write({ entries: commandsFrom(1, 1500, 1) });

    await write({ snapshot: snapshotAt(2 ** 40, 2) });
    const { size } = values;
    await opened(values);

    expect([size, [...values.keys()]]).toEqual([501, ["head"]]);
  });

  test("deletes truncated entries in steps, but not those that have replaced them", async () => {
    const values = new Map<string, Uint8Array>();
    const { write } = await opened(values);
    await write({ entries: commandsFrom(1, 1500, 1) });

    await write({ truncateFrom: 1 });
    const { size } = values;
    await write({ entries: commandsFrom(1, 1200, 2) });

    const { storage } = await opened(values);
    const entries = await storage.readEntries({ from: 1, to: 1200, maxBytes: 2 ** 20 });
    expect([size, values.size, entries.length]).toEqual([501, 1201, 1200]);
  });

  test.each(["head", "entry", "chunk"])("notices a damaged %s", async (kind) => {
    const values = new Map<string, Uint8Array>();
    const { storage, write } = await opened(values);
    await storage.stageChunk("s", 0, Buffer.from("state"));
    await write({ snapshot: snapshotAt(1, 1, "s"), entries: commandsFrom(2, 2, 1) });

    for (const [key, value] of values) if (key.startsWith(kind)) value.fill(7, value.length - 1);

    await expect(
      opened(values).then((again) => again.storage.readChunk("s", 0)),
    ).rejects.toMatchObject({ code: "RAFT_CORRUPT" });
  });

  test("gives a failed read a code", async () => {
    const values = new Map<string, Uint8Array>();
    const { storage, write } = await opened(values);
    await write({ entries: commandsFrom(1, 1, 1) });
    values.get = () => JSON.parse("{") as never;

    await expect(storage.readEntries({ from: 1, to: 1, maxBytes: 1 })).rejects.toMatchObject({
      code: "RAFT_STORAGE_FAILED",
    });
  });

  test("writes nothing after a failed write", async () => {
    const values = new Map<string, Uint8Array>();
    const { write } = await opened(values);
    values.set = () => (Reflect.deleteProperty(values, "set"), JSON.parse("{") as never);

    const ends = await Promise.allSettled(
      [1, 2].map((n) => write({ entries: commandsFrom(n, n, 1) })),
    );

    expect(ends).toMatchObject(ends.map(() => ({ reason: { code: "RAFT_STORAGE_FAILED" } })));
    expect(values.size).toBe(1);
  });
});
