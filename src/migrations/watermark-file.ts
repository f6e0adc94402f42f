/**
 * Reads the file `log/watermark` of 0.4.0; `replicate/watermark.ts` explains its lines. Its writes were not synced, so it is trusted only if the
 * host has not rebooted since, or if it was closed. Its first line records that, and names the lock file, so that a copy is not trusted.
 */

import { readFileSync, statSync, truncateSync } from "node:fs";
import { join } from "node:path";
import type { WatermarkFile } from "../raft/interfaces/storage.ts";
import { LOCK_FILE } from "../raft/util/folders.ts";

const HEAD_BYTES = 128;

/** `folder` is the folder of the log. Returns `undefined` if it has no watermark that can be trusted. */
export function watermarkIn(folder: string): WatermarkFile | undefined {
  const path = join(folder, "watermark");
  const text = textIn(path);
  if (text === "") return undefined;
  const lock = statSync(join(folder, LOCK_FILE), { bigint: true, throwIfNoEntry: false });
  const boots = ["closed", textIn("/proc/sys/kernel/random/boot_id").trim()];
  const head = text.slice(0, HEAD_BYTES).trimEnd();
  if (!boots.some((boot) => head === `${boot} ${lock?.ino} ${lock?.birthtimeNs}`)) return undefined;
  // A zero ends the lines if 0.4.0 was killed while it replaced them.
  const [lines = ""] = text.slice(HEAD_BYTES).split("\0");
  return { lines: lines.split("\n").slice(0, -1), erase: () => truncateSync(path) };
}

function textIn(path: string): string {
  try {
    return readFileSync(path, "latin1");
  } catch {
    return "";
  }
}
