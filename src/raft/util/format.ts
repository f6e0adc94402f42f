/** Turns values into text for messages. */

import { inspect } from "node:util";
import { isObject } from "./objects.ts";

/** Formats a value for an error message. */
export function format(value: unknown): string {
  if (typeof value === "string") return JSON.stringify(value);
  const text = inspect(value, { depth: 0, breakLength: Infinity });
  if (!isObject(value) || !(Symbol.for("nodejs.util.inspect.custom") in value)) return text;
  // A class with its own `inspect` can look like a valid value, so add its name. Prefer the tag, because bundlers shorten class names.
  const name = String(Reflect.get(value, Symbol.toStringTag) ?? value.constructor?.name);
  return text.includes(name) || ArrayBuffer.isView(value) ? text : `${name}(${text})`;
}

/** Returns a number of bytes as text, such as 34 MB. */
export function sizeOf(bytes: number): string {
  const units = ["B", "kB", "MB", "GB", "TB"];
  const at = Math.min(units.length - 1, Math.floor(Math.log10(Math.max(1, bytes)) / 3));
  const value = bytes / 1000 ** at;
  return `${value < 9.95 && at > 0 ? value.toFixed(1) : Math.round(value)} ${units[at]}`;
}
