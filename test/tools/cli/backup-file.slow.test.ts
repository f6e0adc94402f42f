/** The file of a backup: any damage is found before anything is restored. */

import { execSync, spawnSync } from "node:child_process";
import { once } from "node:events";
import { existsSync, watch } from "node:fs";
import { readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { beforeEach, expect, onTestFinished, test } from "vitest";
import { readBackup, writeBackup } from "../../../src/raft/storage/backup-file.ts";
import type { Backup } from "../../../src/raft/interfaces/state-machine.ts";
import { run } from "../../../src/tools/cli/run.ts";
import { withClients } from "../../../src/raft/client/index.ts";
import { RaftNode } from "../../../src/raft/node/node.ts";
import { memoryStorage } from "../../../src/raft/storage/memory.ts";
import { TcpTransport } from "../../../src/raft/transport/tcp.ts";
import { inTurn } from "../../../sim/simulator/util/in-turn.ts";
import { freePorts, Program, temporaryFolder } from "./support.ts";

const FACTS = {
  stateMachine: "counter",
  clusterUid: "0123",
  createdAt: 1_700_000_000_000,
  index: 2 ** 40,
  term: 7,
  time: 1234,
};
const CHUNKS = ["first", "second", "third"];

let folder: string;
let path: string;

beforeEach(async () => {
  folder = await temporaryFolder();
  path = join(folder, "backup");
});

async function* streamOf(...chunks: readonly string[]): AsyncGenerator<Uint8Array> {
  for (const chunk of chunks) yield Buffer.from(chunk);
}

async function* failing(): AsyncGenerator<Uint8Array> {
  yield* streamOf("first");
  throw new Error("the connection was lost");
}

function sample(chunks: AsyncIterable<Uint8Array> = streamOf(...CHUNKS)): Backup {
  return { ...FACTS, chunks };
}

async function textsIn(backup: Backup): Promise<readonly string[]> {
  const texts: string[] = [];
  for await (const chunk of backup.chunks) texts.push(Buffer.from(chunk).toString());
  return texts;
}

test("a backup contains what was written to it", async () => {
  const size = await writeBackup(path, sample(), { force: false });
  expect((await readFile(path)).length).toBe(size);
  const backup = await readBackup(path);
  expect(backup).toMatchObject(FACTS);
  expect(await textsIn(backup)).toEqual(CHUNKS);
});

test("a backup that is cut off at any length is refused", async () => {
  await writeBackup(path, sample(), { force: false });
  const whole = await readFile(path);
  for (let length = 0; length < whole.length; length += 1) {
    await writeFile(path, whole.subarray(0, length));
    await expect(readBackup(path), `${length} bytes`).rejects.toMatchObject({
      code: "RAFT_CORRUPT",
      message: expect.stringContaining("incomplete or damaged"),
    });
  }
});

test("a backup does not write into a file that has the name of its process", async () => {
  const planted = `${path}.${process.pid}.incomplete`;
  await writeFile(planted, "of another user");

  await writeBackup(path, sample());

  expect(await readFile(planted, "utf8")).toBe("of another user");
});

test("a backup with one flipped bit is refused", async () => {
  await writeBackup(path, sample(), { force: false });
  const whole = await readFile(path);
  // Every third bit, so that each byte is damaged in two or three ways.
  for (let bit = 0; bit < 8 * whole.length; bit += 3) {
    const damaged = Buffer.from(whole);
    damaged.writeUInt8(damaged.readUInt8(bit >> 3) ^ (1 << (bit & 7)), bit >> 3);
    await writeFile(path, damaged);
    await expect(readBackup(path), `bit ${bit}`).rejects.toMatchObject({ code: "RAFT_CORRUPT" });
  }
});

test("a backup with a missing, repeated or added block is refused", async () => {
  await writeBackup(path, sample(streamOf("same", "same", "same")), { force: false });
  const whole = await readFile(path);
  const block = 8 + "same".length;
  const first = whole.length - 8 - 3 * block;
  const wrong = [
    [whole.subarray(0, first), whole.subarray(first + block)],
    [whole.subarray(0, first + block), whole.subarray(first)],
    [whole, Buffer.alloc(8)],
  ];
  for (const parts of wrong) {
    await writeFile(path, Buffer.concat(parts));
    await expect(readBackup(path)).rejects.toMatchObject({ code: "RAFT_CORRUPT" });
  }
});

test("a damaged backup is not restored, and no data folder is created", async () => {
  await writeBackup(path, sample(), { force: false });
  await writeFile(path, (await readFile(path)).subarray(0, -1));
  const data = join(folder, "data");
  const restore = [
    "bootstrap",
    "--backup",
    path,
    "--id",
    "n1",
    "--address",
    "localhost:7000",
    "--data",
    data,
  ];
  await expect(run(restore)).rejects.toMatchObject({ code: "RAFT_CORRUPT" });
  expect(existsSync(data)).toBe(false);
});

test("backup --check writes nothing, also with --force", async () => {
  await writeBackup(path, sample(), { force: false });
  await run(["backup", path, "--force", "--check"]);
  expect(await readBackup(path)).toMatchObject(FACTS);
});

test.each([
  ["--address localhost:7000 --data data", "--address needs --id"],
  ["localhost:7000 --data data", "bootstrap needs either"],
  ["--id n1 --address localhost:7000", "bootstrap needs either"],
  // An unset variable in a script must not swallow the next option.
  ["--data --json", "--data needs a value"],
  ["--id n1 --data data --address --json", "--address must be host:port"],
  ["--data data --address localhost:7000 --id --json", "--id needs a value"],
  ["--data data --cluster-name --json", "--cluster-name needs"],
])("bootstrap refuses the options %s", async (options, message) => {
  await expect(run(["bootstrap", "--backup", path, ...options.split(" ")])).rejects.toThrow(
    message,
  );
});

test.each(["mkfifo", "mkdir", "ln -s /dev/null", "ln -s missing"])(
  "a backup does not replace the result of %s, even with force (only Linux: special files)",
  async (command) => {
    execSync(`${command} backup`, { cwd: folder });

    await expect(writeBackup(path, sample(), { force: true })).rejects.toThrow("not a plain file");

    expect(await readdir(folder)).toEqual(["backup"]);
  },
);

test("a backup that fails leaves no file behind and keeps the former one", async () => {
  await writeFile(path, "former");
  const writing = writeBackup(path, sample(failing()), { force: true });
  await expect(writing).rejects.toThrow("the connection was lost");
  expect(await readdir(folder)).toEqual(["backup"]);
  expect(await readFile(path, "utf8")).toBe("former");
});

test("an interrupted backup leaves no file behind", async () => {
  const address = `127.0.0.1:${await freePorts()}`;
  const end = new AbortController();
  const node = await RaftNode.start({
    id: "n1",
    members: [{ id: "n1", address }],
    ...withClients({
      apply: (commands) => commands.map(() => null),
      query: () => null,
      restore: () => Promise.resolve(),
      async *snapshot() {
        yield Buffer.from("first");
        await once(end.signal, "abort");
      },
    }),
    storage: memoryStorage(),
    transport: new TcpTransport(),
  });
  onTestFinished(async () => {
    end.abort();
    await node.stop();
  });
  await node.ready();
  const watcher = watch(folder);
  onTestFinished(() => watcher.close());
  const created = once(watcher, "change");

  const program = new Program("backup", path, "--endpoints", address);
  await created;
  program.signal("SIGINT");

  expect(await program.ended).toMatchObject({ code: 1, stderr: "The backup was interrupted.\n" });
  expect(await readdir(folder)).toEqual([]);
});

test("a process that exits during writeBackup leaves no file", async () => {
  const module = new URL("../../../dist/src/raft/storage/backup-file.js", import.meta.url);
  const code = `
    const { writeBackup } = await import("${module.href}");
    const chunks = (async function* () { yield Buffer.from("first"); process.exit(130); })();
    await writeBackup(${JSON.stringify(path)}, { ...${JSON.stringify(FACTS)}, chunks });`;

  const { status } = spawnSync(process.execPath, ["--input-type=module", "--eval", code]);

  expect([status, await readdir(folder)]).toEqual([130, []]);
});

test("a generator that a failed writeBackup has ended does not become an empty backup", async () => {
  await writeFile(path, "former");
  const backup = { ...FACTS, chunks: inTurn([Buffer.from("state")]) };
  await expect(writeBackup(path, backup)).rejects.toThrow("exists");

  await expect(writeBackup(path, backup, { force: true })).rejects.toThrow("only once");

  expect(await readFile(path, "utf8")).toBe("former");
});

test("a backup replaces a file only with --force", async () => {
  await writeFile(path, "former");
  const writing = writeBackup(path, sample(), { force: false });
  await expect(writing).rejects.toMatchObject({ code: "RAFT_INVALID_OPTION" });
  expect(await readFile(path, "utf8")).toBe("former");
  await writeBackup(path, sample(), { force: true });
  expect(await readBackup(path)).toMatchObject(FACTS);
});
