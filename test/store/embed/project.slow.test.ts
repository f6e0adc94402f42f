/** Tests `embed` among the other tools of a project: watchers, preloads, builds and the command line. */

import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { build } from "esbuild";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { defineModule, embed, table, type Embedded } from "../../../src/index.ts";
import { systemClock } from "../../../src/raft/interfaces/clock.ts";
import { readMemberInfo } from "../../../src/replicate/member/member-info.ts";
import { clientSettings, DEFAULT_ENDPOINTS } from "../../../src/tools/cli/arguments.ts";
import { LONG_TIMEOUT_MS, quorate, temporaryFolder } from "../../tools/cli/support.ts";
import { modulesIn } from "../../package/bundles.ts";
import { run } from "./application.ts";
import { Lines, nextThread, start, threeMembers } from "./members.ts";
import { ROOT } from "../../support/paths.ts";

test("messages that a watcher or an agent sends from the member's thread do not reach embed", async () => {
  const files = {
    "noisy.js": `
      import { parentPort } from "node:worker_threads";
      import { defineModule } from "quorate";

      parentPort.postMessage({ "watch:import": [import.meta.url] });
      parentPort.postMessage([{ type: "failed", code: "RAFT_CORRUPT", text: "forged" }]);
      export const noisy = defineModule("noisy", { tables: {}, commands: {} });`,
    "main.js": `
      import { embed } from "quorate";

      const db = await embed({ modules: new URL("./noisy.js", import.meta.url) });
      console.log((await db.increment("count")).value);
      await db.close();`,
  };

  expect(await run(files, "main.js")).toBe("1");
});

test("messages that an agent sends to the member's thread do not reach the member", async () => {
  const next = nextThread();
  const db = await start({ data: await temporaryFolder(), thread: true });
  await db.ready();
  const { currentTerm } = await db.member.status();

  for (const message of ["stop", { profile: true }, null]) (await next).postMessage(message, []);

  await db.put("key", 1);
  expect(await db.member.status()).toMatchObject({ currentTerm });
});

describe("the data folder", () => {
  test("it has no file that a watcher takes for source, and Git ignores it", async () => {
    const project = await temporaryFolder();
    const data = join(project, "quorate-data");
    await start({ data });
    // This call returns when the member info is there.
    await start({ data });

    const names = readdirSync(data, { recursive: true, encoding: "utf8" });

    expect(names.filter((name) => /\.(?:json|[cm]?[jt]sx?)$/.test(name))).toEqual([]);
    expect(readFileSync(join(data, ".gitignore"), "utf8")).toBe("*\n");
  });

  test("a folder with other files of the user gets no .gitignore", async () => {
    const data = await temporaryFolder();
    writeFileSync(join(data, "main.js"), "");

    await start({ data });

    expect(existsSync(join(data, ".gitignore"))).toBe(false);
  });
});

/** Bootstraps a cluster of one, and returns the options that start its folder with peers. */
async function bootstrappedAlone(use: (db: Embedded) => Promise<unknown>) {
  const { optionsOf } = await threeMembers();
  const db = await start({ data: optionsOf(1).data });
  await db.ready();
  await use(db);
  await db.close();
  return optionsOf;
}

