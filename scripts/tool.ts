// `npm run tool -- NAME [arguments]`: builds the package, and runs one of the programs that are too rarely needed for a script of their own.

import { spawn } from "node:child_process";

/** The real instances get namespaces of their own, so they leave the host unchanged. */
const ISOLATED = "unshare --net --mount node test/system/deployments";
const NOT_ACCEPTANCE = "**/{large-values.*,memory.*,s3.*,upgrade/**}";
/** TypeDoc does not accept TypeScript 7 yet. */
const TYPEDOC = ["typedoc@0.28.20", "typedoc-plugin-missing-exports@4.1.4", "typescript@6.0.3"];

/** The purpose and the command of each tool. No word of a command contains a space. */
const TOOLS: Readonly<Record<string, readonly [purpose: string, command: string]>> = {
  acceptance: [
    "kills and pauses the processes of applications",
    `node node_modules/vitest/vitest.mjs run --maxWorkers 1 --testTimeout 300000 --reporter verbose --silent=false test/system/acceptance --exclude ${NOT_ACCEPTANCE}`,
  ],
  coverage: ["lists the parts of src that no seed runs", "node dist/sim/tools/coverage/main.js"],
  deployments: ["replaces all instances again and again", `${ISOLATED}/main.mjs`],
  differential: [
    "applies one log on different members",
    "node dist/sim/tools/differential/main.js",
  ],
  explore: ["visits all states of a few cores", "node dist/sim/tools/model-checker/main.js"],
  healing: ["takes real instances through accidents", `${ISOLATED}/drills.mjs`],
  instances: ["measures what more instances cost", `${ISOLATED}/sizes.mjs`],
  "record-formats": ["records the formats of this build", "node test/formats/record.ts"],
  reference: [
    "writes the API pages",
    `npx --yes --package ${TYPEDOC.join(" --package ")} typedoc --options scripts/typedoc.config.mjs`,
  ],
  releases: ["deploys and rolls back edits under load", `${ISOLATED}/releases.mjs`],
  site: ["builds the site of the documents", "npx --yes vitepress@1.6.4 build docs"],
  soak: ["checks that services do not grow", "node dist/bench/soak/main.js"],
  sqlite: ["tests examples/sqlite with the packed package", "node scripts/check-sqlite.ts"],
};

const [name = "", ...given] = process.argv.slice(2);
const tool = Object.hasOwn(TOOLS, name) ? TOOLS[name] : undefined;
if (tool === undefined) {
  console.error("usage: npm run tool -- NAME [arguments]\n");
  for (const [each, [purpose]] of Object.entries(TOOLS))
    console.error(`  ${each.padEnd(16)}${purpose}`);
  process.exit(2);
}

await import("./build.ts");
const [program = "", ...args] = tool[1].split(" ");
// On Windows, `npx` is a script of the shell.
const shell = program === "npx" && process.platform === "win32";
const child = spawn(program, [...args, ...given], { stdio: "inherit", shell });
// The terminal sends Ctrl-C to the tool, too, and the tool may need time to clean up.
process.on("SIGINT", () => undefined).on("SIGTERM", () => child.kill());
child.on("exit", (code) => process.exit(code ?? 1));
