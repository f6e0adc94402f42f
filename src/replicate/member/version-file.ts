/**
 * Keeps the fields and commands of the active version in the file `log/version`. So `replicate` can refuse other code before it changes
 * the folder. The log has the same facts, and stops a member with such code if the file is missing or old.
 */

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Outline } from "../definition/definition.ts";
import type { DefinedMachine } from "../definition/json-state.ts";
import { PRIVATE_FILE } from "../../raft/util/folders.ts";

/**
 * Compares the state machine with the file, and then keeps the file up to date. Returns whether the log is known to have patches. Throws
 * `RAFT_FORMAT_VERSION`.
 */
export function guardVersion(folder: string, { machine, formats }: DefinedMachine): boolean {
  const path = join(folder, "log", "version");
  const { name } = machine.definition;
  let stored: (Outline & { readonly name: string; readonly hasPatches?: boolean }) | undefined;
  try {
    stored = JSON.parse(readFileSync(path, "utf8")) as typeof stored;
  } catch {
    // The folder is new, or a crash has cut the file.
  }
  // Skip the check if the file names a version older than all that the code has. The file may be outdated, so the log decides.
  if (stored?.name === name && stored.version >= Math.min(...machine.versions.keys()))
    machine.assertFits(stored);
  machine.onVersion = ({ version, fields, names, ...header }) => {
    // While the commands of the preview are replayed, the names come from the code, which may be wrong.
    if (version === 0 || "unnamed" in header) return;
    try {
      const content = { name, version, fields, names, hasPatches: !formats.isActive };
      writeFileSync(path, JSON.stringify(content), { mode: PRIVATE_FILE });
    } catch {
      // The disk is full, for example.
    }
  };
  return stored?.hasPatches === true;
}