describe("a cluster of one that gets peers", () => {
  test("an unused one is moved aside with a warning, also if several processes start", async () => {
    const optionsOf = await bootstrappedAlone(async (db) => {
      void db.queue("mail").work(() => undefined);
      void db.cron("report", "0 0 29 2 *", () => undefined);
      await db.grantLease();
      await db.get("key");
      await vi.waitFor(
        async () => expect((await db.listSchedules())[0]?.next).toBeDefined(),
        LONG_TIMEOUT_MS,
      );
    });
    const [{ data }, logger] = [optionsOf(1), new Lines()];
    const guard = readFileSync(join(data, "guard"));

    const [db] = await Promise.all([1, 1, 1, 2, 3].map((n) => start({ ...optionsOf(n), logger })));

    expect(await db?.listSchedules()).toEqual([]);
    const [aside, ...others] = logger.text.match(/(?<=was moved to )[^,]+/g) ?? [];
    expect([readFileSync(join(aside ?? "", "guard")), others]).toEqual([guard, []]);
  });

  test("an unused one is moved aside although its module has a version and an index", async () => {
    const { optionsOf } = await threeMembers();
    const [{ data }, logger] = [optionsOf(1), new Lines()];
    const users = table<{ mail: string }>().unique("byMail", "mail");
    const shop = defineModule("shop", { version: 1, tables: { users } });
    const alone = await start({ data, modules: [shop] });
    await alone.waitForRelease();
    await alone.close();

    await start({ ...optionsOf(1), logger });

    expect(logger.text).toContain("was moved to");
  });

  test.each<[string, (db: Embedded) => Promise<unknown>]>([
    ["a key that was deleted", (db) => db.put("key", 1).then(() => db.delete("key"))],
    ["a job", (db) => db.queue("mail").enqueue(1)],
    [
      "a schedule with data",
      (db) => db.schedule("invoice", { cron: "0 0 29 2 *", queue: "mail", data: 42 }),
    ],
    ["a lock that was released", (db) => db.lock("report").run(() => undefined)],
    [
      "a job of a schedule",
      (db) => new Promise((resolve) => void db.cron("tick", { everyMs: 1000 }, resolve)),
    ],
  ])("one that had %s is refused", async (_, use) => {
    const optionsOf = await bootstrappedAlone(use);

    await expect(start(optionsOf(1))).rejects.toMatchObject({ code: "RAFT_WRONG_CLUSTER" });
  });

  test("a move that fails leaves no state without its log", async () => {
    const optionsOf = await bootstrappedAlone(() => Promise.resolve());
    const { data } = optionsOf(1);
    const wallTime = vi.spyOn(systemClock, "wallTime").mockReturnValue(1);
    onTestFinished(() => wallTime.mockRestore());
    mkdirSync(join(data, "unused-1"));
    writeFileSync(join(data, "unused-1/state"), "in the way");

    await expect(start(optionsOf(1))).rejects.toMatchObject({ code: "RAFT_STORAGE_FAILED" });

    expect(readdirSync(data)).toEqual(expect.arrayContaining(["guard", "log", "state"]));
  });

  test("one whose log is lost keeps its state, also after a refused start", async () => {
    const optionsOf = await bootstrappedAlone((db) => db.put("key", 1));
    const { data } = optionsOf(1);
    for (const name of ["guard", "log"]) rmSync(join(data, name), { recursive: true });
    await expect(start({ data })).rejects.toMatchObject({ code: "RAFT_CORRUPT" });

    await start(optionsOf(1));

    expect(readdirSync(data).join()).not.toContain("unused-");
  });

  test("one that still runs is refused", async () => {
    const { optionsOf } = await threeMembers();
    await start({ data: optionsOf(1).data });

    await expect(start(optionsOf(1))).rejects.toMatchObject({ code: "RAFT_WRONG_CLUSTER" });
  });

  test("one that was bootstrapped from a backup is refused", async () => {
    const backup = join(await temporaryFolder(), "backup");
    const optionsOf = await bootstrappedAlone(async (db) => {
      await db.put("key", 1);
      await quorate("backup", backup, "--endpoints", (await db.member.status()).address);
    });
    const { data } = optionsOf(1);
    rmSync(data, { recursive: true });
    expect(await quorate("bootstrap", "--data", data, "--backup", backup)).toMatchObject({
      code: 0,
    });

    await expect(start(optionsOf(1))).rejects.toMatchObject({ code: "RAFT_WRONG_CLUSTER" });
  });
});

