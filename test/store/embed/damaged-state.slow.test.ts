/** `embed` and `quorate node` survive a damaged state, and give advice for all that they cannot heal. */

import { once } from "node:events";
import { cpSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { crc32 } from "node:zlib";
import { assert, expect, onTestFinished, test, vi } from "vitest";
import {
  connect,
  defineModule,
  table,
  type Embedded,
  type EmbedOptions,
  type RaftError,
} from "../../../src/index.ts";
import { fileStorage, MemoryNetwork, RaftNode } from "../../../src/raft/index.ts";
import { LevelTableStore, levelTables } from "../../../src/tables/leveldb/level.ts";
import type { TableChange } from "../../../src/tables/records.ts";
import { numberCodec } from "../../tables/support.ts";
import { LONG_TIMEOUT_MS, Program, quorate, temporaryFolder } from "../../tools/cli/support.ts";
import { ask, Lines, nextThread, start, threeMembers } from "./members.ts";
import type { ExtendedMachine } from "../../../src/raft/interfaces/hooks/hooks.ts";

/** The log soon loses its beginning. */
const SHORT_LOG = { snapshot: { everyEntries: 10, keepEntries: 1 } };

/** Flips a bit of the records whose keys match, in the folder of a stopped member. With `ending`, changes the end of their keys instead. */
async function damage(data: string, pattern: RegExp, ending?: string): Promise<void> {
  const store = new LevelTableStore(join(data, "state"));
  await store.open({ isNew: false });
  const found: (readonly [string, Uint8Array])[] = [];
  for await (const page of store.pages({ start: "data/", end: "data0", reverse: false }))
    found.push(...page.filter(([key]) => pattern.test(key)));
  expect(found).not.toEqual([]);
  const changes = found.flatMap(([key, value]): TableChange[] =>
    ending === undefined
      ? [[key, value.with(0, (value[0] ?? 0) ^ 1)]]
      : [
          [key, undefined],
          [key.slice(0, -ending.length) + ending, value],
        ],
  );
  await store.batch(changes, { sync: true });
  await store.close();
}

/** Leaves a stopped member whose state on the disk has the key `kept`. */
async function fill(options: EmbedOptions): Promise<void> {
  const db = await start({ timeoutMs: LONG_TIMEOUT_MS, ...options });
  await db.put("kept", 1);
  for (let n = 0; n < 30; n += 1) await db.put("other", n);
  await db.ready();
  await db.close();
}

test.each([
  ["a command", /keys\/kept$/],
  ["its start", /sessions/],
])(
  "a cluster of one waits if %s meets damage, and its advice loses nothing if the log is whole",
  async (_, pattern) => {
    const [data, logger] = [await temporaryFolder(), new Lines()];
    await fill({ data, snapshot: { everyEntries: 10, keepEntries: 1000 } });
    await damage(data, pattern);
    const db = await start({ data, logger });

    const call = db.increment("kept", 1, { timeoutMs: 1000 }).then(
      () => "done",
      ({ outcome }: RaftError) => outcome,
    );

    await logger.shows(/applies no commands/);
    const isInLog = pattern.test("keys/kept");
    expect(await call).toBe(isInLog ? "unknown" : "rejected");
    await expect(db.get("other", { timeoutMs: 500 })).rejects.toThrow("quorate backup");
    await db.close();
    const { stdout, rescued } = await rescue(logger.text, data);
    expect(stdout).not.toContain("Left out");
    expect(await rescued.get("kept")).toMatchObject({ value: isInLog ? 2 : 1 });
  },
);

test("a cluster of one whose database cannot be opened keeps it, and its advice restores a backup", async () => {
  const folder = await temporaryFolder();
  const [data, backup] = [join(folder, "data"), join(folder, "backup")];
  await fill({ data, ...SHORT_LOG });
  const state = join(data, "state");
  flip(join(state, readdirSync(state).find((name) => name.startsWith("MANIFEST")) ?? ""), 10, 1);
  const db = await start({ data });

  const [{ message }] = (await once(db.member, "error")) as [RaftError];

  expect(await ask(db, "/healthz")).toBe("503 stopped: RAFT_CORRUPT\n");
  await db.close();
  const [bootstrap = "", save = ""] = Array.from(
    message.matchAll(/"quorate (.*?)"/g),
    ([, it]) => it,
  );
  const run = (command: string) =>
    quorate(...command.split(" ").map((word) => ({ DIR: data, FILE: backup })[word] ?? word));
  expect(await run(save)).toMatchObject({ code: 0 });
  renameSync(data, `${data}.old`);
  expect(await run(bootstrap)).toMatchObject({ code: 0 });
  expect(await (await start({ data })).get("kept")).toMatchObject({ value: 1 });
});

test("quorate node goes on after a command has met damage, and gets the state of another member", async () => {
  const { optionsOf, addressOf, peers } = await threeMembers();
  const { data } = optionsOf(1);
  const others = [2, 3].map((n) => start(optionsOf(n)));
  await fill({ ...optionsOf(1), ...SHORT_LOG });
  await damage(data, /keys\/kept$/);
  const node = new Program("node", "--id", "n1", "--data", data, "--peers", peers);

  await (await others[0])?.increment("kept", 1, { timeoutMs: LONG_TIMEOUT_MS });

  await node.shows(/state is damaged[^]*has replaced its state/);
  const client = connect({ endpoints: [addressOf(1)], timeoutMs: LONG_TIMEOUT_MS });
  onTestFinished(() => client.close());
  const members = [1, 2, 3].map(() => ({ result: "equal" }));
  await vi.waitFor(
    async () => expect(await client.verify()).toMatchObject({ members }),
    LONG_TIMEOUT_MS,
  );
  node.signal("SIGTERM");
  expect(await node.ended).toMatchObject({ code: 0 });
});

test("the advice for a damaged log brings the member back", async () => {
  const { optionsOf, addressOf } = await threeMembers();
  const [{ data }, thread] = [optionsOf(1), nextThread()];
  const [db] = await Promise.all([1, 2, 3].map((n) => start({ ...optionsOf(n), thread: n === 1 })));
  assert(db !== undefined);
  await db.put("kept", 1, { timeoutMs: LONG_TIMEOUT_MS });
  await db.ready();
  const failed = once(db.member, "error");
  await (await thread).terminate().then(() => writeFileSync(join(data, "guard"), "damaged"));
  const [{ message }] = (await failed) as [RaftError];
  const advice =
    /If "quorate (.*)" shows a leader, stop this instance, move its data folder away, start it again, and run "quorate (.*?)"/;
  const [, look = "", replace = ""] = advice.exec(message) ?? [];
  const run = (command: string) => quorate(...command.split(" "), "--endpoints", addressOf(2));

  expect((await run(look)).stdout).toContain("leader");
  await db.close();
  renameSync(data, `${data}.old`);
  const again = await start(optionsOf(1));
  expect(await run(replace)).toMatchObject({ code: 0 });

  await again.ready();
  expect(await again.get("kept", { consistency: "local" })).toMatchObject({ value: 1 });
});

test("a member whose command fails because a damaged filter hides a record waits for another state", async () => {
  const folder = await temporaryFolder();
  const logger = new Lines();
  const startNode = (everyEntries: number) => {
    const tables = levelTables(join(folder, "state"));
    const rows = tables.table("rows", numberCodec);
    const apply = ({ payload }: { payload: Uint8Array }): void => {
      if (payload.length === 1) rows.set("row", 1);
      else if (rows.get("row") === undefined) throw new Error("the row is missing");
    };
    const stateMachine: ExtendedMachine = {
      apply: (commands) => commands.map(apply),
      query: () => undefined,
      snapshot: () => tables.snapshot(),
      restore: (chunks) => tables.restore(chunks),
      durable: tables.durable,
      raftHooks: { files: tables.files },
    };
    return RaftNode.start({
      id: "n1",
      members: [{ id: "n1", address: "n1:1" }],
      stateMachine,
      logger,
      snapshot: { everyEntries, keepEntries: 100 },
      storage: fileStorage(folder),
      transport: new MemoryNetwork().transport("n1:1"),
    });
  };
  const propose = async (command: string): Promise<string | undefined> => {
    const node = await startNode(command === "w" ? 1 : 1000);
    // A member that waits never gets ready.
    const halted = logger.shows(/applies no commands/);
    const proposed = node.ready().then(() => node.propose(Buffer.from(command)));
    await Promise.race([halted, proposed.catch(() => undefined)]);
    const flushedIndex = () => node.state.snapshot.lastIncluded.index;
    if (command === "w")
      await expect.poll(flushedIndex, { timeout: LONG_TIMEOUT_MS }).toBe(node.state.lastApplied);
    const { waitingFor } = node.status();
    await node.stop();
    return waitingFor;
  };
  for (const command of ["w", "read", "read"]) await propose(command);
  for (const name of readdirSync(join(folder, "state")).filter((each) => each.endsWith(".ldb"))) {
    const path = join(folder, "state", name);
    const bytes = readFileSync(path);
    // The filter of a small file has 8 bytes, and ends 18 bytes before its name.
    const at = bytes.lastIndexOf("filter.leveldb") - 18;
    if (bytes.includes("row")) writeFileSync(path, bytes.fill(0, at - 8, at));
  }

  expect(await propose("read")).toContain("its state is damaged");
});

const bank = defineModule("bank", {
  tables: { accounts: table<{ owner: string }>() },
  commands: {
    open: ({ accounts }, id: string) => accounts.set(id, { owner: `owner-${id}` }),
    rename: ({ accounts }, id: string) =>
      accounts.set(id, { owner: `${accounts.get(id)?.owner}!` }),
  },
  queries: { owner: ({ accounts }, id: string) => accounts.get(id)?.owner },
});

const IDS = Array.from({ length: 600 }, (_, n) => String(1000 + n));

/** Leaves stopped members whose table files have the keys `IDS`, and whose logs lack them. */
async function fillAll(members: readonly EmbedOptions[], put = putKey): Promise<void> {
  const all = await startAll(members);
  const [db] = all;
  assert(db !== undefined);
  await Promise.all(IDS.map((id) => put(db, id)));
  for (let n = 0; n < 60; n += 1) await db.put("other", n);
  for (const each of all) await each.ready();
  await Promise.all(all.map((each) => each.close()));
  // LevelDB turns its log into a table file.
  for (const { data } of members) {
    const store = new LevelTableStore(join(String(data), "state"));
    await store.open({ isNew: false });
    await store.close();
  }
}

const putKey = (db: Embedded, id: string): Promise<unknown> => db.put(`key-${id}`, `value-${id}`);

function startAll(members: readonly EmbedOptions[]): Promise<Embedded[]> {
  return Promise.all(
    members.map((each) => start({ timeoutMs: LONG_TIMEOUT_MS, ...SHORT_LOG, ...each })),
  );
}

function flip(path: string, at: number, bits: number): void {
  const bytes = readFileSync(path);
  writeFileSync(path, bytes.with(at, (bytes[at] ?? 0) ^ bits));
}

/** Flips bits in the table file that has this text, `offset` bytes after its start. */
function flipAt(data: unknown, text: string, bits: number, offset = 0): void {
  const path = fileWith(data, text);
  flip(path, readFileSync(path).indexOf(text) + offset, bits);
}

function fileWith(data: unknown, text: string): string {
  const state = join(String(data), "state");
  const paths = readdirSync(state).flatMap((name) =>
    name.endsWith(".ldb") ? join(state, name) : [],
  );
  const path = paths.findLast((each) => readFileSync(each).includes(text));
  assert(path !== undefined);
  return path;
}

const ADVICE = '"quorate backup FILE --copies --data DIR..."';

/** Follows the advice in a text, checks that it changes no folder, and starts a cluster of one with the result. */
async function rescue(text: string, ...folders: readonly string[]) {
  const folder = await temporaryFolder();
  const [file, data] = [join(folder, "backup"), join(folder, "data")];
  const advice = /"quorate (backup .*?)"/;
  const words = (advice.exec(text)?.[1] ?? "").split(" ");
  const contents = () =>
    folders
      .flatMap((each) => readdirSync(each, { recursive: true, withFileTypes: true }))
      .flatMap((each) => (each.isFile() ? join(each.parentPath, each.name) : []))
      .map((path) => [path, crc32(readFileSync(path))]);
  const before = contents();
  const saved = await quorate(
    ...words.flatMap((word) => ({ FILE: file, DIR: folders, "DIR...": folders })[word] ?? word),
  );
  expect(saved).toMatchObject({ code: 0, stderr: "" });
  expect(contents()).toEqual(before);
  expect(await quorate("bootstrap", "--data", data, "--backup", file)).toMatchObject({ code: 0 });
  return { stdout: saved.stdout, rescued: await start({ data, timeoutMs: LONG_TIMEOUT_MS }) };
}

/** Returns the ids whose keys are missing or wrong. */
async function wrongIn(db: Embedded): Promise<readonly string[]> {
  const found = await Promise.all(IDS.map((id) => db.get(`key-${id}`)));
  return IDS.filter((id, at) => found[at]?.value !== `value-${id}`);
}

test.each([
  ["one bit has", 1, []],
  ["two bits have", 3, ["1300"]],
])(
  "a cluster of one serves its other keys if %s flipped, and its advice names what is lost",
  async (_, bits, lost) => {
    const [data, logger] = [await temporaryFolder(), new Lines()];
    await fillAll([{ data }]);
    flipAt(data, "value-1300", bits);
    const db = await start({ data, logger, ...SHORT_LOG });

    await expect(db.get("key-1300")).rejects.toMatchObject({
      code: "RAFT_STATE_DAMAGED",
      outcome: "rejected",
    });

    const backup = db.backup(async (stream) => {
      await buffer(stream);
    });
    await expect(backup).rejects.toMatchObject({ code: "RAFT_STATE_DAMAGED" });
    expect(await db.get("key-1301")).toMatchObject({ value: "value-1301" });
    for (let n = 0; n < 30; n += 1) await db.put("later", n);
    await db.close();
    const { stdout, rescued } = await rescue(logger.text, data);
    expect(stdout.match(/(?<=the record "keys\/key-)\d+/g) ?? []).toEqual(lost);
    expect(await wrongIn(rescued)).toEqual(lost);
    expect(await rescued.get("later")).toMatchObject({ value: 29 });
    expect(await rescued.verify()).toMatchObject({ outcome: "equal" });
  },
);

// LevelDB takes the first one for an interrupted write, and would delete the only copy.
test.each<[string, RegExp, (bytes: Buffer) => number]>([
  ["a record of LevelDB's log", /\.log$/, (bytes) => bytes.indexOf("value-1300")],
  ["the name of its manifest", /^CURRENT/, () => 0],
])("a cluster of one loses nothing if a bit flips in %s", async (_, name, placeIn) => {
  const [data, logger] = [await temporaryFolder(), new Lines()];
  const [first] = await startAll([{ data }]);
  assert(first !== undefined);
  await Promise.all(IDS.map((id) => putKey(first, id)));
  for (let n = 0; n < 60; n += 1) await first.put("other", n);
  await first.close();
  const state = join(data, "state");
  const path = join(state, readdirSync(state).find((each) => name.test(each)) ?? "");
  flip(path, placeIn(readFileSync(path)), 16);

  const db = await start({ data, logger });
  const [{ message }] = (await once(db.member, "error")) as [RaftError];
  await db.close();

  const { stdout, rescued } = await rescue(message, data);
  expect([stdout.includes("Left out"), await wrongIn(rescued)]).toEqual([false, []]);
  expect(await rescued.get("other")).toMatchObject({ value: 59 });
});

test("a command that reads a damaged row fails without effect, and the commands next to it succeed", async () => {
  const options = { data: await temporaryFolder(), modules: [bank] };
  await fillAll([options], (db, id) => db.use(bank).open(id));
  flipAt(options.data, "owner-1300", 1);
  const accounts = (await start({ ...options, timeoutMs: LONG_TIMEOUT_MS })).use(bank);

  const calls = await Promise.allSettled(["1299", "1300", "1301"].map((id) => accounts.rename(id)));

  const failed = { reason: { code: "RAFT_STATE_DAMAGED", outcome: "rejected" } };
  expect(calls).toMatchObject([{ status: "fulfilled" }, failed, { status: "fulfilled" }]);
  expect(await accounts.owner("1301")).toBe("owner-1301!");
});

test("a read ends no member if all three have lost the same key, and their advice names it", async () => {
  const [{ optionsOf }, logger] = [await threeMembers(), new Lines()];
  const members = [1, 2, 3].map((n) => ({ ...optionsOf(n), logger }));
  await fillAll(members);
  for (const { data } of members) await damage(data, /keys\/key-1300$/);
  const all = await startAll(members);

  await expect(all[0]?.get("key-1300")).rejects.toMatchObject({ code: "RAFT_STATE_DAMAGED" });

  await all[0]?.put("last", 1);
  expect(await all[1]?.get("key-1301")).toMatchObject({ value: "value-1301" });
  expect(logger.text).not.toContain("stops:");
  await Promise.all(all.map((db) => db.close({ timeoutMs: 1 })));
  const { stdout, rescued } = await rescue(logger.text, ...members.map(({ data }) => data));
  expect(stdout).toContain('Left out the record "keys/key-1300"');
  expect(await wrongIn(rescued)).toEqual(["1300"]);
});

test("two damaged members serve while the third is behind, and their advice takes each row from the other folder", async () => {
  const [{ optionsOf }, logger] = [await threeMembers(), new Lines()];
  const members = [1, 2, 3].map((n) => ({ ...optionsOf(n), logger }));
  await fillAll(members);
  // The members flush at different indexes.
  const [first, second] = members.map((each, at) => ({
    ...each,
    snapshot: { everyEntries: 10 + 40 * at, keepEntries: 60 },
  }));
  assert(first !== undefined && second !== undefined);
  const two = await startAll([first, second]);
  for (let n = 0; n < 200; n += 1) await two[0]?.put("later", n);
  await Promise.all(two.map((db) => db.close()));
  await damage(first.data, /keys\/key-1100$/);
  await damage(second.data, /keys\/key-1500$/);
  const all = await startAll([first, second, ...members.slice(2)]);

  for (const id of ["1100", "1500", "1300"])
    for (const db of all.slice(0, 2)) db.get(`key-${id}`).catch(() => undefined);

  await logger.shows(/its state is damaged[^]*its state is damaged/);
  await all[0]?.put("last", 1);
  expect(logger.text).not.toContain("stops:");
  await Promise.all(all.map((db) => db.close({ timeoutMs: 1 })));
  const { stdout, rescued } = await rescue(logger.text, ...members.map(({ data }) => data));
  expect([stdout.includes("Left out"), await wrongIn(rescued)]).toEqual([false, []]);
  expect(await rescued.get("last")).toMatchObject({ value: 1 });
});

test.each([
  [1, undefined],
  [1000, 59],
])(
  "the rescue takes no outdated row from an older folder: with %i old entries, it is %s",
  async (keepEntries, value) => {
    const [data, logger] = [await temporaryFolder(), new Lines()];
    const older = join(await temporaryFolder(), "older");
    await fillAll([{ data }]);
    cpSync(data, older, { recursive: true });
    const [db] = await startAll([{ data, snapshot: { everyEntries: 10, keepEntries } }]);
    for (const key of ["key-1300", "other"]) for (let n = 0; n < 60; n += 1) await db?.put(key, n);
    await db?.close();
    await damage(data, /keys\/key-1300$/);
    const damaged = await start({ data, logger });
    await damaged.get("key-1300").catch(() => undefined);
    await damaged.close();

    const { stdout, rescued } = await rescue(logger.text, older, data);

    expect(stdout.includes('Left out the record "keys/key-1300"')).toBe(value === undefined);
    expect((await rescued.get("key-1300"))?.value).toBe(value);
  },
);

test("the rescue names a record whose damaged key has passed a compaction, although no other folder has that key", async () => {
  const [data, other] = [await temporaryFolder(), join(await temporaryFolder(), "other")];
  await fillAll([{ data }]);
  cpSync(data, other, { recursive: true });
  await damage(data, /keys\/key-1300$/, "p");
  await damage(other, /keys\/key-1500$/, "p");

  const { stdout } = await rescue(ADVICE, data, other);

  expect(stdout).toMatch(/Left out the record "keys\/key-1[35]0p"/);
});

test("a member finds a flipped bit in a key without a read, and heals", async () => {
  const [{ optionsOf }, logger] = [await threeMembers(), new Lines()];
  const members = [1, 2, 3].map((n) => ({ ...optionsOf(n), verifyEveryMs: 0 }));
  await fillAll(members);
  // The key becomes "othes", so the order of the keys stays right.
  flipAt(optionsOf(1).data, "other", 1, "othe".length);

  const [db] = await startAll(members.map((each, at) => (at === 0 ? { ...each, logger } : each)));

  await logger.shows(
    /its state is damaged in its database \(the file .*ldb is damaged[^]*has replaced its state/,
  );
  expect(await db?.verify()).toMatchObject({ outcome: "equal" });
});

test("a member heals if a flipped bit hides a record that its start needs", async () => {
  const [{ optionsOf }, logger] = [await threeMembers(), new Lines()];
  const members = [1, 2, 3].map((n) => optionsOf(n));
  await fillAll(members);
  // The name of the table becomes "sessionr".
  flipAt(optionsOf(1).data, "sessions/", 1, "session".length);

  const [db] = await startAll(members.map((each, at) => (at === 0 ? { ...each, logger } : each)));

  await logger.shows(/applies no commands[^]*has replaced its state/);
  expect(await db?.verify()).toMatchObject({ outcome: "equal" });
});

test("the rescue takes the state of another folder if the one with the most recent log has none", async () => {
  const [data, other] = [await temporaryFolder(), join(await temporaryFolder(), "other")];
  await fillAll([{ data }]);
  cpSync(data, other, { recursive: true });
  rmSync(join(data, "state"), { recursive: true });
  flipAt(other, "value-1300", 1);

  const { rescued } = await rescue(ADVICE, data, other);

  expect(await wrongIn(rescued)).toEqual([]);
});

/** Zeroes 512 bytes around this text in its table file. */
function zeroSector(data: string, text: string): void {
  const path = fileWith(data, text);
  const bytes = readFileSync(path);
  writeFileSync(path, bytes.fill(0, bytes.indexOf(text) - 256, bytes.indexOf(text) + 256));
}

test.each([
  ["nothing if the log avoids both", "other", "1450", false],
  ["nothing if the log changes the newer folder's", "key-1450", "1450", false],
  ["its rows if the log reads in the older folder's", "key-1150", "1450", true],
  ["its rows if both have the same", "other", "1150", true],
])(
  "with a zeroed sector in each of two folders, the rescue loses %s",
  async (_, key, id, isLost) => {
    const [data, older] = [await temporaryFolder(), join(await temporaryFolder(), "older")];
    await fillAll([{ data }]);
    cpSync(data, older, { recursive: true });
    const [db] = await startAll([{ data, snapshot: { everyEntries: 10, keepEntries: 1000 } }]);
    await db?.append(key === "other" ? "log" : key, "!");
    for (let n = 0; n < 30; n += 1) await db?.put("other", n);
    await db?.close();
    zeroSector(older, "value-1150");
    zeroSector(data, `value-${id}`);

    const { stdout, rescued } = await rescue(ADVICE, data, older);

    const wrong = (await wrongIn(rescued)).filter((each) => `key-${each}` !== key);
    expect([stdout.includes("Left out"), wrong.includes(id)]).toEqual([isLost, isLost]);
    // A sector touches at most two blocks, each with about 120 rows.
    expect(wrong.filter((each) => !isLost || Math.abs(Number(each) - Number(id)) > 240)).toEqual(
      [],
    );
    if (key !== "other") expect((await rescued.get(key)).value).toBe(`value-${key.slice(4)}!`);
  },
);

test("the rescue keeps the other rows if the block with the index of the state is damaged", async () => {
  const data = await temporaryFolder();
  await fillAll([{ data }]);
  // Before the key is its length, and before that the end of another record.
  flipAt(data, "meta/", 3, -6);

  const { rescued } = await rescue(ADVICE, data);

  expect(await wrongIn(rescued)).toEqual([]);
  expect(await rescued.get("other")).toMatchObject({ value: 59 });
});
