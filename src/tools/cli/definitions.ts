/** Loads a user's definition for `replicate` from a file. */

import { resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { messageOf, RaftError } from "../../raft/errors.ts";
import { isObject } from "../../raft/util/objects.ts";
import { textOption } from "./arguments.ts";

export function definitionOption(more = "") {
  const text = `JavaScript or TypeScript file that exports the result of defineState, and does not call replicate${more}`;
  return textOption("--definition <FILE>", text);
}

/** Returns the exported definition with this name and the highest version. Rejects with `RAFT_INVALID_OPTION` or `RAFT_WRONG_CLUSTER`. */
export async function loadDefinition(file: string, name: string): Promise<object> {
  const exported = (await import(pathToFileURL(resolve(file)).href).catch((cause: unknown) => {
    throw new RaftError("RAFT_INVALID_OPTION", `cannot load ${file}: ${messageOf(cause)}`);
  })) as Readonly<Record<string, unknown>>;
  // Node does not find all names that a CommonJS file exports, but its default export has them.
  const all = [exported, exported["default"] ?? {}]
    .flatMap((each): unknown[] => Object.values(each))
    .filter((each) => isObject(each))
    .filter((each) => "initial" in each && "commands" in each);
  if (all.length === 0)
    throw new RaftError(
      "RAFT_INVALID_OPTION",
      `${file} exports no definition: export the result of defineState`,
    );
  const [newest] = all
    .filter((each) => each["name"] === name)
    .toSorted((a, b) => Number(b["version"] ?? 1) - Number(a["version"] ?? 1));
  if (newest !== undefined) return newest;
  const text = `the backup has the state of "${name}", but ${file} exports no definition with this name`;
  throw new RaftError("RAFT_WRONG_CLUSTER", text);
}