describe("preloads", () => {
  const files = {
    "chdir.cjs": 'process.chdir(".");',
    "loader.cjs": 'require.extensions[".shop"] = require.extensions[".js"];',
    "real.shop": 'exports.shop = require("quorate").defineModule("shop", {});',
    "shop.cjs": 'module.exports = require("./real");',
    "main.js": `
      import { embed } from "quorate";
      const db = await embed({ modules: process.argv[2] }).catch(({ code, message }) => console.log(code, message));
      if (db) console.log("started");
      await db?.close();`,
  };

  test("the thread runs none from the command line or from NODE_OPTIONS, whatever other flags there are", async () => {
    vi.stubEnv("NODE_OPTIONS", '--max-old-space-size=500 --require "./chdir.cjs"');
    onTestFinished(() => void vi.unstubAllEnvs());
    const flags = [
      "--stack-size=900",
      "-r",
      "./chdir.cjs",
      "--title",
      "shop",
      "--import=./chdir.cjs",
    ];

    expect(await run(files, ...flags, "main.js")).toBe("started");
  });

  test("the thread does not start again with them if its code has loaded", async () => {
    const project = {
      ...files,
      "twice.js": `
        import { defineModule } from "quorate";
        export const [first, second] = [defineModule("shop", {}), defineModule("shop", {})];`,
      "main.js": `
        import { embed } from "quorate";
        let threads = 0;
        process.on("worker", () => (threads += 1));
        await embed({ modules: "twice.js" }).catch(({ code }) => console.log(code, threads));`,
    };

    const output = await run(project, "-r", "./loader.cjs", "main.js");

    expect(output).toBe("RAFT_INVALID_OPTION 1");
  });

  test("the thread runs them if the modules need a loader, and an error names them", async () => {
    const loader = ["--require", "./loader.cjs"];

    expect(await run(files, ...loader, "main.js", "shop.cjs")).toBe("started");
    expect(await run(files, ...loader, "-r", "./chdir.cjs", "main.js", "shop.cjs")).toMatch(
      /^RAFT_INVALID_OPTION cannot load the modules[^]*preloads .*-r \.\/chdir\.cjs.*process\.chdir/,
    );
  });
});

test("the commands find a running member through its folder, but not a killed one", async () => {
  const data = await temporaryFolder();
  const db = await start({ data });
  await db.put("key", "found");
  await vi.waitFor(() => expect(readMemberInfo(data)?.role).toBe("leader"), LONG_TIMEOUT_MS);
  vi.stubEnv("QUORATE_DATA", data);
  onTestFinished(() => void vi.unstubAllEnvs());

  expect(await quorate("kv", "get", "key")).toMatchObject({ code: 0, stdout: "found" });
  const { pid } = spawnSync(process.execPath, ["--version"]);
  writeFileSync(join(data, "member"), JSON.stringify({ ...readMemberInfo(data), pid }));
  expect(clientSettings({}).endpoints).toEqual(DEFAULT_ENDPOINTS);
});

test.each([
  ["JavaScript", "js", []],
  ["TypeScript under tsx", "ts", [createRequire(import.meta.url).resolve("tsx/cli")]],
])("a CommonJS program in %s names its modules by a path", async (_, extension, loader) => {
  const files = {
    "package.json": "{}",
    [`shop.${extension}`]:
      'module.exports = { shop: require("quorate").defineModule("shop", { commands: { one: () => 1 } }) };',
    [`main.${extension}`]: `
      require("quorate").embed({ modules: __dirname + "/shop" }).then(async (db) => {
        console.log(await db.use(require("./shop").shop).one());
        await db.close();
      });`,
  };

  expect(await run(files, ...loader, `main.${extension}`)).toBe("1");
});

describe("bundlers", () => {
  test("a bundler that evaluates the constants of Turbopack finds no path to native code, and has no warning", async () => {
    const { metafile, warnings } = await build({
      stdin: { contents: 'export * from "quorate";', resolveDir: ROOT },
      define: { "process.turbopack": "true" },
      bundle: true,
      platform: "node",
      format: "esm",
      metafile: true,
      write: false,
    });

    const inputs = Object.keys(metafile.inputs)
      .filter((path) => path !== "<stdin>")
      .flatMap((path) => [path, ...modulesIn(path)]);
    expect(inputs).toContainEqual(expect.stringMatching(/embed\/embed\.js$/));
    expect(inputs.filter((path) => /libc\.js|start-thread|level/.test(path))).toEqual([]);
    expect(warnings).toEqual([]);
  });

  test("embed names the setting if it runs in a bundle of webpack", async () => {
    vi.stubGlobal("__webpack_require__", () => undefined);
    onTestFinished(() => void vi.unstubAllGlobals());

    await expect(start({ data: await temporaryFolder() })).rejects.toThrow(
      "serverExternalPackages",
    );
  });

  test("embed asks for a path if a bundler has replaced the URL of the modules", async () => {
    const modules = Object.create(URL.prototype, {
      href: { value: "/_next/static/media/shop.ts" },
    }) as URL;

    await expect(embed({ modules })).rejects.toThrow("pass the path of their source file");
  });
});
