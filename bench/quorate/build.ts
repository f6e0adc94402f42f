/**
 * A built copy of quorate: this one, or another one to compare with. The benchmark reaches both only through the exports and the
 * command in their package.json, so they can differ in their files and in their protocols.
 */

import { execFile } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join, resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import type * as Raft from "../../src/raft/client/index.ts";
import type * as Integrations from "../../src/integrations/index.ts";
import type * as Main from "../../src/index.ts";
import type * as Library from "../../src/raft/index.ts";
import { PACKAGE_FOLDER } from "../files.ts";

export interface Build {
  readonly name: "quorate" | "other build";
  /** Path of the folder with the package.json. */
  readonly folder: string;
}

export type Connect = (options: Main.ClientOptions) => Main.Client;

interface Exports {
  readonly quorate: typeof Main;
  readonly "quorate/integrations": typeof Integrations;
  readonly "quorate/raft/client": typeof Raft;
  readonly "quorate/raft": typeof Library;
}

interface Manifest {
  readonly version: string;
  readonly bin: { readonly quorate: string };
}

export const THIS_BUILD: Build = { name: "quorate", folder: PACKAGE_FOLDER };

/** Returns the build in a folder, or a message that says why it cannot be used. */
export function otherBuild(folder: string): Build | string {
  const build = { name: "other build", folder: resolve(folder) } as const;
  try {
    if (existsSync(commandOf(build))) return build;
    return `--against needs a build: run "npm ci" and "npm run build" in ${folder}`;
  } catch {
    return `--against takes a folder with the package.json of quorate, not ${folder}`;
  }
}

/** Returns the path of the program `quorate`. */
export function commandOf({ folder }: Build): string {
  return join(folder, manifestOf(folder).bin.quorate);
}

/** Imports an entry point of the build in a folder. */
export async function importFrom<Name extends keyof Exports>(
  folder: string,
  name: Name,
): Promise<Exports[Name]> {
  const path = createRequire(join(folder, "package.json")).resolve(name);
  return (await import(pathToFileURL(path).href)) as Exports[Name];
}

/** Returns a function that creates clients of the build in a folder. */
export async function clientsOf(folder: string): Promise<Connect> {
  return (await importFrom(folder, "quorate")).connect;
}

/** Returns the commit of a build, or its version if it is not a checkout. */
export async function describeBuild({ folder }: Build): Promise<string> {
  try {
    const git = ["--git-dir=.git", "describe", "--always", "--dirty", "--exclude=*"];
    const { stdout } = await promisify(execFile)("git", git, { cwd: folder });
    return stdout.trim();
  } catch {
    return manifestOf(folder).version;
  }
}

function manifestOf(folder: string): Manifest {
  return JSON.parse(readFileSync(join(folder, "package.json"), "utf8")) as Manifest;
}
