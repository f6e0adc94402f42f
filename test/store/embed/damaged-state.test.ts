/** `embed` and `quorate node` heal a damaged state, and give advice for all that they cannot heal (embedding rule 32). */
// @module-tag slow

import { once } from "node:events";
import { readdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { assert, expect, onTestFinished, test, vi } from "vitest";
import { connect, RaftError, type EmbedOptions } from "../../../src/index.ts";
import { fileStorage, MemoryNetwork, RaftNode } from "../../../src/raft/index.ts";
import { LevelTableStore, levelTables } from "../../../src/raft/tables/level.ts";
import { Restarts } from "../../../src/store/embed/restarts.ts";
import { numberCodec } from "../../raft/tables/support.ts";
import { PATIENCE_MS, Program, quorate, temporaryFolder } from "../../tools/cli/support.ts";
import { ask, Lines, nextThread, start, threeMembers } from "./members.ts";
import type { ExtendedMachine } from "../../../src/raft/interfaces/extension.ts";

/** The log soon loses its beginning. */
const SHORT_LOG = { snapshot: { everyEntries: 10, keepEntries: 1 } };

/** Flips a bit of the records whose keys match, in the folder of a stopped member. */
async function damage(data: string, pattern: RegExp): Promise<void> {
  const store = new LevelTableStore(join(data, "state"));
  await store.open({ isNew: false });
  const found: (readonly [string, Uint8Array])[] = [];
  for await (const page of store.pages({ start: "data/", end: "data0", reverse: false }))
    found.push(...page.filter(([key]) => pattern.test(key)));
  expect(found).not.toEqual([]);
  const changes = found.map(([key, value]) => [key, value.with(0, (value[0] ?? 0) ^ 1)] as const);
  await store.batch(changes, { sync: true });
  await store.close();
}

/** Leaves a stopped member whose state on the disk has the key `kept`. */
async function fill(options: EmbedOptions): Promise<void> {
  const db = await start({ timeoutMs: PATIENCE_MS, ...options });
  await db.put("kept", 1);
  for (let n = 0; n < 30; n += 1) await db.put("other", n);
  await db.ready();
  await db.close();
}

test.each([
  ["a query", /keys\/kept$/, true],
  ["its start", /sessions/, false],
])(
  "a cluster of one rebuilds its state from the log if %s meets damage",
  async (_, pattern, thread) => {
    const [data, logger] = [await temporaryFolder(), new Lines()];
    await fill({ data, snapshot: { everyEntries: 10, keepEntries: 1000 } });
    await damage(data, pattern);

    const db = await start({ data, logger, thread, timeoutMs: PATIENCE_MS });

    expect(await db.get("kept")).toMatchObject({ value: 1 });
    expect(logger.text).toMatch(/starts again .*RAFT_STATE_DAMAGED.*but not the log/);
    expect(await ask(db, "/healthz")).toBe("200 ok\n");
  },
);

test("a cluster of one without old entries stops for good, keeps the damaged state, and its advice restores a backup", async () => {
  const folder = await temporaryFolder();
  const [data, backup] = [join(folder, "data"), join(folder, "backup")];
  await fill({ data, ...SHORT_LOG });
  expect(await quorate("backup", backup, "--data", data, "--copies")).toMatchObject({ code: 0 });
  await damage(data, /keys\/kept$/);
  const db = await start({ data });
  const failed = once(db.member, "error");

  db.get("kept").catch(() => undefined);

  const [{ message }] = (await failed) as [RaftError];
  expect(await ask(db, "/healthz")).toBe("503 stopped: RAFT_CORRUPT\n");
  expect(readdirSync(join(data, "state/damaged")).join()).toContain(".ldb");
  await db.close();
  renameSync(data, `${data}.old`);
  const command = /move its data folder away, and run "quorate (.*)"/.exec(message)?.[1] ?? "";
  const words = command.split(" ").map((word) => ({ DIR: data, FILE: backup })[word] ?? word);
  expect(await quorate(...words)).toMatchObject({ code: 0 });
  expect(await (await start({ data })).get("kept")).toMatchObject({ value: 1 });
});

test("quorate node starts again after a command has met damage, and gets the state of another member", async () => {
  const { optionsOf, addressOf, peers } = await threeMembers();
  const { data } = optionsOf(1);
  const others = [2, 3].map((n) => start(optionsOf(n)));
  await fill({ ...optionsOf(1), ...SHORT_LOG });
  await damage(data, /keys\/kept$/);
  const node = new Program("node", "--id", "n1", "--data", data, "--peers", peers);

  await (await others[0])?.increment("kept", 1, { timeoutMs: PATIENCE_MS });

  await node.shows(/starts again .*RAFT_STATE_DAMAGED[^]*has received the snapshot/);
  const client = connect({ endpoints: [addressOf(1)], timeoutMs: PATIENCE_MS });
  onTestFinished(() => client.close());
  const members = [1, 2, 3].map(() => ({ result: "equal" }));
  await vi.waitFor(
    async () => expect(await client.verify()).toMatchObject({ members }),
    PATIENCE_MS,
  );
  node.signal("SIGTERM");
  expect(await node.ended).toMatchObject({ code: 0 });
});

test("the advice for a damaged log brings the member back", async () => {
  const { optionsOf, addressOf } = await threeMembers();
  const [{ data }, thread] = [optionsOf(1), nextThread()];
  const [db] = await Promise.all([1, 2, 3].map((n) => start({ ...optionsOf(n), thread: n === 1 })));
  assert(db !== undefined);
  await db.put("kept", 1, { timeoutMs: PATIENCE_MS });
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

test("a member whose command fails because a damaged filter hides a record rebuilds its state", async () => {
  const folder = await temporaryFolder();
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
      extension: { files: tables.files },
    };
    return RaftNode.start({
      id: "n1",
      members: [{ id: "n1", address: "n1:1" }],
      stateMachine,
      snapshot: { everyEntries, keepEntries: 100 },
      storage: fileStorage(folder),
      transport: new MemoryNetwork().transport("n1:1"),
    });
  };
  const propose = async (command: string): Promise<string | undefined> => {
    const node = await startNode(command === "w" ? 1 : 1000);
    const stopped = new Promise<RaftError | undefined>((resolve) =>
      node.on("error", () => undefined).on("stopped", resolve),
    );
    await node
      .ready()
      .then(() => node.propose(Buffer.from(command)))
      .catch(() => undefined);
    const flushedIndex = () => node.state.snapshot.lastIncluded.index;
    if (command === "w")
      await expect.poll(flushedIndex, { timeout: PATIENCE_MS }).toBe(node.state.lastApplied);
    await node.stop();
    return (await stopped)?.code;
  };
  for (const command of ["w", "read", "read"]) await propose(command);
  for (const name of readdirSync(join(folder, "state")).filter((each) => each.endsWith(".ldb"))) {
    const path = join(folder, "state", name);
    const bytes = readFileSync(path);
    // The filter of a small file has 8 bytes, and ends 18 bytes before its name.
    const at = bytes.lastIndexOf("filter.leveldb") - 18;
    if (bytes.includes("row")) writeFileSync(path, bytes.fill(0, at - 8, at));
  }

  expect([await propose("read"), await propose("read")]).toEqual(["RAFT_STATE_DAMAGED", undefined]);
});

test("a state that is damaged after each rebuild is rebuilt five times", async () => {
  const [restarts, logger] = [new Restarts(), new Lines()];
  const crash = () =>
    restarts.pauseAfter(new RaftError("RAFT_STATE_DAMAGED", "damage"), logger, AbortSignal.abort());

  for (let n = 0; n < 5; n += 1) await crash();

  await expect(crash()).rejects.toThrow("Move the data folder to another disk");
  expect(logger.text.match(/\d+(?= ms)/g)).toEqual(["50", "100", "200", "400", "800"]);
});
