/**
 * The log entries of a definition. The first one has `initial`. All others have a *run*: what the leader has got from running one payload.
 *
 * A run is lines of text. The first one is the sender of a batch, and is empty for a single command.
 *
 * | line | meaning |
 * |---|---|
 * | a name, a tab and a result | A command has run. An empty line stands for a command whose caller has given up. |
 * | a tab and a list | The patch of the commands since the previous one; see `draft/patch.ts`. |
 * | a tab and a string | A command has notified this subject. `null` stands for a subject that is no string, and wakes all queries. |
 * | a tab and a number | A backup was made at this time, in milliseconds since 1970. |
 * | a tab and an object | This version becomes active. The patch that follows is for `{ state }`, so that it can replace the whole state. |
 *
 * A long run is cut into parts. Each entry begins with its mark, the number of earlier parts, and a colon. Members only collect the parts, and
 * the last entry makes all of them take effect at once.
 */

import { MARK } from "./commands.ts";
import type { Outline } from "./definition.ts";
import { fromText, toText } from "../../raft/codec/values.ts";

/** The first entry. Its `initial` is in the log, so that an edit of the code cannot change the past. */
export interface Start {
  readonly outline: Outline;
  readonly initial: object;
}

/** A piece of a run. */
export interface Part {
  readonly isLast: boolean;
  readonly position: number;
  readonly bytes: Buffer;
}

/** Number of bytes that are decoded at a time. A whole run can be longer than any string. */
const TEXT_BYTES = 2 ** 20;

export function encodeStart(start: Start): Uint8Array {
  return Buffer.from(MARK.start + toText("initial", start));
}

export function decodeStart(payload: Uint8Array): Start {
  return fromText(bufferOf(payload).toString("utf8", 1), "trusted") as Start;
}

/** Returns the entries of a run, each with at most `maxBytes` of it. `texts` are its lines, or several of them joined. */
export function entriesOf(texts: readonly string[], maxBytes: number): Uint8Array[] {
  const length = lengthOf(texts) + texts.length;
  // A character has at most three bytes.
  if (3 * length <= maxBytes) return [Buffer.from(`${MARK.run}0:${texts.join("\n")}`)];
  const bytes = Buffer.concat(texts.map((text, at) => Buffer.from(at > 0 ? `\n${text}` : text)));
  return Array.from({ length: Math.max(1, Math.ceil(bytes.length / maxBytes)) }, (_, position) => {
    const end = (position + 1) * maxBytes;
    const head = Buffer.from(`${end < bytes.length ? MARK.part : MARK.run}${position}:`);
    return Buffer.concat([head, bytes.subarray(end - maxBytes, end)]);
  });
}

/** Returns `undefined` for an entry that is no piece of a run. */
export function partOf(payload: Uint8Array): Part | undefined {
  const isLast = hasMark(payload, MARK.run);
  if (!isLast && !hasMark(payload, MARK.part)) return undefined;
  const bytes = bufferOf(payload);
  const colon = bytes.indexOf(0x3a);
  const position =
    colon === 2 ? (bytes[1] as number) - 0x30 : Number(bytes.toString("latin1", 1, colon));
  return { isLast, position, bytes: bytes.subarray(colon + 1) };
}

/**
 * Returns the time in milliseconds for which members bear with a slow leader that has logged these parts. After an election, all of them would
 * be logged again.
 */
export function graceFor(parts: readonly Uint8Array[]): number {
  const mebibytes = Math.floor((parts.length * (parts[0]?.length ?? 0)) / 2 ** 20);
  return Math.min(3000, 500 * mebibytes);
}

export function linesOf(run: Buffer): string[] {
  let lines: string[] = [];
  for (let from = 0; from <= run.length;) {
    const next = run.length > from + TEXT_BYTES ? run.indexOf(0x0a, from + TEXT_BYTES) : -1;
    const end = next < 0 ? run.length : next;
    const more = run.toString("utf8", from, end).split("\n");
    lines = from === 0 ? more : lines.concat(more);
    from = end + 1;
  }
  return lines;
}

export function lengthOf(texts: readonly string[]): number {
  let length = 0;
  for (const text of texts) length += text.length;
  return length;
}

export function hasMark(payload: Uint8Array, mark: string): boolean {
  return payload[0] === mark.charCodeAt(0);
}

export function bufferOf({ buffer, byteOffset, length }: Uint8Array): Buffer {
  return Buffer.from(buffer, byteOffset, length);
}
