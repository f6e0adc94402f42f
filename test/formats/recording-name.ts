/** Names a new recording. Each commit on main is a release, so one version can need several. */

import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";

/** Returns the first of `0.5.0`, `0.5.0-2` and so on that is neither in `folder` nor in the history of a branch. Throws outside of a repository. */
export function freeName(folder: string, version: string): string {
  for (let count = 1; ; count += 1) {
    const name = count === 1 ? version : `${version}-${count}`;
    const history = execFileSync("git", ["log", "--all", "-1", "--", name], { cwd: folder });
    if (history.length === 0 && !existsSync(join(folder, name))) return name;
  }
}
