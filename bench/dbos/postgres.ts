/** Finds the programs of PostgreSQL, and a user that can run them. */

import { spawnSync } from "node:child_process";
import { existsSync, readdirSync, realpathSync } from "node:fs";
import { delimiter, dirname, join } from "node:path";

const DEBIAN = "/usr/lib/postgresql";

/** The id of the user and the group without any rights on Linux. */
const UNPRIVILEGED = 65_534;

/** Returns the folder of the programs, if they are installed. */
export function findPostgres(): string | undefined {
  const versions = existsSync(DEBIAN) ? readdirSync(DEBIAN) : [];
  const folder = [
    ...(process.env["PATH"] ?? "").split(delimiter),
    ...versions.toSorted((a, b) => Number(b) - Number(a)).map((each) => join(DEBIAN, each, "bin")),
    String(spawnSync("pg_config", ["--bindir"]).stdout).trim(),
  ].find((each) => ["initdb", "postgres"].every((name) => existsSync(join(each, name))));
  // The PATH may have links to only some of the programs.
  return folder && dirname(realpathSync(join(folder, "initdb")));
}

/** PostgreSQL refuses to run as root. */
export function unprivilegedUser(): { readonly uid?: number; readonly gid?: number } {
  return process.getuid?.() === 0 ? { uid: UNPRIVILEGED, gid: UNPRIVILEGED } : {};
}
