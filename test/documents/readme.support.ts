/** Reads the documents, and runs their programs. */

import { execFile } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { onTestFinished } from "vitest";
import { guideText } from "../support/guides.ts";
import { ROOT } from "../support/paths.ts";

const ownParts = guideText("storage-and-transport").split(/^## /m);
export const ownStorage = ownParts.find((section) => section.startsWith("Keep the log")) ?? "";
export const ownTransport =
  ownParts.find((section) => section.startsWith("Connect the members")) ?? "";

/** Returns a new folder for the data of a program. */
export function workingFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), "quorate-readme-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  return folder;
}

/** Runs a file of the package. Returns its output. */
export async function outputOfFile(path: string, cwd = workingFolder()): Promise<string> {
  return (await promisify(execFile)(process.execPath, [join(ROOT, path)], { cwd })).stdout;
}

/** Runs a program that writes data. Returns its output. */
export async function outputInFolder(program: string): Promise<string> {
  // The script is inside of the package, so that it can import the package by name.
  const script = "dist/readme-store.ts";
  writeFileSync(join(ROOT, script), program);
  onTestFinished(() => rmSync(join(ROOT, script)));
  return await outputOfFile(script);
}
