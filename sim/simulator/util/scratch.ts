/** Temporary folders, which are removed when the process exits at the latest. */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

const folders = new Set<string>();

process.on("exit", () => {
  for (const folder of folders) remove(folder);
});

/** Creates a temporary folder and returns its path. `name` becomes a part of the path. */
export function scratchFolder(name: string): string {
  const folder = mkdtempSync(join(tmpdir(), `quorate-${name}-`));
  folders.add(folder);
  return folder;
}

export function removeScratch(folder: string): void {
  folders.delete(folder);
  remove(folder);
}

function remove(folder: string): void {
  rmSync(folder, { recursive: true, force: true });
}
