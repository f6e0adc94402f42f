/** Imitates with Node alone what other runtimes, test runners and bundlers do. `installed.separate.test.ts` uses the real ones. */

import { execFile } from "node:child_process";
import { cp, mkdir, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, onTestFinished, test, vi } from "vitest";
import { simulate } from "../../sim/user-code/index.ts";
import { jsonCommand, jsonState } from "../../src/raft/index.ts";
import { stateMachineConformance } from "../../src/store/testing/index.ts";
import { Journal } from "../support/journal.ts";
import { temporaryFolder } from "../tools/cli/support.ts";
import { ROOT } from "../support/paths.ts";

const counter = () =>
  jsonState({
    name: "test",
    initial: { total: 0 },
    commands: { add: (state, add: number) => (state.total += add) },
  });

const commands = () => Array.from({ length: 20 }, (_, add) => Buffer.from(`${add}`));

const simulateCounter = () =>
  simulate({
    runs: 1,
    seed: 4,
    stateMachine: counter,
    workload: async ({ propose }) => {
      await propose(jsonCommand("add", 1));
    },
    atEnd: () => undefined,
  });

function useFakeTimers(): void {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
}

test("the sorted map works if vitest transforms the package, as it does with a linked one", async () => {
  // Because of the query, vitest loads this file itself, even if other tests use the built code.
  const path = "../../src/raft/util/sorted-map.ts?source";
  const { SortedMap } = await import(path);
  expect(new SortedMap([[1, "a"]]).get(1)).toBe("a");
});

test("fake timers do not change a simulation", async () => {
  const { hash } = await simulateCounter();

  useFakeTimers();

  expect(await simulateCounter()).toMatchObject({ hash });
});

test("the conformance suite for state machines ends under fake timers", async () => {
  const cases = stateMachineConformance(
    { create: () => new Journal(), commands, queries: () => [undefined] },
    1,
  );
  useFakeTimers();

  for (const { run } of cases) await run();

  expect(cases).not.toEqual([]);
});

test("the conformance suite sends the author of a definition to simulate", async () => {
  const [first] = stateMachineConformance({
    create: counter,
    commands,
    queries: () => [undefined],
  });

  await expect(first?.run()).rejects.toThrow("test a definition with simulate or scenario");
  expect((await simulateCounter()).hash).toBeTypeOf("string");
});

/** Opens a log and tables with the built code in `library`, in another process. Returns a line for each of them. */
async function openIn(library: string, options: readonly string[] = []): Promise<string[]> {
  const folder = await temporaryFolder();
  const script = join(folder, "open.mjs");
  await writeFile(
    script,
    `import { fileStorage, levelTables } from "${library}/dist/src/raft/index.js";
     const print = ({ code, message }) => console.log(code, message);
     await fileStorage("${folder}/data").open({ clusterName: "c", name: "n1", stateMachine: "m", newStorageId: "0".repeat(32) }).catch(print);
     await levelTables("${folder}/state").durable.open("store").catch(print);
     process.exit(0);`,
  );
  const { stdout } = await promisify(execFile)(process.execPath, [...options, script]);
  return stdout.trimEnd().split("\n");
}

const isNeeded = (path: string): boolean => !/\.(?:map|ts)$|\/(?:kv|cli|dashboard)$/.test(path);

/** Copies the built code to a place where it finds only these packages, like a bundle. */
async function libraryWith(...packages: readonly string[]): Promise<string> {
  const library = await temporaryFolder();
  await cp(join(ROOT, "dist/src"), join(library, "dist/src"), {
    recursive: true,
    filter: isNeeded,
  });
  await writeFile(join(library, "package.json"), '{ "type": "module" }');
  await mkdir(join(library, "node_modules"));
  for (const name of ["msgpackr", "sorted-btree", ...packages])
    await symlink(join(ROOT, "node_modules", name), join(library, "node_modules", name));
  return library;
}

const mustBeExternal = (name: string): unknown =>
  expect.stringMatching(new RegExp(`^RAFT_UNSUPPORTED .*${name}.*--external:quorate`));

test("a member without koffi says that a bundle must leave quorate external", async () => {
  const lines = await openIn(await libraryWith("classic-level"));
  expect(lines).toEqual([mustBeExternal("koffi"), mustBeExternal("koffi")]);
});

test("a member whose koffi lacks its binary says which files to deploy", async () => {
  const library = await libraryWith("classic-level");
  await cp(join(ROOT, "node_modules/koffi"), join(library, "node_modules/koffi"), {
    recursive: true,
  });

  const [line] = await openIn(library);

  expect(line).toMatch(/^RAFT_UNSUPPORTED .*node_modules\/@koromix$/);
});

test("tables without classic-level say that a bundle must leave quorate external", async () => {
  expect(await openIn(await libraryWith("koffi"))).toEqual([mustBeExternal("classic-level")]);
});

test.each(["missing", "for another system"])(
  "tables say how to compile classic-level if its binary is %s",
  async (kind) => {
    const library = await libraryWith("koffi", "abstract-level", "module-error", "node-gyp-build");
    const name = "node_modules/classic-level";
    await cp(join(ROOT, name), join(library, name), {
      recursive: true,
      filter: (path) => !/(?:prebuilds|deps)$/.test(path),
    });
    const binary = `node_modules/classic-level/prebuilds/${process.platform}-${process.arch}/classic-level.node`;
    if (kind !== "missing") await cp(join(ROOT, "LICENSE"), join(library, binary));

    expect(await openIn(library)).toEqual([
      expect.stringMatching(/^RAFT_UNSUPPORTED .*npm rebuild classic-level/),
    ]);
  },
);

test("a member that Node's permission model restricts says how to start it", async () => {
  const flags = process.allowedNodeEnvironmentFlags;
  const permission = flags.has("--permission") ? "--permission" : "--experimental-permission";
  const advice: unknown = expect.stringMatching(/^RAFT_UNSUPPORTED .*without --permission/);

  expect(await openIn(ROOT, [permission, "--allow-fs-read=*"])).toEqual([advice, advice]);
  const withoutAddons = [permission, "--allow-fs-read=*", "--allow-fs-write=*"];
  expect(await openIn(ROOT, withoutAddons)).toEqual([advice, advice]);
});
