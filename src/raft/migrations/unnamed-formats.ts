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

import { RaftError } from "../errors.ts";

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

export function textOf({ buffer, byteOffset, length }: Uint8Array): string {
  return Buffer.from(buffer, byteOffset, length).toString();
}

/** Returns the lines of the commands in a payload. */
export function linesIn(text: string): string[] {
  if (text.startsWith("=")) return [];
  return text.startsWith("*") ? text.split("\n").slice(1) : [text];
}

export function commandIn(line: string): { readonly version: number; readonly json: string } {
  const [prefix = "", version = 1] = /^(\d{1,10}):/.exec(line) ?? [];
  return { version: Number(version), json: line.slice(prefix.length) };
}

/** The versions of a definition, as far as these checks need them. */
export type Versions = ReadonlyMap<
  number,
  { readonly name: string; readonly commands: ReadonlyMap<string, unknown> }
>;

/** Throws `RAFT_FORMAT_VERSION` if the payload has a command for a version that lacks `apply`. */
export function assertRunnable(payload: Uint8Array, versions: Versions): void {
  for (const line of linesIn(textOf(payload)).filter(Boolean)) {
    const { version } = commandIn(line);
    const definition = versions.get(version);
    if (definition?.commands.has(APPLY) === false) throw lacksApply(definition.name, version);
  }
}

export function lacksApply(name: string, version: number): RaftError {
  return new RaftError(
    "RAFT_FORMAT_VERSION",
    `the log has commands without names for version ${version} of "${name}", from a build before quorate 0.4.0. They run as the command named apply, which this code lacks: pass your former function as commands: { apply }`,
  );
}

/** Yields the chunks of a snapshot, with the first line that `convert` returns for the present one. */
export async function* withFirstLine(
  chunks: AsyncIterable<Uint8Array>,
  convert: (line: string) => string,
): AsyncGenerator<Uint8Array> {
  let head: Uint8Array[] | undefined = [];
  for await (const chunk of chunks) {
    const end = head === undefined ? -1 : chunk.indexOf(0x0a);
    if (head === undefined) yield chunk;
    else if (end < 0) head.push(Uint8Array.from(chunk));
    else {
      const line = convert(textOf(Buffer.concat([...head, chunk.subarray(0, end)])));
      head = undefined;
      yield Buffer.concat([Buffer.from(line), chunk.subarray(end)]);
    }
  }
}
