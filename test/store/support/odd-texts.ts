/** Stored texts that no client writes. The leader refuses them in a value, but the data of a job is not checked. */

import { encodeCommand, type StoreCommand } from "../../../src/store/protocol/commands.ts";
import { encodeSessionCommand } from "../../../src/raft/codec/sessions.ts";

export function nested(depth: number, inner: string = ""): string {
  return `${"[".repeat(depth)}${inner}${"]".repeat(depth)}`;
}

export const ODD_TEXTS: readonly (readonly [name: string, text: string])[] = [
  ["is not JSON", "{oops"],
  ["is empty", ""],
  ["has an infinite number", '{"a":[-1e999]}'],
  ["is an infinite number", "1e999"],
  ["has 101 levels", nested(101)],
  ["has bytes in 8,000 levels", nested(8000, '{"$bytes":"AA=="}')],
];

/** Returns the payload of a log entry. No leader checks a command that a test applies in this form. */
export function entryOf(command: StoreCommand): Uint8Array {
  return encodeSessionCommand({ type: "plain", payload: encodeCommand(command) });
}
