/** Tests what `npm pack` puts into the package, and what a program loads from it. */

import { execFile } from "node:child_process";
import { globSync, readFileSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { embed } from "../../src/index.ts";
import { silentLogger } from "../../src/raft/util/logging.ts";
import { freePorts, quorate, temporaryFolder } from "../tools/cli/support.ts";
import { modulesIn } from "./bundles.ts";
import { ROOT } from "../support/paths.ts";

/** Limits for `node_modules/quorate`. A file takes whole blocks on the disk. */
const MAX_FILES = 650;
const MAX_BYTES = 8_100_000;
const BLOCK_BYTES = 4096;

interface Manifest {
  readonly scripts: Record<string, string>;
  readonly bin: Record<string, string>;
  readonly dependencies: Record<string, string>;
  readonly peerDependencies: Record<string, string>;
  readonly exports: Record<string, string | Record<string, string>>;
}

interface PackedFile {
  readonly path: string;
  readonly size: number;
}

const textOf = (path: string): string => readFileSync(join(ROOT, path), "utf8");
const manifest = JSON.parse(textOf("package.json")) as Manifest;

async function outputOf(program: string, ...operands: readonly string[]): Promise<string> {
  return (await promisify(execFile)(program, operands, { cwd: ROOT })).stdout;
}

async function exportsOf(paths: readonly string[]): Promise<unknown> {
  const program = `
    const modules = await Promise.all(${JSON.stringify(paths)}.map((path) => import(path)));
    console.log(JSON.stringify(modules.map(Object.keys)));`;
  return JSON.parse(await outputOf(process.execPath, "--input-type=module", "--eval", program));
}

test("npm runs no script when it installs the packed file, and builds the package when it installs from git", () => {
  const scripts = Object.keys(manifest.scripts);
  expect(
    scripts.filter((name) => /^(?:pre|post)?(?:install|prepare)$|^prepublish$/.test(name)),
  ).toEqual(["prepare"]);
});

test("only the dependencies whose internals or exact bytes the package needs are pinned, and it imports them itself", () => {
  const pinned = Object.entries(manifest.dependencies).filter(([, range]) => /^\d/.test(range));
  expect(pinned.map(([name]) => name)).toEqual(["classic-level", "koffi", "msgpackr"]);
  // `level` accepts any classic-level 3.x, so it would bypass the pin.
  const sources = globSync("src/**/*.ts", { cwd: ROOT });
  expect(sources.filter((path) => /(?:from |import\()"level"/.test(textOf(path)))).toEqual([]);
});

test("each entry point has the same exports as its module", async () => {
  const bundles = Object.values(manifest.exports).flatMap((entry) =>
    typeof entry === "string" ? [] : (entry["default"] ?? []),
  );

  const expected = await exportsOf(bundles.map((path) => path.replace("/bundles/", "/")));

  expect(expected).toContainEqual(expect.arrayContaining(["embed"]));
  expect(await exportsOf(bundles)).toEqual(expected);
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
      "dist/bundles/src/store/embed/thread-main.js",
      "dist/bundles/src/tools/dashboard/page/index.html",
      "dist/bundles/sim/simulator/report/page/script.js",
      "dist/bundles/sim/main.js",
      "dist/bundles/bench/main.js",
      "bench/etcd/load/main.go",
      "bench/etcd/member/main.go",
      "dist/bundles/playground.html",
    ];
    const needed = [...entries, ...Object.values(manifest.bin), ...others];
    expect(needed.filter((path) => !isPacked(join(path)))).toEqual([]);
  });

  test("the package has each module only once, in a bundle", () => {
    const scripts = files.map(({ path }) => path).filter((path) => /^dist\/.*\.js$/.test(path));
    const modules = scripts.flatMap((path) => modulesIn(join(ROOT, path)));

    expect(scripts.filter((path) => !path.startsWith("dist/bundles/"))).toEqual([]);
    expect(modules).toContain("dist/src/raft/errors.js");
    expect(modules.filter((path, at) => modules.indexOf(path) !== at)).toEqual([]);
  });

  test("the packed modules and declarations import only packed files", () => {
    const imported = /^(?!\s*(?:\*|\/[/*])).*?(?:from |import |import\()"(\.[^"]+)"/gm;
    expect(broken(/^dist\/.*\.js$/, imported)).toEqual([]);
    expect(broken(/\.d\.ts$/, imported, (name) => name.replace(/\.[jt]s$/, ".d.ts"))).toEqual([]);
  });

  test("the bundles import only modules of Node and dependencies of the package", () => {
    const imported = /^(?:import|export) (?:.* from )?"(?!\.|node:)((?:@[^/]+\/)?[^/"]+)/gm;
    const names = files
      .filter(({ path }) => /^dist\/.*\.js$/.test(path))
      .flatMap(({ path }) => [...textOf(path).matchAll(imported)].map(([, name = ""]) => name));

    expect(names).toContain("commander");
    const declared = { ...manifest.dependencies, ...manifest.peerDependencies };
    expect(names.filter((name) => !(name in declared))).toEqual([]);
  });

  test("the package has the index of the documents, but not the reports for contributors or the code of the site", () => {
    const paths = ["docs/README.md", "docs/contributing", "docs/.vitepress"];
    expect(paths.filter(isPacked)).toEqual(["docs/README.md"]);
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
    session.post("Debugger.enable");
    console.log(process.report.getReport().sharedObjects.join("\\n"));`;

  const PARTS = {
    LevelDB: /\/classic-level\//,
    koffi: /\/koffi\//,
    // A bundler follows the name of koffi in this file, even if nothing calls it.
    "loader of koffi": /^dist\/src\/raft\/util\/platform\./,
    "native code": /\.node$/,
    simulator: /^dist\/sim\//,
    benchmark: /^dist\/bench\//,
    library: /^dist\/src\/(core\/|tables\/|raft\/((node|cluster|storage)\/|util\/metrics))/,
    member: /^dist\/src\/(raft\/server|store\/((\w+\/)?(member|state)\b|metrics|embed\/member))/,
    "two-phase commit": /^dist\/src\/integrations\/two-phase\//,
    adapters: /^dist\/src\/integrations\/adapters\//,
    tracing: /\/@opentelemetry\/|\/integrations\/traces\/|\/client\/traces\./,
    store: /^dist\/src\/store\//,
  };

  /** Returns the names of the parts that a program loads, and the number and the size of its bundles. */
  async function loadedBy(program: string) {
    const options = ["--input-type=module", "--eval", program + LIST_SCRIPTS];
    const paths = (await outputOf(process.execPath, ...options)).split("\n");
    const bundles = paths.filter((path) => path.includes("/dist/bundles/"));
    const modules = bundles.flatMap((url) => modulesIn(new URL(url)));
    const parts = Object.entries(PARTS).flatMap(([name, pattern]) =>
      [...paths, ...modules].some((path) => pattern.test(path)) ? name : [],
    );
    const bytes = bundles.reduce((sum, url) => sum + statSync(new URL(url)).size, 0);
    return { parts, bundles: bundles.length, bytes };
  }

  test("quorate/raft loads only the library", async () => {
    const { parts, bytes } = await loadedBy('import "quorate/raft";');

    expect(parts).toEqual(["loader of koffi", "library"]);
    expect(bytes).toBeLessThan(1_050_000);
  });

  test("a program with replicate and its metrics loads nothing of the store", async () => {
    const { parts } = await loadedBy(`
      import { Metrics, replicate } from "quorate/raft";
      const metrics = new Metrics();
      const list = await replicate({ name: "test", initial: [], commands: { push: (all, n) => all.push(n) }, data: ${JSON.stringify(await temporaryFolder())} });
      await list.propose("push", 1);
      if (!/^quorate_leader.* 1$/m.test(metrics.text())) process.exit(1);
      await list.close();`);

    expect(parts).toEqual(["koffi", "loader of koffi", "native code", "library", "member"]);
  });

  test("a client that writes and reads loads no native code and no code of a member", async () => {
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

    const { parts, bytes } = await loadedBy(`
      import { connect } from "quorate";
      const db = connect({ endpoints: ["${address}"], timeoutMs: 30_000 });
      await db.put("key", 1);
      await db.get("key");
      await db.close();`);

    expect(parts).toEqual(["store"]);
    expect(bytes).toBeLessThan(800_000);
  });

  test("quorate/integrations leads a bundler to no native code", async () => {
    const list = `await import("quorate/integrations");${LIST_SCRIPTS}`;
    const paths = await outputOf(process.execPath, "--input-type=module", "--eval", list);
    const modules = paths
      .match(/^.*\/dist\/bundles\/.*/gm)
      ?.flatMap((url) => modulesIn(new URL(url)));

    expect(modules).toContain("dist/src/integrations/http/server.js");
    expect(modules?.filter((path) => /\/(?:libc|level)/.test(path))).toEqual([]);
  });

  test("a service with a member loads at most 55 files of the package, and neither the simulator nor the benchmark", async () => {
    const { bundles, parts } = await loadedBy(`
      import { embed } from "quorate";
      const db = await embed({ data: ${JSON.stringify(await temporaryFolder())}, thread: false });
      await db.close();`);

    expect(bundles).toBeLessThanOrEqual(55);
    expect(parts).not.toContain("simulator");
    expect(parts).not.toContain("benchmark");
    expect(parts).not.toContain("tracing");
  });

  test("the help of the command lists the simulator and the benchmark, and loads neither", async () => {
    const { parts } = await loadedBy(`
      process.argv = ["node", "quorate", "--help"];
      await import("./${manifest.bin["quorate"]}");`);

    expect(parts).toEqual([]);
    expect((await quorate("--help")).stdout).toMatch(/^ +sim +\w.*\n +bench +\w/m);
  });

  test("a program with a member, a simulation and code of the benchmark loads all parts", async () => {
    const { parts } = await loadedBy(`
      import { embed } from "quorate";
      import "quorate/integrations";
      import "quorate/opentelemetry";
      import "quorate/sim";
      import "./dist/bundles/bench/quorate/counter-module.js";
      const db = await embed({ data: ${JSON.stringify(await temporaryFolder())}, thread: false });
      await db.close();`);

    expect(parts).toEqual(Object.keys(PARTS));
  });
});
