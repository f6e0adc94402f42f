/** The lines of an export, and their checks. */

import { isUtf8 } from "node:buffer";
import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { messageOf, rejection, storageFailure } from "../../raft/errors.ts";
import { format } from "../../raft/util/format.ts";
import { isObject } from "../../raft/util/objects.ts";
import { dateIn, typedFrom } from "../../store/protocol/plain-data.ts";
import type { PlainValue } from "../../store/protocol/values.ts";

export const EXPORT_FORMAT = 1;

/**
 * Matches the keys that are no data, and are neither exported nor imported. `quorate import` and `quorate backup` record their progress in
 * them, and writing the key of a channel publishes its messages.
 */
export const OWN_KEYS: RegExp = /^_import\/|^_backup$|^_channel\//;

/** Maximum size of a line. A value of 1 MiB can grow to 6 MiB when it is encoded as JSON. */
const MAX_LINE_BYTES = 8 * 2 ** 20;

/** Each read wakes another thread, so the default of 64 KiB would take more time. */
const READING = { highWaterMark: 256 * 1024 };

/** The number of exported items of each kind. Also counts what an export omits: leased keys, locks, and workflows that have started. */
export type ExportCounts = Readonly<
  Record<
    "keys" | "jobs" | "deadLetters" | "schedules" | "leasedKeys" | "locks" | "workflows",
    number
  >
>;

export interface Line {
  /** The line number, starting at 1. */
  readonly number: number;
  readonly bytes: Buffer;
  readonly type: unknown;
  readonly fields: Readonly<Record<string, PlainValue | undefined>>;
}

/** Yields the non-empty lines of a file. Throws `RAFT_INVALID_COMMAND` with the line number if a line is not a JSON object. */
export async function* linesIn(path: string): AsyncGenerator<Line> {
  let [number, rest] = [0, Buffer.alloc(0)];
  try {
    for await (const chunk of createReadStream(path, READING)) {
      rest = Buffer.concat([rest, chunk as Buffer]);
      for (let end = rest.indexOf(10); end !== -1; end = rest.indexOf(10)) {
        const line = parsed((number += 1), rest.subarray(0, end));
        if (line !== undefined) yield line;
        rest = rest.subarray(end + 1);
      }
      if (rest.length > MAX_LINE_BYTES) throw badLine(number + 1, "it has more than 8 MiB");
    }
  } catch (error) {
    throw storageFailure(error, `cannot read ${path}`);
  }
  const last = parsed(number + 1, rest);
  if (last !== undefined) yield last;
}

/** Returns a hash of the content of a file. */
export async function hashOf(path: string): Promise<string> {
  const hash = createHash("sha256");
  for await (const chunk of createReadStream(path, READING)) hash.update(chunk as Buffer);
  return hash.digest("hex").slice(0, 32);
}

export function badLine(number: number, problem: string): Error {
  return rejection("RAFT_INVALID_COMMAND", `line ${number} is invalid: ${problem}`);
}

/** Returns the date in a field, if the line has it. */
export function dateOfField(name: string, value: unknown): Date | undefined {
  const date = dateIn(value);
  if (value === undefined || date !== undefined) return date;
  throw new TypeError(
    `${name} must be a time such as "2030-01-31T12:00:00Z", not ${format(value)}`,
  );
}

const decoder = new TextDecoder();

function parsed(number: number, bytes: Buffer): Line | undefined {
  try {
    if (!isUtf8(bytes)) throw new TypeError("it is not UTF-8 text: save the file as UTF-8");
    const text = decoder.decode(bytes);
    if (text.trim() === "") return undefined;
    const found: unknown = typedFrom(text, 0);
    if (!isObject(found)) throw new TypeError("it must be a JSON object");
    const { type, ...fields } = found as Line["fields"];
    return { number, bytes, type, fields };
  } catch (error) {
    throw badLine(number, messageOf(error));
  }
}
