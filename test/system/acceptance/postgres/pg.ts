/** Installs `pg` into this folder, because no other test needs it, and loads it. The programs in this folder can then import it, too. */

import { execFileSync } from "node:child_process";
import { createRequire } from "node:module";
import type * as Pg from "pg";
import peers from "../../../../bench/peers/package.json" with { type: "json" };

// Without a package.json in this folder, its programs can still import "quorate".
const options = [
  "--prefix",
  import.meta.dirname,
  "--no-save",
  "--no-package-lock",
  "--prefer-offline",
];
execFileSync("npm", ["install", ...options, `pg@${peers.dependencies.pg}`]);

export const pg = createRequire(import.meta.url)("pg") as typeof Pg;
