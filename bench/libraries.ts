/** Loads the libraries of other systems. The package does not depend on them, so users install those that they want to compare with. */

import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import type * as Keyv from "keyv";
import type * as SocketIo from "socket.io";
import type * as SocketIoAdapter from "socket.io-adapter";
import type * as Zod from "zod";
import { codeOf } from "../src/raft/errors.ts";
import { PACKAGE_FOLDER } from "./files.ts";
import peers from "./peers/package.json" with { type: "json" };
import type { Peers } from "./peers.ts";

interface Libraries extends Peers {
  readonly keyv: typeof Keyv;
  readonly "socket.io": typeof SocketIo;
  readonly "socket.io-adapter": typeof SocketIoAdapter;
  readonly zod: typeof Zod;
}

export type Library = keyof Libraries;

/** In a checkout, the libraries that only the benchmark needs are installed here. */
const PEERS = join(PACKAGE_FOLDER, "bench/peers");

const require = createRequire(join(PACKAGE_FOLDER, "package.json"));

/** Throws if the library is not installed. */
export function library<Name extends Library>(name: Name): Libraries[Name] {
  return require(pathOf(name) ?? name) as Libraries[Name];
}

/** Returns the command that installs the missing libraries, in the versions that the benchmark is tested with. `undefined` if none is missing. */
export function installCommand(names: readonly Library[]): string | undefined {
  const { devDependencies } = require("./package.json") as {
    readonly devDependencies?: Partial<Record<Library, string>>;
  };
  const versions = { ...peers.dependencies, ...devDependencies };
  const missing = names
    .filter((name) => pathOf(name) === undefined)
    .map((name) => `${name}@${versions[name] ?? "latest"}`);
  if (missing.length === 0) return undefined;
  return process.cwd() === PACKAGE_FOLDER && existsSync(PEERS)
    ? "npm install --prefix bench/peers"
    : `npm install --save-dev ${missing.join(" ")}`;
}

/** Looks in the user's project first, because quorate may be installed globally or in the cache of npx. */
function pathOf(name: Library, condition = "require"): string | undefined {
  const options = {
    paths: [process.cwd(), PEERS, PACKAGE_FOLDER],
    conditions: new Set(["node", condition]),
  };
  try {
    return require.resolve(name, options);
  } catch (error) {
    // connect-redis 11 only has an entry for `import`. `require` can load that file, too.
    if (codeOf(error) === "ERR_PACKAGE_PATH_NOT_EXPORTED" && condition === "require")
      return pathOf(name, "import");
    if (codeOf(error) === "MODULE_NOT_FOUND") return undefined;
    throw error;
  }
}
