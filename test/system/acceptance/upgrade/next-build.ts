/**
 * A build with the next format version, which only the tests of this folder know. It is a copy of the compiled modules with a small
 * patch: the command `decrement` is new, and `increment` has the new field `times`.
 */

import assert from "node:assert/strict";
import { cp, readFile, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import type { Client } from "../../../../src/index.ts";
import type * as Clients from "../../../../src/store/client/client.ts";
import { FORMAT_VERSION, type StoreCommand } from "../../../../src/store/protocol/commands.ts";
import { ROOT } from "../../../support/paths.ts";

const NEXT = FORMAT_VERSION + 1;

const PATCH: readonly (readonly [module: string, old: string, replacement: string])[] = [
  ["protocol/commands", `FORMAT_VERSION = ${FORMAT_VERSION};`, `FORMAT_VERSION = ${NEXT};`],
  [
    "protocol/commands",
    "...keyOperations,",
    `...keyOperations,
    decrement: { ...keyOperations.increment, fields: { key: keyRule }, since: ${NEXT} },
    increment: {
      ...keyOperations.increment,
      fields: { ...keyOperations.increment.fields, times: optional(integer(1)) },
      since: ({ times }) => (times === undefined ? 1 : ${NEXT}),
    },`,
  ],
  [
    "keys/state/handlers",
    "increment: operate,",
    `increment: ({ times = 1, ...command }, moment) => operate({ ...command, by: command.by * times }, moment),
    decrement: ({ key }, moment) => operate({ type: "increment", key, by: -1 }, moment),`,
  ],
];

/** Writes the next build to an empty folder. It runs the single modules, which saves the time to bundle them. */
export async function writeNextBuild(folder: string): Promise<void> {
  await cp(join(ROOT, "dist/src"), join(folder, "dist/src"), { recursive: true });
  await symlink(join(ROOT, "node_modules"), join(folder, "node_modules"));
  const manifest = await readFile(join(ROOT, "package.json"), "utf8");
  await writeFile(join(folder, "package.json"), manifest.replaceAll("dist/bundles/", "dist/"));
  for (const [module, old, replacement] of PATCH) {
    const path = join(folder, `dist/src/store/${module}.js`);
    const parts = (await readFile(path, "utf8")).split(old);
    assert(parts.length === 2, `${path} must contain "${old}" once: update the patch`);
    await writeFile(path, parts.join(replacement));
  }
}

/** Returns two calls that need the next format: one subtracts 1 from a key, and one adds 10. `client` must be of the build in `folder`. */
export async function newCalls(
  folder: string,
  client: Client,
  key: string,
): Promise<readonly (() => Promise<unknown>)[]> {
  const url = pathToFileURL(join(folder, "dist/src/store/client/client.js"));
  const { calls } = ((await import(url.href)) as typeof Clients).partsOf(client).leases;
  const commands = [
    { type: "decrement", key },
    { type: "increment", key, by: 2, times: 5 },
  ];
  return commands.map((command) => () => calls.call(command as StoreCommand));
}
