// Compiles and bundles the sources into `dist`, unless they are the same as in the last build. Most scripts of the package begin with
// this one. It compares contents, because `tsc --build` misses a file that is replaced by an older one.

import { spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import {
  chmodSync,
  cpSync,
  existsSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { dirname, join, relative } from "node:path";

const DASHBOARD = "src/tools/dashboard/page";
const PROJECTS = ["tsconfig.json", DASHBOARD];
const FOLDERS = ["src", "sim", "bench"];
/** The playground contains some of these known bugs. */
const MUTANTS = "test/mutants";
/** Files of the pages for browsers, which the compiler does not copy. */
const ASSETS = /\.(?:html|css)$/;
const PROGRAM = "dist/bundles/src/tools/cli/main.js";
const STAMP = "dist/build.sha256";

/** Returns the files in these folders that match `pattern`. */
function filesIn(folders: readonly string[], pattern: RegExp): string[] {
  return folders
    .filter((folder) => existsSync(folder))
    .flatMap((folder) =>
      readdirSync(folder, { recursive: true, encoding: "utf8" }).map((name) => join(folder, name)),
    )
    .filter((path) => pattern.test(path) && !path.includes("node_modules"))
    .toSorted();
}

/** Returns a hash of the names and contents of these files. */
function hashOf(files: readonly string[]): string {
  const hash = createHash("sha256");
  for (const path of files)
    if (existsSync(path)) hash.update(`\0${path}\0`).update(readFileSync(path));
  return hash.digest("hex");
}

/** Returns the declarations that the entry points of the package import, directly or not. */
function publicDeclarations(): Set<string> {
  const entries = Object.values<{ types?: string }>(
    JSON.parse(readFileSync("package.json", "utf8")).exports,
  );
  const found = new Set(entries.flatMap(({ types }) => (types === undefined ? [] : join(types))));
  // The loop also visits the paths that it adds.
  for (const path of found) {
    const code = readFileSync(path, "utf8").replaceAll(/^\s*\/\*\*.*?\*\//gms, "");
    for (const [, name] of code.matchAll(/(?:from |import |import\()"(\.[^"]+)\.[jt]s"/g))
      found.add(join(dirname(path), `${name}.d.ts`));
  }
  return found;
}

/** Removes the files that do not belong into the package: the results of former sources, and declarations that users cannot import. */
function removeUnused(folders: readonly string[]): void {
  const declarations = publicDeclarations();
  for (const path of filesIn(folders, /\.\w+$/)) {
    const source = relative("dist", path);
    const hasSource = existsSync(source) || existsSync(source.replace(/\.js$/, ".ts"));
    if (!hasSource && !declarations.has(path)) rmSync(path, { force: true });
  }
}

/** Indents the declarations with tabs, like the bundles. Inferred types are deeply nested, so that makes the package smaller. */
function compactDeclarations(): void {
  for (const path of publicDeclarations()) {
    const text = readFileSync(path, "utf8");
    writeFileSync(
      path,
      text.replaceAll(/^(?: {4})+/gm, ({ length }) => "\t".repeat(length / 4)),
    );
  }
}

/** Runs a script, and ends the build if the script fails. */
function run(...args: readonly string[]): void {
  const { status } = spawnSync(process.execPath, args, { stdio: "inherit" });
  if (status !== 0) process.exit(status ?? 1);
}

process.chdir(join(import.meta.dirname, ".."));
const settings = ["package.json", "package-lock.json", "tsconfig.json"];
const assets = filesIn(FOLDERS, ASSETS);
const sources = hashOf([
  ...settings,
  ...assets,
  ...filesIn([...FOLDERS, MUTANTS, "scripts"], /\.(?:tsx?|json)$/),
]);
const built = FOLDERS.map((folder) => join("dist", folder));
const stamp = () =>
  `${sources} ${hashOf(filesIn([...built, "dist/bundles"], /\.(?:js|ts|html|css)$/))}`;

if (!existsSync(STAMP) || readFileSync(STAMP, "utf8") !== stamp()) {
  rmSync(STAMP, { force: true });
  for (const project of PROJECTS) run("node_modules/typescript/bin/tsc", "--project", project);
  rmSync(join("dist", DASHBOARD), { recursive: true, force: true });
  for (const path of assets) cpSync(path, join("dist", path));
  removeUnused(built);
  compactDeclarations();
  run("scripts/bundle.ts");
  run("dist/sim/playground/build.js");
  chmodSync(PROGRAM, 0o755);
  writeFileSync(STAMP, stamp());
}
