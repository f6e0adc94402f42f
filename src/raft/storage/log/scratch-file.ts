/**
 * A `ScratchFile` in the file system. Its first line says who can trust the rest: a process that finds the same file, either in the same
 * boot of the host or after an orderly close. The wall clock plays no part, because it can step.
 */

import { closeSync, constants, fsyncSync, ftruncateSync, openSync } from "node:fs";
import { readFileSync, statSync, writeSync } from "node:fs";
import { join } from "node:path";
import type { ScratchFile } from "../../interfaces/storage.ts";
import { LOCK_FILE, PRIVATE_FILE } from "../../util/folders.ts";

const NAME = "watermark";
const HEAD_BYTES = 128;
const CLOSED = "closed";

/** Opens the file in a folder that this process has locked. Returns `undefined` if the disk has no room for it. */
export function openScratchFile(folder: string): (ScratchFile & { close(): void }) | undefined {
  // A copy of the folder has another lock file, and may have been made while the member was running.
  const { ino, birthtimeNs } = statSync(join(folder, LOCK_FILE), { bigint: true });
  const headOf = (boot: string): string =>
    `${`${boot} ${ino} ${birthtimeNs}`.padEnd(HEAD_BYTES - 1)}\n`;
  const boot = bootId();
  const trusted = [CLOSED, ...(boot === undefined ? [] : [boot])].map(headOf);
  let file: number;
  try {
    file = openSync(join(folder, NAME), constants.O_RDWR | constants.O_CREAT, PRIVATE_FILE);
  } catch (error) {
    if (statSync(join(folder, NAME), { throwIfNoEntry: false }) === undefined) return undefined;
    throw error;
  }
  const text = readFileSync(file, "latin1");
  const isTrusted = trusted.includes(text.slice(0, HEAD_BYTES));
  const found = isTrusted ? text.slice(HEAD_BYTES, text.lastIndexOf("\n") + 1) : "";
  /** The end of the file, or `undefined` once it is closed or erased. */
  let end: number | undefined = HEAD_BYTES + found.length;
  const write = (added: string, at: number): void => {
    try {
      if (writeSync(file, added, at) === added.length) return;
    } catch {
      // The disk is full, for example. An empty file claims nothing.
    }
    end = undefined;
    ftruncateSync(file);
    fsyncSync(file);
  };
  const append = (added: string): void => {
    if (end !== undefined) write(added, (end += added.length) - added.length);
  };
  ftruncateSync(file, isTrusted ? end : 0);
  // The old content must be gone before the new first line vouches for it.
  if (!isTrusted && text !== "") fsyncSync(file);
  write(headOf(boot ?? "unknown"), 0);
  fsyncSync(file);
  return {
    found,
    append,
    replace(whole) {
      if (end !== undefined) ftruncateSync(file, (end = HEAD_BYTES));
      append(whole);
    },
    close() {
      try {
        fsyncSync(file);
        if (end !== undefined) write(headOf(CLOSED), 0);
      } finally {
        end = undefined;
        closeSync(file);
      }
    },
  };
}

/** Returns the random id of this boot of the host. Containers share it. Only Linux has one. */
function bootId(): string | undefined {
  try {
    return readFileSync("/proc/sys/kernel/random/boot_id", "latin1").trim() || undefined;
  } catch {
    return undefined;
  }
}
