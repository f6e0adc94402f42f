/** Loads the libraries of other systems. The package does not depend on them, so users install those that they want to compare with. */

import { createRequire } from "node:module";
import { join } from "node:path";
import type * as KeyvRedis from "@keyv/redis";
import type * as SocketIoRedis from "@socket.io/redis-adapter";
import type * as Bullmq from "bullmq";
import type * as ConnectRedis from "connect-redis";
import type * as Ioredis from "ioredis";
import type * as Keyv from "keyv";
import type * as Pg from "pg";
import type * as RateLimitRedis from "rate-limit-redis";
import type * as Redis from "redis";
import type * as SocketIo from "socket.io";
import type * as SocketIoAdapter from "socket.io-adapter";
import type * as Zod from "zod";
import { codeOf } from "../src/raft/errors.ts";
import { PACKAGE_FOLDER } from "./files.ts";

/** The calls that the benchmark makes. DBOS is no development dependency, so its own types are missing. */
interface Dbos {
  setConfig(config: object): void;
  launch(): Promise<void>;
  registerWorkflow<Main>(main: Main, config: { name: string }): Main;
  runStep(step: () => Promise<unknown>, config: { name: string }): Promise<unknown>;
}

interface Libraries {
  readonly "@dbos-inc/dbos-sdk": { readonly DBOS: Dbos };
  readonly "@keyv/redis": typeof KeyvRedis;
  readonly "@socket.io/redis-adapter": typeof SocketIoRedis;
  readonly bullmq: typeof Bullmq;
  readonly "connect-redis": typeof ConnectRedis;
  readonly ioredis: typeof Ioredis;
  readonly keyv: typeof Keyv;
  readonly pg: typeof Pg;
  readonly "rate-limit-redis": typeof RateLimitRedis;
  readonly redis: typeof Redis;
  readonly "socket.io": typeof SocketIo;
  readonly "socket.io-adapter": typeof SocketIoAdapter;
  readonly zod: typeof Zod;
}

export type Library = keyof Libraries;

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
  const versions = { "@dbos-inc/dbos-sdk": "5.3.0", ...devDependencies };
  const missing = names
    .filter((name) => pathOf(name) === undefined)
    .map((name) => `${name}@${versions[name] ?? "latest"}`);
  return missing.length === 0 ? undefined : `npm install --save-dev ${missing.join(" ")}`;
}

/** Looks in the user's project first, because quorate may be installed globally or in the cache of npx. */
function pathOf(name: Library, condition = "require"): string | undefined {
  const options = {
    paths: [process.cwd(), PACKAGE_FOLDER],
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
