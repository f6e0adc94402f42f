/** Limits what the commands and queries of machines read, because their code can keep all of it in memory. */

import { rejection } from "../../../raft/errors.ts";
import { MAX_TOUCHED_LENGTH } from "../../protocol/transactions.ts";
import { isStoredText, lengthOf } from "../../protocol/values.ts";
import type { StoredValue } from "../../protocol/values.ts";

/** An array or an object counts as so many characters, because it needs much more memory than its text. */
const CONTAINER_LENGTH = 16;

/** The limit of one call. */
export class Allowance {
  /** Total length of all that the call has read. */
  length = 0;
  readonly #label: string;

  constructor(label: string) {
    this.#label = label;
  }

  /** Counts a value that the call gets. Throws `RAFT_TOO_LARGE` if it has got too much. */
  take(value: StoredValue | undefined, key: string = ""): void {
    if (value !== undefined) this.length += key.length + weightOf(value);
    if (this.length <= MAX_TOUCHED_LENGTH) return;
    const text = `${this.#label} must read at most 16 MiB, including its arguments`;
    throw rejection("RAFT_TOO_LARGE", `${text}: divide the work among several calls`);
  }
}

/** Any single value is within the limit. */
function weightOf(value: StoredValue): number {
  let weight = lengthOf(value);
  if (!isStoredText(value)) return weight;
  for (const opening of "[{")
    for (let at = value.json.indexOf(opening); at !== -1; at = value.json.indexOf(opening, at + 1))
      weight += CONTAINER_LENGTH;
  return Math.min(weight, MAX_TOUCHED_LENGTH / 3);
}
