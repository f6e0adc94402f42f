/**
 * Compiles each block of JavaScript or TypeScript in the README and the guides as strict TypeScript, against the built package.
 *
 * A block can use the names that earlier blocks of its document have declared or imported, and those in `names.txt`. A block can be imported as
 * `shop.ts` if its first line is the comment `// shop.ts`, or if the paragraph before it names this file last.
 */

import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { ROOT, pathsIn } from "../support/paths.ts";

const textOf = (path: string): string => readFileSync(join(ROOT, path), "utf8");
/** The tutorials have no types, and `tutorials.slow.test.ts` runs them. */
const guides = pathsIn(join(ROOT, "docs")).filter(
  (name) => name.endsWith(".md") && !name.startsWith("tutorials/"),
);
const documents = ["README.md", ...guides.map((name) => `docs/${name}`)];

interface Block {
  /** The line of the document before the code, starting at 1. */
  readonly line: number;
  readonly code: string;
  /** The name of its file without the extension, if it has one. */
  readonly named: string | undefined;
}

function blocksIn(text: string): readonly Block[] {
  const found = text.matchAll(/^ *```(?:js|ts|javascript|typescript)\n([^]*?)^ *```/gm);
  return [...found].map(({ index, 1: code = "" }) => {
    const before = text.slice(0, index);
    const paragraph = before.trimEnd().split("\n\n").at(-1) ?? "";
    const named =
      /^\/\/ ([\w-]+)\.[jt]s\b/.exec(code) ?? [...paragraph.matchAll(/([\w-]+)\.ts\b/g)].at(-1);
    return { line: before.split("\n").length, code, named: named?.[1] };
  });
}

/** Returns the names that a block declares or imports at its top level. */
function namesIn(code: string): readonly string[] {
  const declaration =
    /^(?:export )?(?:await )?(?:import type|import|const|let|using|class|interface|type|async function|function) (\w+|\{[^}]*\}|\[[^\]]*\])/gm;
  const lists = [...code.matchAll(declaration)].map(([, names = ""]) => names);
  return lists.flatMap((names) => names.match(/\w+(?= *(?:[,}\]]|$))/g) ?? []);
}

/** Returns a file for each block. Its lines have the same numbers as in the document. */
function filesOf(document: string, text: string): ReadonlyMap<string, string> {
  const files = new Map<string, string>();
  /** The file that has declared each name last. */
  const origins = new Map<string, string>();
  for (const { line, code, named } of blocksIn(text)) {
    const file = named !== undefined && !files.has(`${document}/${named}.ts`) ? named : `${line}`;
    const own = namesIn(code);
    const imports = [...origins]
      .filter(([name]) => !own.includes(name))
      .map(([name, origin]) => `import { _${name} as ${name} } from "./${origin}.js";`);
    const exports = `export { ${own.map((name) => `${name} as _${name}`).join(", ")} };`;
    files.set(`${document}/${file}.ts`, imports.join("") + "\n".repeat(line) + code + exports);
    for (const name of own) origins.set(name, file);
  }
  return files;
}

const compilerOptions = {
  strict: true,
  noEmit: true,
  target: "esnext",
  module: "nodenext",
  types: ["node"],
  skipLibCheck: true,
  allowImportingTsExtensions: true,
  // Node only removes types.
  erasableSyntaxOnly: true,
};

/** Returns the lines that the compiler prints. */
function errorsIn(
  texts: readonly (readonly [document: string, text: string])[],
): readonly string[] {
  // In the folder of the package, so that the files can import it by name.
  const folder = mkdtempSync(join(ROOT, "dist", "documents-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const files = new Map(texts.flatMap(([document, text]) => [...filesOf(document, text)]));
  files.set("names.ts", textOf("test/documents/names.txt"));
  files.set("tsconfig.json", JSON.stringify({ compilerOptions }));
  for (const [path, text] of files) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), text);
  }
  const tsc = join(ROOT, "node_modules/typescript/bin/tsc");
  const { stdout, stderr } = spawnSync(process.execPath, [tsc], { cwd: folder, encoding: "utf8" });
  const output = (stdout + stderr).replaceAll(/\.md\/[\w-]+\.ts\((\d+),\d+\)/g, ".md:$1");
  return output.split("\n").filter((line) => line !== "");
}

test("all examples in the documents compile as strict TypeScript", () => {
  const wrong = ["```js", 'await db.put("at", new Map());', "```"].join("\n");
  const texts = documents.map((document) => [document, textOf(document)] as const);

  const errors = errorsIn([...texts, ["wrong.md", wrong]]).filter((line) => !line.startsWith(" "));

  // The planted mistake shows that the compiler knows the types.
  expect(errors).toEqual([expect.stringMatching(/^wrong\.md:2: error .*'Map</)]);
});

test("no example names a file of its own as .js, because Node would not look for the .ts", () => {
  const found = documents.flatMap((document) =>
    blocksIn(textOf(document))
      .filter(({ code }) => /"\.\.?\/[^"]*\.js"/.test(code))
      .map(({ line }) => `${document}:${line}`),
  );
  expect(found).toEqual([]);
});

test("no example in the documents has a cast, or turns off the compiler", () => {
  const escape = /\bas (?!const\b)[\w{[]|: any\b|<any>|[\w)\]]![.,;)]|@ts-(?:ignore|nocheck)/;
  const found = documents.flatMap((document) =>
    blocksIn(textOf(document))
      .flatMap(({ code }) => code.split("\n"))
      .filter((line) =>
        escape.test(line.replaceAll(/^import .*|"[^"]*"|`[^`]*`|\/\/ (?!@ts).*/g, "")),
      )
      .map((line) => `${document}: ${line}`),
  );
  expect(found).toEqual([]);
});
