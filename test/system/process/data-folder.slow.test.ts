/**
 * Tests that only one process at a time can open a data folder, and that a failed start does not change its data. They
 * run separate processes, because locks, permissions and descriptor limits belong to a process.
 */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { chmod, chown, cp, mkdtemp, readdir, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import { createInterface } from "node:readline";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { fileStorage } from "../../../src/raft/storage/file-storage.ts";
import type { Storage } from "../../../src/raft/interfaces/storage.ts";
import { commands, hard, identity, write } from "../../raft/storage/support.ts";

const DIST = new URL("../../../dist/src/raft/storage/", import.meta.url).href;
const LAST_INDEX = 20;
const SEGMENT_BYTES = 64 * 1024;
const OTHER_USER = 65_534;

/** Start of the scripts that run in other processes. */
const PROLOGUE = `
  import * as fs from "node:fs";
  import { fileStorage } from ${JSON.stringify(`${DIST}file-storage.js`)};
  const [data] = process.argv.slice(1);
  const identity = ${JSON.stringify(identity)};
  function create(path) {
    return fileStorage(path, { segmentBytes: ${SEGMENT_BYTES} });
  }
  async function attempt(path) {
    const storage = create(path);
    try {
      return { lastIndex: (await storage.open(identity)).state.lastIndex };
    } catch ({ code, message }) {
      return { code, message };
    } finally {
      await storage.close();
    }
  }
`;

interface Attempt {
  readonly lastIndex?: number;
  readonly code?: string;
  readonly message?: string;
}

let folder: string;
let data: string;

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), "quorate-folder-"));
  data = join(folder, "data");
});

afterEach(async () => {
  await rm(folder, { recursive: true });
});

function create(path: string): Storage {
  return fileStorage(path, { segmentBytes: SEGMENT_BYTES });
}

async function writeData(): Promise<void> {
  const storage = create(data);
  await storage.open(identity);
  await storage.write(write(1, { hardState: hard(1, "a"), entries: commands(1, LAST_INDEX) }));
  await storage.close();
}

async function lastIndex(path = data): Promise<number> {
  const storage = create(path);
  try {
    return (await storage.open(identity)).state.lastIndex;
  } finally {
    await storage.close();
  }
}

/** Runs a script that prints the result of each attempt to open a storage as one line of JSON. */
async function attempts(script: string, limit = ""): Promise<Attempt[]> {
  const node = [process.execPath, "--input-type=module", "-e", PROLOGUE + script, data];
  const child = spawn("sh", ["-c", `${limit} exec "$@"`, "sh", ...node], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  const results: Attempt[] = [];
  for await (const line of createInterface({ input: child.stdout })) {
    results.push(JSON.parse(line) as Attempt);
  }
  return results;
}

async function filesIn(path: string): Promise<string[]> {
  const entries = await readdir(path, { recursive: true, withFileTypes: true });
  return entries
    .filter((entry) => entry.isFile())
    .map((entry) => relative(path, join(entry.parentPath, entry.name)));
}

describe("a data folder", () => {
  test("a data folder stays locked after its process has copied it, until that process ends", async () => {
    await writeData();
    const script = `${PROLOGUE}
      await create(data).open(identity);
      await fs.promises.cp(data, data + "-copy", { recursive: true });
      console.log("copied");
      setInterval(() => undefined, 1000);`;
    const owner = spawn(process.execPath, ["--input-type=module", "-e", script, data], {
      stdio: ["ignore", "pipe", "inherit"],
    });
    const exit = once(owner, "exit");
    try {
      await Promise.race([once(owner.stdout, "data"), exit]);
      await expect(lastIndex()).rejects.toMatchObject({
        code: "RAFT_DATA_IN_USE",
        message: expect.stringContaining(data),
      });
    } finally {
      owner.kill("SIGKILL");
      await exit;
    }
    expect(await lastIndex()).toBe(LAST_INDEX);
  });

  test("a data folder keeps its data if any of its files cannot be opened", async () => {
    await writeData();
    // The ballast is never opened.
    const names = (await filesIn(data)).filter((name) => name !== "log/ballast");
    const copies = names.map((name) => ({ name, path: join(folder, name.replaceAll("/", "-")) }));
    for (const { name, path } of copies) {
      await cp(data, path, { recursive: true });
      await chmod(join(path, name), 0);
    }

    // Root can open files of any mode, so the process runs as another user.
    const isRoot = process.getuid?.() === 0;
    if (isRoot) {
      const all = await readdir(folder, { recursive: true });
      for (const name of ["", ...all]) await chown(join(folder, name), OTHER_USER, OTHER_USER);
    }
    const results = await attempts(
      `if (${isRoot}) process.seteuid(${OTHER_USER});
      for (const path of ${JSON.stringify(copies.map(({ path }) => path))}) {
        console.log(JSON.stringify(await attempt(path)));
      }`,
    );

    expect(results).toEqual(
      copies.map(({ name, path }) => ({
        code: "RAFT_STORAGE_FAILED",
        message: expect.stringContaining(join(path, name)),
      })),
    );
    for (const { name, path } of copies) {
      await chmod(join(path, name), 0o600);
      expect(await lastIndex(path), name).toBe(LAST_INDEX);
    }
  });

  test("a data folder is not opened, and keeps its data, while too few file descriptors are free", async () => {
    await writeData();
    const results = await attempts(
      `const taken = [];
      try {
        for (;;) taken.push(fs.openSync("/dev/null"));
      } catch {}
      for (;;) {
        const result = await attempt(data);
        console.log(JSON.stringify(result));
        if (result.lastIndex !== undefined) break;
        fs.closeSync(taken.pop());
      }`,
      "ulimit -n 100;",
    );
    const failures = results.slice(0, -1);
    expect(failures.length).toBeGreaterThan(2);
    for (const failure of failures) {
      expect(failure).toEqual({
        code: "RAFT_STORAGE_FAILED",
        message: expect.stringMatching(/too many open files/i),
      });
    }
    expect(results.at(-1)).toEqual({ lastIndex: LAST_INDEX });
  });
});
