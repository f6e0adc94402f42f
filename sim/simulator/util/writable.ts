/** Checks at the start of a program whether it can write its output files, and writes them at the end. */

import {
  accessSync,
  closeSync,
  constants,
  existsSync,
  lstatSync,
  mkdirSync,
  openSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { dirname, resolve } from "node:path";
import { messageOf } from "../../../src/raft/errors.ts";

/** Throws if the file of the option `--option` cannot be written. */
export function mustBeWritable(option: string, file: string | undefined): void {
  if (file === undefined) return;
  if (file === "" || file === "-") {
    throw new Error(`--${option} must be the name of a file, not ${JSON.stringify(file)}`);
  }
  try {
    const isNew = lstatSync(file, { throwIfNoEntry: false }) === undefined;
    closeSync(openSync(file, "a"));
    // The program may end before it has anything to write.
    if (isNew) rmSync(file);
  } catch (error) {
    throw new Error(`--${option} cannot be written: ${messageOf(error)}`, { cause: error });
  }
}

/** Throws if the folder of the option `--option` does not exist and cannot be created, or is not writable. */
export function mustBeFolder(option: string, folder: string): void {
  if (folder === "") throw new Error(`--${option} must be the name of a folder, not ""`);
  let closest = resolve(folder);
  while (!existsSync(closest) && dirname(closest) !== closest) closest = dirname(closest);
  if (!statSync(closest).isDirectory()) {
    throw new Error(`--${option} cannot be a folder: ${closest} is a file`);
  }
  try {
    accessSync(closest, constants.W_OK);
  } catch (error) {
    throw new Error(`--${option} cannot be written: ${messageOf(error)}`, { cause: error });
  }
}

/**
 * Writes a file, and creates its folder. If that fails, for example because the disk is full, returns an error message instead of
 * throwing, so that the program can still print its other results.
 */
export function writeOutput(file: string, text: string): string | undefined {
  try {
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, text);
    return undefined;
  } catch (error) {
    return `${file} cannot be written: ${messageOf(error)}`;
  }
}
