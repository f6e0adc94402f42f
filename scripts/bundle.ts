// Joins the compiled modules into the files that the package ships, in `dist/bundles`. Node takes much longer to find, read and link
// hundreds of small modules than to run them, and the thread of a member does it again. Most tests and the simulator use the single modules.
// Each module is in exactly one bundle, so no class exists twice.

import { cpSync, existsSync, readFileSync, rmSync, statSync } from "node:fs";
import { dirname, join, posix, relative, resolve, sep } from "node:path";
import { build, type ChunkingContext, type OutputBundle, type PreRenderedChunk } from "rolldown";

const FOLDER = "dist/bundles";
const THREAD = "src/store/embed/thread-main.js";
/** `embed` loads this module later, and `connect` never does. */
const SUPERVISOR = "src/store/embed/supervisor.js";
/** `replicate` loads this module later. */
const REPLICA = "src/replicate/member/replica.js";
/** This module loads its page by a relative path. Making it an entry point keeps it in that folder. */
const REPORT = "sim/simulator/report/report-page.js";
/** `quorate sim` and `quorate bench`, and the modules that they load by path in other threads and processes. */
const PROGRAMS = [
  "sim/main.js",
  "sim/worker.js",
  "bench/main.js",
  "bench/load-process.js",
  "bench/quorate/counter-module.js",
  "bench/quorate/first-write.js",
  "bench/quorate/probe.js",
  "bench/quorate/replicated-member.js",
  "bench/quorate/service-member.js",
  "bench/redis/service.js",
  "bench/shop/module.js",
  "bench/shop/service.js",
];
/** Entry points for operators and tests. They may load more than they import, so that they do not split the bundles of a service. */
const TOOLS = /^(?:sim|bench)\/|\/(?:tools|testing)\//;
const DASHBOARD = "src/tools/dashboard/page";
const REPORT_PAGE = "sim/simulator/report/page";
/** Files for browsers, which the bundles read. */
const PAGES = [DASHBOARD, REPORT_PAGE];
/** Matches code, but no comment, that finds a file by the URL of its own module. */
const FINDS_FILES = /^(?!\s*(?:\*|\/[/*])).*new URL\(["`][^"`]+["`], import\.meta\.url\)/m;

const { exports, bin } = JSON.parse(readFileSync("package.json", "utf8"));
const shipped = [
  ...Object.values<{ default?: string }>(exports).flatMap((entry) => entry.default ?? []),
  bin.quorate,
];
const entries = [...shipped.map((path) => posix.relative(FOLDER, path)), THREAD, REPORT];
entries.push(...PROGRAMS);
const roots = [...entries.filter((path) => !TOOLS.test(path)), SUPERVISOR, REPLICA];

const pathOf = (id: string) => relative("dist", id).replaceAll(sep, "/");
const findsFiles = (id: string) => existsSync(id) && FINDS_FILES.test(readFileSync(id, "utf8"));

/** Modules share a bundle if the same roots import them. So a root loads only what it imports. Rolldown groups the other modules. */
function groupOf(id: string, graph: ChunkingContext): string | undefined {
  if (entries.includes(pathOf(id))) return undefined;
  const importers = new Set([id]);
  // The loop also visits the modules that it adds.
  for (const each of importers)
    for (const importer of graph.getModuleInfo(each)?.importers ?? []) importers.add(importer);
  return roots.filter((path) => importers.has(resolve("dist", path))).join() || undefined;
}

/** A bundle gets the path of a module that finds files, or else of its largest module. Stack traces show this path. */
function nameOf({ moduleIds, facadeModuleId }: PreRenderedChunk): string {
  const files = moduleIds.filter((id) => existsSync(id));
  const [largest = facadeModuleId] = files.toSorted((a, b) => statSync(b).size - statSync(a).size);
  return pathOf(files.find(findsFiles) ?? largest ?? "dist/helpers.js").replace(/js$/, "bundle.js");
}

/** No module is imported for its side effects. Without `treeshake`, Rolldown keeps such imports, and esbuild would warn a service of each one. */
function removeBareImports(files: OutputBundle): void {
  for (const [name, file] of Object.entries(files)) {
    if (file.type !== "chunk") continue;
    file.code = file.code.replaceAll(/^import "\..*\n/gm, "");
    if (file.code.trim() === "") delete files[name];
  }
}

/** Joins the scripts of the dashboard and Preact to one file for browsers. */
function bundleDashboard() {
  return build({
    input: join(DASHBOARD, "main.tsx"),
    output: {
      file: join("dist", DASHBOARD, "main.js"),
      minify: true,
      postBanner: `/* Contains Preact.\n\n${readFileSync("node_modules/preact/LICENSE", "utf8")}*/`,
    },
  });
}

/** Joins the scripts of the simulator's report to one file, which each report contains. */
function bundleReport() {
  return build({
    input: join(REPORT_PAGE, "script.ts"),
    output: { file: join("dist", REPORT_PAGE, "script.js"), comments: false },
  });
}

await bundleDashboard();
await bundleReport();
rmSync(FOLDER, { recursive: true, force: true });
const { output } = await build({
  input: Object.fromEntries(entries.map((path) => [path, `./dist/${path}`])),
  // Rolldown brings the helpers of `transform` along.
  external: (name, _importer, isResolved) => !isResolved && !/^(?:\.|@oxc-project\/)/.test(name),
  // With "node", the helpers of Rolldown read `import.meta.url`, which is missing if a service bundles its client as CommonJS.
  platform: "neutral",
  // The bundlers of services read code that never runs, as in `loadKoffi`.
  treeshake: false,
  // The bundlers and test runners of services parse these files, and many of them do not know `using`.
  transform: { target: "es2025" },
  // The groups need this. A test checks that no entry point gets more exports.
  preserveEntrySignatures: "allow-extension",
  plugins: [{ name: "no-bare-imports", generateBundle: (_, files) => removeBareImports(files) }],
  output: {
    dir: FOLDER,
    entryFileNames: "[name]",
    chunkFileNames: nameOf,
    codeSplitting: {
      groups: [{ name: groupOf, debugName: "roots" }],
      includeDependenciesRecursively: false,
    },
    keepNames: true,
    minify: false,
    minifyInternalExports: false,
    comments: { jsdoc: false },
  },
});
for (const { fileName, moduleIds } of output.filter((file) => file.type === "chunk"))
  for (const path of moduleIds.filter(findsFiles).map(pathOf))
    if (dirname(path) !== dirname(fileName))
      throw new Error(`${path} would not find its files from ${fileName}: make it an entry point`);
for (const page of PAGES) cpSync(join("dist", page), join(FOLDER, page), { recursive: true });
