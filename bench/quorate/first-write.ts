/** A service that starts, writes once and prints a `FirstWrite` as JSON: `first-write.js BUILD DATA`. It loads no other code of the benchmark. */

import { createRequire } from "node:module";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import type * as Main from "../../src/index.ts";

/** Times in milliseconds since the start of the process. */
export interface FirstWrite {
  /** Processor time of all threads. */
  readonly cpuMs: number;
  readonly afterMs: number;
}

const [build = "", data] = process.argv.slice(2);
const entry = createRequire(join(build, "package.json")).resolve("quorate");
const { embed } = (await import(pathToFileURL(entry).href)) as typeof Main;
const db = await embed({ data });
await db.put("key", 1);
const { user, system } = process.cpuUsage();
const times: FirstWrite = { cpuMs: (user + system) / 1000, afterMs: performance.now() };
console.log(JSON.stringify(times));
await db.close();
