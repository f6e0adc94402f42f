/** Describes the entries of a log for people. Commands of the key-value store are decoded. */

import { isUtf8 } from "node:buffer";
import { decodeSessionCommand } from "../protocol/session-command.ts";
import { nameOf } from "../core/founding.ts";
import { has, membersOf } from "../core/membership.ts";
import type { Configuration, Entry } from "../core/types.ts";
import { decodeCommand, FORMAT_VERSION, STORE_NAME } from "../kv/protocol/commands.ts";
import { isObject } from "../util/check-options.ts";

/** Maximum length of the description of an entry. */
const MAX_LENGTH = 160;

/** An entry as plain data. Bytes are objects with the property `hex`. */
export interface DescribedEntry {
  readonly index: number;
  readonly term: number;
  /** Says what the entry is, for example `put` or `configuration`. */
  readonly type: string;
  /** The other fields of the command, or the content of the entry. */
  readonly content: Readonly<Record<string, unknown>>;
}

/** `stateMachine` is the name in the log. The command of another state machine can look like one of the store. */
export function describeEntry(entry: Entry, stateMachine: string = STORE_NAME): DescribedEntry {
  const { index, term, kind } = entry;
  switch (kind) {
    case "no-op":
      return { index, term, type: "no-op", content: {} };
    case "configuration":
      return { index, term, type: kind, content: { members: namesIn(entry.configuration) } };
    case "command":
      return { index, term, ...describeCommand(entry.payload, stateMachine === STORE_NAME) };
  }
}

/** Returns one line, which is shortened if it is long. */
export function lineOf({ type, content }: DescribedEntry): string {
  const fields = Object.entries(content).map(([name, value]) => `${name}=${JSON.stringify(value)}`);
  const line = [type, ...fields].join(" ");
  return line.length > MAX_LENGTH
    ? `${line.slice(0, MAX_LENGTH)}... (${line.length} characters)`
    : line;
}

/** Returns the members with their addresses. Members without a vote are marked. */
export function namesIn(configuration: Configuration): readonly string[] {
  const voters = [...configuration.voters, ...configuration.votersOutgoing];
  return membersOf(configuration).map(
    ({ id, address }) => `${nameOf(id)}=${address}${has(voters, id) ? "" : " (does not vote)"}`,
  );
}

/** The payload is a command of the store, another command of a client, or has been proposed without `withClients`. */
function describeCommand(
  payload: Uint8Array,
  isStore: boolean,
): Pick<DescribedEntry, "type" | "content"> {
  const session = decodeSessionCommand(payload);
  if (session?.type === "open") return { type: "open-session", content: {} };
  if (session?.type === "close")
    return { type: "close-session", content: { session: session.sessionId } };
  const bytes = session?.payload ?? payload;
  const command = isStore ? decodeCommand(bytes, FORMAT_VERSION) : undefined;
  if (command === undefined) return { type: "command", content: { bytes: plain(bytes) } };
  const { type, ...fields } = command;
  return { type, content: plain(fields) as DescribedEntry["content"] };
}

/** Converts bytes to text if they are text, and otherwise to hexadecimal digits. Leaves out properties that are `undefined`. */
function plain(value: unknown): unknown {
  if (value instanceof Uint8Array) {
    const bytes = Buffer.from(value);
    return isUtf8(bytes) && !bytes.some((byte) => byte < 32)
      ? bytes.toString()
      : { hex: bytes.toString("hex") };
  }
  if (Array.isArray(value)) return value.map(plain);
  if (!isObject(value)) return value;
  const fields = Object.entries(value).filter(([, field]) => field !== undefined);
  return Object.fromEntries(fields.map(([name, field]) => [name, plain(field)]));
}
