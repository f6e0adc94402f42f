/**
 * Holds the public surface in `exports.txt`: every export with its options, fields and methods, and every command with its flags.
 * `declarations.txt` has the parameters and the types.
 * After a change that you intend, run `npm run build && npx vitest run test/package/surface.slow.test.ts -u`, and review the difference.
 */

import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Command, type CommandUnknownOpts } from "commander";
import { API, SymbolFlags } from "typescript/sync";
import type { Checker, Symbol as Declared, Type } from "typescript/sync";
import { beforeAll, expect, test } from "vitest";
import { COMMANDS } from "../../src/tools/cli/run.ts";
import { declarationsOf } from "./declarations.ts";
import { ROOT } from "../support/paths.ts";

const load = createRequire(import.meta.url);
const manifest = JSON.parse(readFileSync(join(ROOT, "package.json"), "utf8")) as {
  readonly exports: Record<string, { readonly types?: string }>;
};
const ENTRY_POINTS = Object.entries(manifest.exports).flatMap(([path, { types }]) =>
  types === undefined ? [] : [{ path: path.replace(".", "quorate"), file: join(ROOT, types) }],
);

interface Export {
  readonly path: string;
  readonly name: string;
  /** The same for all exports of one declaration. */
  readonly id: number;
  readonly docstring: string;
  readonly parts: readonly string[];
}

let all: readonly Export[];
let problems: readonly string[];

// Reads the built declarations, because only those are without the members that are internal.
beforeAll(() => {
  const folder = mkdtempSync(join(tmpdir(), "quorate-surface-"));
  const config = join(folder, "tsconfig.json");
  const typeRoots = [join(ROOT, "node_modules", "@types")];
  const compilerOptions = { strict: true, module: "nodenext", types: ["node"], typeRoots };
  const files = ENTRY_POINTS.map(({ file }) => file);
  writeFileSync(config, JSON.stringify({ compilerOptions, files }));
  const api = new API({ cwd: ROOT });
  try {
    const project = api.createSnapshot({ openProjects: [config] }).getConfiguredProject(config);
    if (project === undefined) throw new Error("the compiler has not opened the project");
    const { program, checker } = project;
    all = ENTRY_POINTS.flatMap(({ path, file }) => {
      const source = program.getSourceFile(file);
      const module = source && checker.getSymbolAtLocation(source);
      if (module === undefined) throw new Error(`${file} is missing: run npm run build`);
      return checker.getExportsOfModule(module).map((each) => exportOf(checker, path, each));
    });
    problems = program
      .getSourceFileNames()
      .filter(isOwn)
      .flatMap((file) =>
        program.getSemanticDiagnostics(file).map(({ text }) => `${file}: ${text}`),
      );
  } finally {
    api.close();
    rmSync(folder, { recursive: true });
  }
}, 60_000);

function isOwn(file: string): boolean {
  return file.toLowerCase().startsWith(join(ROOT, "dist").toLowerCase());
}

function exportOf(checker: Checker, path: string, exported: Declared): Export {
  const symbol = exported.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported;
  const types = [
    symbol.flags & SymbolFlags.Class ? checker.getTypeOfSymbol(symbol) : undefined,
    symbol.flags & SymbolFlags.Type ? checker.getDeclaredTypeOfSymbol(symbol) : undefined,
  ];
  const parts = new Set(types.flatMap((type) => (type ? partsOf(checker, type) : [])));
  const docstring = symbol.getDocumentationComment(checker);
  // `quorate/integrations` has `Metrics` as a constant with the type of that class.
  const origin =
    symbol.flags & SymbolFlags.Variable && checker.getTypeOfSymbol(symbol)?.getSymbol();
  const { id } = origin && origin.name === symbol.name ? origin : symbol;
  return { path, name: exported.name, id, docstring, parts: [...parts] };
}

/** Returns the properties of a type without those that it inherits from Node, or the texts of a union such as the error codes. */
function partsOf(checker: Checker, type: Type): readonly string[] {
  if (type.isUnionType()) return type.getTypes().flatMap((each) => partsOf(checker, each));
  if (type.isStringLiteralType()) return [`"${type.value}"`];
  return checker
    .getPropertiesOfType(type)
    .filter(({ name }) => !/^(#|__)/.test(name))
    .filter(({ declarations }) => declarations.some(({ path }) => isOwn(path)))
    .map(({ name, flags }) => (flags & SymbolFlags.Optional ? `${name}?` : name));
}

function lineOf(head: string, parts: readonly string[]): string {
  return parts.length === 0 ? head : `${head}: ${parts.toSorted().join(" ")}`;
}

function linesOf(command: CommandUnknownOpts, parent: string): readonly string[] {
  const path = `${parent} ${command.name()}`;
  const operands = command.registeredArguments.map((each) => each.name());
  const flags = command.options
    .filter(({ hidden }) => !hidden)
    .map(({ flags: text, envVar }) => (envVar === undefined ? text : `${text} ($${envVar})`));
  const actions = command.commands.flatMap((action) => linesOf(action, path));
  return [lineOf([path, ...operands].join(" "), flags), ...actions];
}

test("the exports and the commands are those in exports.txt", async () => {
  const entryPoints = ENTRY_POINTS.map(({ path, file }) => {
    const values = load(file.replace(/\.d\.ts$/, ".js")) as object;
    const own = all.filter((each) => each.path === path);
    const lines = own.map(({ name, parts }) =>
      lineOf(name in values ? name : `type ${name}`, parts),
    );
    return [`# ${path}`, ...lines.toSorted()];
  });
  const commands = Object.entries(COMMANDS).map(async ([name, [, loadCommand]]) => {
    const command = new Command(name);
    (await loadCommand())(command);
    return linesOf(command, "quorate");
  });
  const sections = [
    ...entryPoints,
    ["# The command line", ...(await Promise.all(commands)).flat()],
  ];

  const text = sections.map((lines) => `${lines.join("\n")}\n`).join("\n");
  await expect(text).toMatchFileSnapshot("exports.txt");
});

test("the parameters and types of the exports are those in declarations.txt", async () => {
  const exported = ENTRY_POINTS.flatMap(({ path, file }) =>
    all.filter((each) => each.path === path).map(({ name }) => [file, name] as const),
  );

  await expect(declarationsOf(exported)).toMatchFileSnapshot("declarations.txt");
});

test("a name means the same in all entry points", () => {
  const ambiguous = all.filter(({ name, id }) =>
    all.some((other) => other.name === name && other.id !== id),
  );
  expect(ambiguous.map(({ path, name }) => `${path}: ${name}`)).toEqual([]);
});

test("every export has a docstring", () => {
  const bare = all.filter(({ docstring }) => docstring === "");
  expect(bare.map(({ path, name }) => `${path}: ${name}`)).toEqual([]);
});

test("the declarations compile without their internal members", () => {
  expect(problems).toEqual([]);
});
