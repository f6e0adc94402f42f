/**
 * The formats of `replicate` in the preview, whose definitions had one function `apply` instead of named commands.
 *
 * | payload | meaning |
 * |---|---|
 * | `{"add":5}` or `2:{"add":5}` | A command as JSON. From version 2 on, its version comes first. |
 * | `*sender`, and a command in each further line | A batch. The caller of an empty line has given up. |
 * | `=` and JSON | A decision of the leader. |
 *
 * A snapshot has the current format, except for its first line.
 */

import { RaftError } from "../../raft/errors.ts";

/** The command that runs the unnamed ones. */
export const APPLY = "apply";

/** Sums up the commands that have thrown since the last confirmation. */
export type Exceptions = readonly [count: number, firstIndex: number, hashOfIndexes: number];

export const NO_EXCEPTIONS: Exceptions = [0, 0, 0];

/** One with `after` has no effect unless that is the index of the last change. */
export type Decision =
  | { type: "begin" | "upgrade"; version: number; initial: object }
  | { type: "fields"; after: number; names: string[]; values: [string, unknown][] }
  | { type: "exceptions"; after: number; exceptions: Exceptions };

/** The part of the preview's header that the current one lacks. */
export interface Unnamed {
  /** The fields of `initial` that are in the log, and those that only the code has. */
  logged: string[];
  provisional: string[];
  exceptions: Exceptions;
}

/** The format of a snapshot in the preview. */
export const UNNAMED_SNAPSHOT = "state 2";

/** Returns the lines of the commands in a payload. */
export function linesIn(text: string): string[] {
  if (text.startsWith("=")) return [];
  return text.startsWith("*") ? text.split("\n").slice(1) : [text];
}

export function commandIn(line: string): { readonly version: number; readonly json: string } {
  const [prefix = "", version = 1] = /^(\d{1,10}):/.exec(line) ?? [];
  return { version: Number(version), json: line.slice(prefix.length) };
}

export function lacksApply(name: string, version: number): RaftError {
  return new RaftError(
    "RAFT_FORMAT_VERSION",
    `the log has commands without names for version ${version} of "${name}", from a build before quorate 0.4.0. They run as the command named apply, which this code lacks: pass your former function as commands: { apply }`,
  );
}
