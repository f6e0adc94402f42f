/** Gives tests the recorded data of `replicate`. `record-replicate.ts` says what it holds. */

import { cpSync, readdirSync, readFileSync } from "node:fs";
import { join, relative } from "node:path";
import { temporaryFolder } from "../tools/cli/support.ts";
import type { ReplicateRecording } from "./record-replicate.ts";
import { ROOT } from "./recording.ts";

const ignore = (): void => undefined;

/** The options of each recorded member, and a logger that prints nothing. */
export const QUIET = {
  id: "n1",
  logger: { debug: ignore, info: ignore, warn: ignore, error: ignore },
};

export function replicateRecordingOf(version: string): ReplicateRecording {
  const path = join(ROOT, version, "replicate/replicate.json");
  return JSON.parse(readFileSync(path, "utf8")) as ReplicateRecording;
}

/** Returns a temporary copy of a recorded folder, such as `folder-killed`. */
export async function copyOf(version: string, name: string): Promise<string> {
  const folder = await temporaryFolder();
  cpSync(join(ROOT, version, "replicate", name), folder, { recursive: true });
  return folder;
}

/** Returns the content of each file by its path. It leaves out the empty files that only serve as locks. */
export function contentOf(folder: string): Record<string, string> {
  const files = readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile() && entry.name !== "flock")
    .map(({ parentPath, name }) => join(parentPath, name));
  return Object.fromEntries(
    files.map((path) => [relative(folder, path), readFileSync(path, "base64")]),
  );
}
