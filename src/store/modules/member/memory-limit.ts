/** Counts the memory that the commands and queries of modules need: for their requests, and for what their code reads and may keep. */

import { rejection } from "../../../raft/errors.ts";
import { MAX_TOUCHED_LENGTH } from "../../keys/protocol/transactions.ts";
import { isStoredText, lengthOf, type StoredValue } from "../../protocol/values.ts";

/** Extra characters charged for each array or object, because it needs much more memory than its JSON text. */
const CONTAINER_LENGTH = 16;

/** Extra bytes charged for each item of a list in a request. A decoded item can need 50 times as much memory as its encoding. */
const ITEM_BYTES = 128;

/** Returns the bytes that a valid request counts for while it waits, in addition to its encoded size. */
export function overheadOf(request: unknown): number {
  if (typeof request !== "object" || request === null || request instanceof Uint8Array) return 0;
  let bytes = Array.isArray(request) ? ITEM_BYTES * request.length : 0;
  for (const part of Object.values(request)) bytes += overheadOf(part);
  return bytes;
}

/** Counts how much one call has read, and enforces the limit. */
export class Allowance {
  /** Total length of all that the call has read. */
  length = 0;
  readonly #label: string;

  constructor(label: string) {
    this.#label = label;
  }

  /** Total length of the values that a scan may read ahead. They fit even if they consist only of arrays and objects. */
  get room(): number {
    return Math.max(0, MAX_TOUCHED_LENGTH - this.length) / (2 * CONTAINER_LENGTH);
  }

  /** Counts a value that the call reads. Throws `RAFT_TOO_LARGE` if the call has read too much. */
  take(value: StoredValue | undefined, key: string = ""): void {
    if (value !== undefined) this.length += key.length + weightOf(value);
    if (this.length <= MAX_TOUCHED_LENGTH) return;
    const text = `${this.#label} must read at most 16 MiB, including its arguments`;
    throw rejection("RAFT_TOO_LARGE", `${text}: divide the work among several calls`);
  }
}

/** Returns how much a value counts against the limit. A single value never exceeds the limit. */
function weightOf(value: StoredValue): number {
  let weight = lengthOf(value);
  if (!isStoredText(value)) return weight;
  for (const opening of "[{")
    for (let at = value.json.indexOf(opening); at !== -1; at = value.json.indexOf(opening, at + 1))
      weight += CONTAINER_LENGTH;
  return Math.min(weight, MAX_TOUCHED_LENGTH / 3);
}
