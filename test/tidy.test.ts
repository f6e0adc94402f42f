/** Checks the purity of the source code, and other rules that the linter cannot check. */

import { globSync, readdirSync, readFileSync } from "node:fs";
import { join, posix, relative, sep } from "node:path";
import { expect, test } from "vitest";
import { ROOT } from "./support/paths.ts";

const LIBRARY = ["raft/", "replicate/", "tables/", "migrations/", "core/"];

interface Source {
  readonly path: string;
  readonly text: string;
}

function sourcesIn(folder: string): Source[] {
  return filesIn(folder, /\.tsx?$/);
}

function filesIn(folder: string, pattern: RegExp): Source[] {
  return readdirSync(join(ROOT, folder), { recursive: true, encoding: "utf8" })
    .filter((name) => pattern.test(name) && !name.includes("node_modules"))
    .map((name) => join(ROOT, folder, name))
    .map((path) => ({
      path: relative(ROOT, path).split(sep).join("/"),
      text: readFileSync(path, "utf8"),
    }));
}

interface Import {
  readonly target: string;
  readonly isType: boolean;
}

/** Returns the imports of the project's own files, with paths relative to the root. */
function importsOf({ path, text }: Source): Import[] {
  const statements =
    /^(?:import|export) (type )?(?:[^;"]*? from )?"(\.[^"]+)";|import\("(\.[^"]+)"\)/gm;
  return [...text.matchAll(statements)]
    .map(([, type, from, dynamic]) => ({
      target: relative(ROOT, join(ROOT, path, "..", from ?? dynamic ?? ""))
        .split(sep)
        .join("/"),
      isType: type !== undefined,
    }))
    .filter(({ target }) => !target.startsWith(".."));
}

/** The source files of the `exports` in `package.json`. */
const ENTRY_POINTS: readonly string[] = [
  ...readFileSync(join(ROOT, "package.json"), "utf8").matchAll(
    /"default": "\.\/dist\/bundles\/(.*)\.js"/g,
  ),
].map(([, path]) => `${path}.ts`);

const OF_LIBRARY = new RegExp(`^src/(?:${LIBRARY.join("|")})`);

/** Returns the names that a file imports or exports from other files of the project, each after the path of its file. */
function namesIn({ path, text }: Source): string[] {
  const statements =
    /^(?:import|export) (?:type )?([^;"]*?) from "(\.[^"]+)";|import\("(\.[^"]+)"\)/gm;
  return [...text.matchAll(statements)].flatMap(([, list = "*", from, dynamic]) =>
    (list.replaceAll(/\btype | as \w+/g, "").match(/[\w*]+/g) ?? []).map(
      (name) => `${posix.join(path, "..", from ?? dynamic ?? "")}: ${name}`,
    ),
  );
}

test("the store uses of Raft only public names, codecs, helpers, and exactly the names in raft/extensions.ts", () => {
  const all = sourcesIn("src");
  const namesOf = (paths: readonly string[]): string[] =>
    all.filter(({ path }) => paths.includes(path)).flatMap(namesIn);
  const isPublic = new Set(
    namesOf(ENTRY_POINTS.filter((path) => /^src\/(?:index|raft|core|store\/testing)/.test(path))),
  );
  const used = ["src/store", "src/integrations", "src/migrations/store"]
    .flatMap(sourcesIn)
    .flatMap(namesIn)
    .filter(
      (name) =>
        OF_LIBRARY.test(name) &&
        !/^src\/(?:raft\/(?:codec\/|util\/|errors)|migrations\/store)/.test(name) &&
        !isPublic.has(name),
    );

  expect([...new Set(used)].toSorted()).toEqual(namesOf(["src/raft/extensions.ts"]).toSorted());
});

const isState = (path: string): boolean => /^src\/store\/(?:\w+\/)?state[./]/.test(path);

test("the replicated state and the code that it loads reach no clock, logger, timer, randomness or time zone", () => {
  const forbidden =
    /\/(clock|logger|logging|waiting|scope|random|channels|state-machine|cron)\.ts$/;
  const impure =
    /\b(Date\.now|Date\(\)|Intl|toLocale|localeCompare|Math\.random|set(Timeout|Interval|Immediate)|new Promise|(performance|process|console)\.)|random(UUID|Int|Bytes)|node:(?!buffer|crypto|net|util|zlib)/;
  const all = new Map(sourcesIn("src").map((source) => [source.path, source]));
  const reached = new Set([...all.keys()].filter(isState));
  const wrong: string[] = [];
  // The loop also visits the paths that it adds.
  for (const path of reached) {
    const source = all.get(path) as Source;
    const [found] = impure.exec(withoutComments(source.text)) ?? [];
    if (found !== undefined) wrong.push(`${path}: ${found}`);
    for (const { target, isType } of importsOf(source)) {
      if (isType && !isState(path)) continue;
      if (forbidden.test(target)) wrong.push(`${path} -> ${target}`);
      else if (!isType) reached.add(target);
    }
  }
  expect(wrong).toEqual([]);
});

/** Returns the units that are in a cycle of imports. `unitOf` returns the unit to which a file belongs. */
function unitsInCycles(sources: readonly Source[], unitOf: (path: string) => string): string[] {
  const imports = new Map<string, string[]>();
  for (const source of sources) {
    const unit = unitOf(source.path);
    const targets = importsOf(source).map(({ target }) => unitOf(target));
    imports.set(unit, [...(imports.get(unit) ?? []), ...targets.filter((each) => each !== unit)]);
  }
  // Units that import no remaining unit, or that none imports, are in no cycle. Only units of cycles remain.
  for (let before = Infinity; imports.size < before;) {
    before = imports.size;
    const imported = new Set([...imports.values()].flat());
    for (const [unit, targets] of imports) {
      if (!imported.has(unit) || !targets.some((target) => imports.has(target))) {
        imports.delete(unit);
      }
    }
  }
  return [...imports.keys()];
}

test("the imports in raft/node and raft/cluster run one way, also if each of their folders counts as one file", () => {
  const sources = ["src/raft/node", "src/raft/cluster"].flatMap(sourcesIn);
  const cycles = unitsInCycles(sources, (path) => path.split("/", 4).join("/"));
  expect(cycles).toEqual([]);
});

test("the core uses no clock, timers, promises, randomness or Node modules", () => {
  const impure =
    /\b(Date|Math\.random|setTimeout|setInterval|setImmediate|process\.|Promise|await|async)\b|node:/;
  const wrong = sourcesIn("src/core").flatMap(({ path, text }) =>
    withoutComments(text)
      .split("\n")
      .filter((line) => impure.test(line))
      .map((line) => `${path}: ${line.trim()}`),
  );
  expect(wrong).toEqual([]);
});

test("commands print only through terminal.ts, which escapes control characters", () => {
  const printing = sourcesIn("src/tools/cli").filter(({ text }) =>
    /process\.std(out|err)\.write|console\.|styleText/.test(text),
  );
  expect(printing.map(({ path }) => path)).toEqual(["src/tools/cli/terminal.ts"]);
});

test("only three source files ask whether they run on Windows", () => {
  const asking = sourcesIn("src").filter(({ text }) => /win32|IS_WINDOWS/.test(text));
  expect(asking.map(({ path }) => path).toSorted()).toEqual([
    "src/raft/transport/host-names.ts",
    "src/raft/util/folders.ts",
    "src/raft/util/platform.ts",
  ]);
});

test("files are renamed and removed through folders.ts, which waits while they are busy", () => {
  const direct = /import [^;]*\b(?:rename|rm)(?:Sync)?\b[^;]* from "node:fs/;
  const using = sourcesIn("src").filter(({ text }) => direct.test(text));
  expect(using.map(({ path }) => path)).toEqual(["src/raft/util/folders.ts"]);
});

test("only one source file and its types use msgpackr", () => {
  const using = sourcesIn("src").filter(({ text }) => /(?:from |import[ (])"msgpackr/.test(text));
  expect(using.map(({ path }) => path)).toEqual([
    "src/raft/codec/msgpack.ts",
    "src/raft/codec/msgpackr.d.ts",
  ]);
});

test("all rules of test/core/RULES.md that tests cite exist", () => {
  const rules = readFileSync(join(ROOT, "test/core/RULES.md"), "utf8");
  const known = new Set(rules.match(/^\d+(?=\. )/gm));
  const unknown = sourcesIn("test").flatMap(({ path, text }) =>
    [...text.matchAll(/\brules? (\d+(?:(?:, | and )\d+)*)/g)]
      .flatMap(([, cited = ""]) => cited.match(/\d+/g) ?? [])
      .filter((number) => !known.has(number))
      .map((number) => ({ path, number })),
  );
  expect(unknown).toEqual([]);
});

test("all tests that test/core/RULES.md names exist", () => {
  const rules = readFileSync(join(ROOT, "test/core/RULES.md"), "utf8");
  const rows = [...rules.matchAll(/^\| .* \| +([./\w-]+): (.*?) +\|$/gm)];
  expect(rows).toHaveLength(33);
  const missing = rows.filter(
    ([, file = "", name = ""]) =>
      !globSync(`test/core/${file}{,.slow}.test.ts`, { cwd: ROOT }).some((path) =>
        readFileSync(join(ROOT, path), "utf8").includes(name),
      ),
  );
  expect(missing.map(([row]) => row)).toEqual([]);
});

test("the source code has no suppressed compiler errors or casts to any", () => {
  const marks = /@ts-ignore|@ts-expect-error|\bas any\b/;
  const wrong = ["src", "bench", "sim"]
    .flatMap(sourcesIn)
    .filter(({ text }) => marks.test(text))
    .map(({ path }) => path);
  expect(wrong).toEqual([]);
});

test("the type checker reads all tests that assert types", () => {
  const listed = readFileSync(join(ROOT, "test/tsconfig.types.json"), "utf8");
  const asserting = sourcesIn("test")
    .filter(({ text }) => /^ *(?:\/\/ @ts-expect-error|expectTypeOf)/m.test(text))
    .map(({ path }) => path.replace("test/", ""));
  expect(asserting.filter((path) => !listed.includes(`"${path}"`))).toEqual([]);
});

function withoutComments(text: string): string {
  return text.replaceAll(/\/\*[\s\S]*?\*\//g, "").replaceAll(/\/\/.*$/gm, "");
}

test("the programs of the tests import only those bundles that are entry points", () => {
  // The compiler does not read these programs, and some run only in the long checks.
  const programs = filesIn("test", /\.mjs$/);
  const bundles = programs.flatMap(importsOf).flatMap(({ target }) => {
    const [, source] = /^dist\/bundles\/(.*)\.js$/.exec(target) ?? [];
    return source === undefined ? [] : `${source}.ts`;
  });
  expect(bundles).toContain("src/index.ts");
  expect(bundles.filter((path) => !ENTRY_POINTS.includes(path))).toEqual([]);
});
