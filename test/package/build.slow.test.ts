/** Tests when `scripts/build.ts` runs the compiler and which files it keeps, in a small project whose compiler and bundler only copy a file. */

import { spawnSync } from "node:child_process";
import {
  cpSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { expect, test } from "vitest";
import { temporaryFolder } from "../tools/cli/support.ts";

const COMPILER = `
  const fs = require("node:fs");
  console.log("compiled");
  fs.cpSync("src/tools/cli/main.ts", "dist/src/tools/cli/main.js");
  fs.cpSync("sim/playground/build.ts", "dist/sim/playground/build.js");
  process.exitCode = fs.readFileSync("src/tools/cli/main.ts", "utf8") === "wrong" ? 2 : 0;`;

const BUNDLER = `
  import { cpSync } from "node:fs";
  cpSync("dist/src/tools", "dist/bundles/src/tools", { recursive: true });`;

async function smallProject() {
  const folder = await temporaryFolder();
  const program = join(folder, "dist/bundles/src/tools/cli/main.js");
  // Like a file that is put back from a copy, it seems older than each build.
  const write = (name: string, text: string): void => {
    mkdirSync(dirname(join(folder, name)), { recursive: true });
    writeFileSync(join(folder, name), text);
    utimesSync(join(folder, name), 0, 0);
  };
  const build = (): string => {
    const { status, stdout } = spawnSync(process.execPath, [join(folder, "scripts/build.ts")]);
    if (status !== 0) return "failed";
    return stdout.length > 0 ? `compiled ${readFileSync(program, "utf8")}` : "skipped";
  };
  cpSync(new URL("../../scripts/build.ts", import.meta.url), join(folder, "scripts/build.ts"));
  write("node_modules/typescript/bin/tsc", COMPILER);
  write("scripts/bundle.ts", BUNDLER);
  write("sim/playground/build.ts", "");
  write("package.json", '{ "type": "module", "exports": {} }');
  return { folder, program, write, build };
}

test("a build compiles only if a source, a setting or a result has changed, or the last build has failed", async () => {
  const { folder, program, write, build } = await smallProject();

  write("src/tools/cli/main.ts", "one");
  expect([build(), build()]).toEqual(["compiled one", "skipped"]);
  write("src/tools/cli/main.ts", "two");
  expect(build()).toBe("compiled two");
  write("tsconfig.json", "{}");
  expect(build()).toBe("compiled two");
  write("src/page/style.css", "a {}");
  expect(build()).toBe("compiled two");
  expect(readFileSync(join(folder, "dist/src/page/style.css"), "utf8")).toBe("a {}");
  rmSync(program);
  expect(build()).toBe("compiled two");
  write("src/tools/cli/main.ts", "wrong");
  expect([build(), build()]).toEqual(["failed", "failed"]);
});

test("a build removes the results of former sources, and the declarations that no entry point imports", async () => {
  const { folder, write, build } = await smallProject();
  write("package.json", '{ "exports": { ".": { "types": "./dist/src/index.d.ts" } } }');
  write("src/tools/cli/main.ts", "one");
  write("dist/src/index.d.ts", '/** import "./example.ts" */\nexport * from "./a.ts";');
  write("dist/src/a.d.ts", 'export type A = import("./b.ts").B;');
  for (const name of ["b.d.ts", "tools/cli/main.d.ts", "tools/cli/main.js.map", "former.js"])
    write(`dist/src/${name}`, "");

  build();

  const names = readdirSync(join(folder, "dist/src"), { recursive: true, encoding: "utf8" });
  expect(names.toSorted()).toEqual([
    "a.d.ts",
    "b.d.ts",
    "index.d.ts",
    "tools",
    "tools/cli",
    "tools/cli/main.js",
  ]);
});
