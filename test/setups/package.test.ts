/** Tests what `npm pack` puts into the package, and what a program loads from it. */

import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { embed } from "../../src/index.ts";
import { silentLogger } from "../../src/interfaces/logger.ts";
import { freePorts, temporaryFolder } from "../cli/support.ts";

/** Limits for `node_modules/quorate`. A file takes whole blocks on the disk. */
const MAX_FILES = 900;
const MAX_BYTES = 6_500_000;
const BLOCK_BYTES = 4096;

interface Manifest {
  readonly scripts: Record<string, string>;
  readonly bin: Record<string, string>;
  readonly exports: Record<string, string | Record<string, string>>;
}

interface PackedFile {
  readonly path: string;
  readonly size: number;
}

const root = fileURLToPath(new URL("../..", import.meta.url));
const textOf = (path: string): string => readFileSync(join(root, path), "utf8");
const manifest = JSON.parse(textOf("package.json")) as Manifest;

async function outputOf(program: string, ...operands: readonly string[]): Promise<string> {
  return (await promisify(execFile)(program, operands, { cwd: root })).stdout;
}

test("the package has no script that npm runs during an installation", () => {
  const scripts = Object.keys(manifest.scripts);
  expect(
    scripts.filter((name) => /^(?:pre|post)?(?:install|prepare)$|^prepublish$/.test(name)),
  ).toEqual([]);
});

describe("the packed files", () => {
  let files: readonly PackedFile[] = [];

  beforeAll(async () => {
    const output = await outputOf("npm", "pack", "--dry-run", "--json", "--ignore-scripts");
    files = Object.values<{ files: PackedFile[] }>(JSON.parse(output)).flatMap(
      (each) => each.files,
    );
  });

  const isPacked = (target: string): boolean =>
    files.some(({ path }) => path === target || path.startsWith(join(target, "/")));

  /** Returns the relative paths that `reference` finds in the files of a kind, and that lead to no packed file. */
  function broken(kind: RegExp, reference: RegExp, fileOf = (name: string) => name): string[] {
    const found = files
      .filter(({ path }) => kind.test(path))
      .flatMap(({ path }) =>
        [...textOf(path).matchAll(reference)].map(([, name = ""]) => ({ path, name })),
      );
    expect(found).not.toEqual([]);
    return found
      .filter(({ path, name }) => !isPacked(join(dirname(path), fileOf(name))))
      .map(({ path, name }) => `${path}: ${name}`);
  }

  test(`the package has at most ${MAX_FILES} files, which take at most ${MAX_BYTES} bytes on a disk`, () => {
    const blocks = files.reduce((sum, { size }) => sum + Math.ceil(size / BLOCK_BYTES), 0);
    expect(files.length).toBeLessThanOrEqual(MAX_FILES);
    expect(blocks * BLOCK_BYTES).toBeLessThanOrEqual(MAX_BYTES);
  });

  test("the package has its entry points, its command and the files of its pages", () => {
    const entries = Object.values(manifest.exports).flatMap((entry) =>
      typeof entry === "string" ? entry : Object.values(entry),
    );
    const others = [
      "dist/src/embed/thread.js",
      "dist/src/dashboard/page/index.html",
      "dist/sim/report/page/script.js",
    ];
    const needed = [...entries, ...Object.values(manifest.bin), ...others];
    expect(needed.filter((path) => !isPacked(join(path)))).toEqual([]);
  });

  test("the packed modules and declarations import only packed files", () => {
    const imported = /^(?!\s*(?:\*|\/[/*])).*?(?:from |import |import\()"(\.[^"]+)"/gm;
    expect(broken(/^dist\/.*\.js$/, imported)).toEqual([]);
    expect(broken(/\.d\.ts$/, imported, (name) => name.replace(/\.[jt]s$/, ".d.ts"))).toEqual([]);
  });

  test("the packed documents link only to packed files", () => {
    expect(broken(/\.md$/, /\]\((?!https:)([^)#]+)/g)).toEqual([]);
  });
});

describe("the code that a program loads", () => {
  /** The debugger knows every script of the process, however it was loaded. */
  const LIST_SCRIPTS = `
    const session = new (await import("node:inspector")).Session();
    session.connect();
    session.on("Debugger.scriptParsed", ({ params }) => console.log(params.url));
    session.post("Debugger.enable");`;

  const PARTS = { LevelDB: "/classic-level/", koffi: "/koffi/", simulator: "/dist/sim/" };

  async function partsLoadedBy(program: string): Promise<string[]> {
    const scripts = await outputOf(
      process.execPath,
      "--input-type=module",
      "--eval",
      program + LIST_SCRIPTS,
    );
    return Object.entries(PARTS).flatMap(([name, folder]) =>
      scripts.includes(folder) ? name : [],
    );
  }

  test("a client that writes and reads loads neither LevelDB nor koffi nor the simulator", async () => {
    const address = `127.0.0.1:${await freePorts()}`;
    const data = await temporaryFolder();
    const db = await embed({
      id: "n1",
      peers: `n1=${address}`,
      data,
      thread: false,
      logger: silentLogger,
    });
    onTestFinished(() => db.close());
    await db.ready();

    const parts = await partsLoadedBy(`
      import { connect } from "quorate";
      import "quorate/client";
      import "quorate/kv";
      const db = connect({ endpoints: ["${address}"], timeoutMs: 30_000 });
      await db.put("key", 1);
      await db.get("key");
      await db.close();`);

    expect(parts).toEqual([]);
  });

  test("a program with a member and a simulation loads all three", async () => {
    const parts = await partsLoadedBy(`
      import { embed } from "quorate";
      import "quorate/sim";
      const db = await embed({ data: ${JSON.stringify(await temporaryFolder())}, thread: false });
      await db.close();`);

    expect(parts).toEqual(Object.keys(PARTS));
  });
});
