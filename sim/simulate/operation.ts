/** The requests of a simulated client, and functions that format and copy their values. */

import { inspect } from "node:util";
import { commandFrom, MARK } from "../../src/raft/json/commands.ts";
import type { ClientOperation } from "../simulator/engine/trace.ts";

export type Request =
  | { readonly type: "propose"; readonly command: Uint8Array }
  | {
      readonly type: "read";
      readonly query: unknown;
      readonly consistency: "linearizable" | "local";
    };

export interface CustomOperation extends ClientOperation {
  readonly request: Request;
  /** The result or the answer at the time of the response, if `outcome` is `"ok"`. */
  value: unknown;
}

const MAX_BYTES_SHOWN = 24;
const MAX_TEXT_SHOWN = 120;

/** Describes a request. */
export function requestText(request: Request): string {
  if (request.type === "propose") return `propose ${commandText(request.command)}`;
  const kind = request.consistency === "local" ? "local read" : "read";
  if (typeof request.query === "function") return `${kind} ${oneLine(String(request.query))}`;
  return request.query === undefined ? kind : `${kind} ${valueText(request.query)}`;
}

function commandText(command: Uint8Array): string {
  const text = Buffer.from(command).toString();
  const isNamed = text.startsWith(MARK.raw) && commandFrom(text) !== undefined;
  return isNamed ? oneLine(text.slice(1).replace("\t", " ")) : bytesText(command);
}

function oneLine(text: string): string {
  const line = text.replaceAll(/\s*\n\s*/g, " ");
  return line.length > MAX_TEXT_SHOWN ? `${line.slice(0, MAX_TEXT_SHOWN)}...` : line;
}

export function valueText(value: unknown): string {
  return inspect(value, {
    depth: 3,
    breakLength: Infinity,
    maxArrayLength: 20,
    maxStringLength: 200,
  });
}

/**
 * Copies a value, because a machine may return a part of its state, which changes with the next command. Returns the
 * value itself if it cannot be copied.
 */
export function kept(value: unknown): unknown {
  if (typeof value !== "object" || value === null) return value;
  try {
    return structuredClone(value);
  } catch {
    return value;
  }
}

/**
 * Formats bytes as a string if they are printable, otherwise in hexadecimal. Shows at most `maxLength` hexadecimal
 * digits, or twice as many characters of text.
 */
export function bytesText(bytes: Uint8Array, maxLength: number = MAX_BYTES_SHOWN): string {
  const text = Buffer.from(bytes).toString("latin1");
  const isText = text !== "" && /^[\x20-\x7e]*$/.test(text);
  const shown = isText ? text : Buffer.from(bytes).toString("hex");
  const max = isText ? maxLength * 2 : maxLength;
  const short = shown.length > max ? `${shown.slice(0, max)}...` : shown;
  return isText ? JSON.stringify(short) : `0x${short}`;
}
