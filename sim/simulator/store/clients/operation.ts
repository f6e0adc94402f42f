/** Calls of the store's clients and their results. */

import type { LogIndex } from "../../../../src/core/types.ts";
import type { StoreCommand, StoreResult } from "../../../../src/store/protocol/commands.ts";
import type { ClientOperation } from "../../engine/trace.ts";
import type { OperationType } from "../../schedule/schedule.ts";
import type { Labels } from "../features/ledger/module.ts";
import type { Step } from "./process.ts";

export interface KeyOperation extends ClientOperation {
  readonly type: OperationType;
  readonly key: string;
  /** The value to write, or the amount of an increment. */
  readonly value: string | number | undefined;
  /** For a compare-and-set: the expected value, or `undefined` if the key must be absent. */
  readonly expected: string | undefined;
  /** Whether this is a put that does not ask for the value before it, so that it can share a log entry. */
  readonly isPlain?: boolean;
  /** Status of a write with the outcome `"ok"`: whether it changed the key, or why not. */
  status: string | undefined;
  /** With the outcome `"ok"`: the value that was read, or the one before a write. `undefined` if the key was absent. */
  found: string | number | undefined;
  /** With the outcome `"ok"`: log index of the write that set `found`. */
  foundIndex: LogIndex | undefined;
  /** Only for the type `"command"`. It has no key and no value. */
  readonly command?: StoreCommand | undefined;
  /** With the outcome `"ok"`: the result of `command`. */
  result?: StoreResult | undefined;
  /** Only for programs, with the outcome `"ok"`. */
  step?: Step | undefined;
  /** Only for programs: the id of the cluster, if the client has used no other one. */
  cluster?: string | undefined;
  /** Only for the reads of services, with the outcome `"ok"`. */
  readonly ownRead?: OwnRead | undefined;
}

/** The result of a `get`, or of a query that reads the cells with this prefix. */
export type OwnRead =
  | { readonly key: string; readonly index: LogIndex; readonly modifiedIndex: LogIndex | undefined }
  | { readonly prefix: string; readonly labels: Labels };

/** Maximum number of characters of a value in descriptions. Longer values are truncated to half of it. */
const MAX_SHOWN = 98;

/** Describes a call. */
export function callText({
  type,
  key,
  value,
  expected,
}: Pick<KeyOperation, "type" | "key" | "value" | "expected">): string {
  const what = value === undefined ? "" : ` ${inShort(value)}`;
  const instead = type === "cas" ? ` for ${inShort(expected)}` : "";
  return `${type} ${key}${what}${instead}`;
}

/** Describes a random command. */
export function commandText({ type, ...fields }: StoreCommand): string {
  return `${type} ${JSON.stringify(fields)}`;
}

/** Describes the result of a successful call. */
export function answerText({ status, found, result }: KeyOperation): string {
  if (result !== undefined) return `returns ${JSON.stringify(result)}`;
  return status === undefined ? `finds ${inShort(found)}` : `is acknowledged (${status})`;
}

function inShort(value: string | number | undefined): string {
  if (value === undefined) return "nothing";
  if (typeof value === "number" || value.length <= MAX_SHOWN) return JSON.stringify(value);
  return `${JSON.stringify(value.slice(0, MAX_SHOWN / 2)).slice(0, -1)}..." of ${value.length} characters`;
}
