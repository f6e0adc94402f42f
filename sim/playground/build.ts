/** Builds the playground as one HTML file. `build.mjs` runs this program in the root of the repository. */

import { createHash } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { relative, resolve } from "node:path";
import { deflateSync } from "node:zlib";
import { build, context } from "esbuild";
import type { BuildOptions, Plugin } from "esbuild";
import { messageOf } from "../../src/raft/errors.ts";
import { changed, readMutants, textOf, WITHOUT_ASSERTIONS } from "../mutants/mutant.ts";
import type { Change } from "../mutants/mutant.ts";
import { BUGS } from "./bugs.ts";
import type { BugCode, PageData, Patch } from "./engine-code.ts";

const PAGE = "sim/playground/page";
const SUBSTITUTES = resolve(PAGE, "node.ts");
/** The modules of Node that have substitutes. An import of another one fails the build. */
const SUBSTITUTED =
  /^node:(?:crypto|diagnostics_channel|events|fs|module|net|util|util\/types|worker_threads|zlib)$/;

const read = (path: string): string => readFileSync(path, "utf8");
const reportFiles = Object.fromEntries(
  ["script.js", "style.css"].map((name) => [name, read(`sim/report/page/${name}`)]),
);

function optionsFor(entry: string, files: object, ...plugins: Plugin[]): BuildOptions {
  const substitutes: Plugin = {
    name: "substitutes",
    setup: (it) => it.onResolve({ filter: SUBSTITUTED }, () => ({ path: SUBSTITUTES })),
  };
  return {
    entryPoints: [`${PAGE}/${entry}`],
    bundle: true,
    write: false,
    target: "es2023",
    minifyWhitespace: true,
    legalComments: "eof",
    inject: [SUBSTITUTES],
    define: { "import.meta.url": '"file:///"', FILES: JSON.stringify(JSON.stringify(files)) },
    plugins: [substitutes, ...plugins],
  };
}

/** Bundles the engine once, and again after each change. Names are not shortened, so that a change stays in one place. */
async function buildEngine(): Promise<Pick<PageData, "engine" | "bugs">> {
  const mutants = readMutants("test/mutants").filter(({ id }) => BUGS.some((bug) => bug.id === id));
  const sources = new Map<string, string>();
  const names = [...WITHOUT_ASSERTIONS, ...mutants.flatMap(({ changes }) => changes)];
  const filter = new RegExp(`(?:${names.map(({ file }) => file).join("|")})$`);
  const sourceOf = (file: string): string => sources.get(file) ?? read(file);
  const bundler = await context(
    optionsFor(
      "worker.ts",
      {},
      {
        name: "bugs",
        setup: (it) =>
          it.onLoad({ filter }, ({ path }) => ({
            contents: sourceOf(relative(".", path)),
            loader: "ts",
          })),
      },
    ),
  );
  const bundle = async (): Promise<string> =>
    (await bundler.rebuild()).outputFiles?.[0]?.text ?? "";
  const apply = (changes: readonly Change[]): Promise<string> => {
    for (const change of changes) sources.set(change.file, changed(sourceOf(change.file), change));
    return bundle();
  };
  const correct = await bundle();
  const bugs: Record<string, BugCode> = {};
  try {
    // Without assertions, a property of the checker reports the bug.
    const shared: Patch[] = [];
    let unchecked = correct;
    for (const change of WITHOUT_ASSERTIONS)
      shared.push(patchOf(unchecked, (unchecked = await apply([change]))));
    for (const { id, what, changes } of mutants) {
      const patches = [...shared];
      let code = unchecked;
      for (const change of changes) patches.push(patchOf(code, (code = await apply([change]))));
      for (const { file } of changes) sources.delete(file);
      bugs[id] = { what, patches, changes: changes.map(linesOf) };
    }
  } catch (error) {
    // A change of the core must not stop the build. The tests of the playground fail instead.
    process.stderr.write(`The playground lacks some of its bugs: ${messageOf(error)}\n`);
  }
  await bundler.dispose();
  return { engine: deflateSync(correct).toString("base64url"), bugs };
}

function patchOf(before: string, after: string): Patch {
  let [start, end] = [0, 0];
  const shorter = Math.min(before.length, after.length);
  while (start < shorter && before[start] === after[start]) start += 1;
  while (start + end < shorter && before.at(-1 - end) === after.at(-1 - end)) end += 1;
  return [start, before.length - end, after.slice(start, after.length - end)];
}

/** Returns the whole lines that a change touches, before and after it. */
function linesOf(change: Change): BugCode["changes"][number] {
  const source = read(change.file);
  const at = source.indexOf(textOf(change.find));
  const end = source.indexOf("\n", at + textOf(change.find).length);
  const before = source.slice(source.lastIndexOf("\n", at) + 1, end);
  return { file: change.file, before: before.trim(), after: changed(before, change).trim() };
}

const [engine, { outputFiles }] = await Promise.all([
  buildEngine(),
  build({ ...optionsFor("main.ts", reportFiles), minify: true }),
]);
const { version } = JSON.parse(read("package.json")) as { readonly version: string };
const data: PageData = { version, ...engine };
const script = outputFiles?.[0]?.text ?? "";
// The frame of the time diagram has the same policy as the page.
const hashes = [script, reportFiles["script.js"] ?? ""].map(
  (code) => `'sha256-${createHash("sha256").update(code).digest("base64")}'`,
);
const policy = `default-src 'none'; script-src ${hashes.join(" ")}; worker-src blob:; style-src 'unsafe-inline'; img-src data:`;
const parts: Readonly<Record<string, string>> = {
  head: `<meta http-equiv="Content-Security-Policy" content="${policy}"><style>${read(`${PAGE}/style.css`)}</style>`,
  scripts: `<script type="application/json" id="data">${JSON.stringify(data).replaceAll("<", "\\u003c")}</script><script>${script}</script>`,
};
const html = read(`${PAGE}/index.html`).replaceAll(
  /<!-- (\w+) -->/g,
  (_, name: string) => parts[name] ?? "",
);
writeFileSync("dist/bundles/playground.html", html);
