/** The dead letters of all queues, in the order in which the jobs died. They are numbered within their queue. */

import type { Table, Tables } from "../../../interfaces/tables.ts";
import type { DeadLetter, DeadLetterList, QueryForJobs } from "../../protocol/jobs.ts";
import { plainCodec } from "../record-codecs.ts";
import { keyOfJob } from "./records.ts";
import type { Job, Queue } from "./records.ts";

/** Maximum total length of the texts in an answer, in characters. The answer can exceed it only if it has a single job. */
export const MAX_ANSWER_LENGTH: number = 256 * 1024;

/** Maximum number of dead letters that `between` returns. All members must have the same. */
const MAX_BETWEEN = 1_000;

/** Number of digits of every safe integer, with leading zeros. */
const NUMBER_DIGITS = 16;

export class DeadLetters {
  readonly #letters: Table<DeadLetter>;
  /** For each id that dead letters have, their number. */
  readonly #ids: Table<number>;

  constructor(tables: Tables) {
    this.#letters = tables.table("dead-letters", plainCodec());
    this.#ids = tables.table("dead-letter-ids", plainCodec());
  }

  /** Returns whether the job with this key is a dead letter. */
  has(jobKey: string): boolean {
    return this.#ids.get(jobKey) !== undefined;
  }

  /** `diedAt`: the time in milliseconds since 1970. */
  add(queue: Queue, jobKey: string, job: Job, reason: string, diedAt: number): void {
    const { id, data, key, priority, attempt, progress, isUndoing } = job;
    queue.dead += 1;
    queue.deaths += 1;
    const letter = { id, data, key, priority, reason, attempt, progress, isUndoing, diedAt };
    this.#letters.set(letterKey(queue.name, queue.deaths), letter);
    this.#ids.set(jobKey, (this.#ids.get(jobKey) ?? 0) + 1);
  }

  /** Returns all dead letters of a queue, or those with an id, the oldest first. The keys are for `delete`. */
  async find(
    queue: string,
    id: string | undefined,
  ): Promise<readonly (readonly [letterKey: string, letter: DeadLetter])[]> {
    const found: (readonly [string, DeadLetter])[] = [];
    if (id !== undefined && !this.has(keyOfJob(queue, id))) return found;
    for await (const entry of this.#letters.range(numbersAfter(queue, 0)))
      if (id === undefined || entry[1].id === id) found.push(entry);
    return found;
  }

  /**
   * Returns the dead letters of a queue after a position, up to another one, the oldest first. If there are too many, `last` is the position of
   * the last one that is returned.
   */
  async between(
    queue: string,
    after: number,
    until: number,
  ): Promise<{
    readonly found: readonly (readonly [letterKey: string, letter: DeadLetter])[];
    readonly last: number;
  }> {
    const found: (readonly [string, DeadLetter])[] = [];
    let last = after;
    for await (const entry of this.#letters.range(numbersAfter(queue, after))) {
      const position = positionOf(entry[0]);
      if (position > until) break;
      if (found.length === MAX_BETWEEN) return { found, last };
      found.push(entry);
      last = position;
    }
    return { found, last: until };
  }

  delete(queue: Queue, key: string, { id }: DeadLetter): void {
    const jobKey = keyOfJob(queue.name, id);
    const others = (this.#ids.get(jobKey) ?? 0) - 1;
    if (others > 0) this.#ids.set(jobKey, others);
    else this.#ids.delete(jobKey);
    this.#letters.delete(key);
    queue.dead -= 1;
  }

  /** Returns the dead letters after a position. `deaths`: number of jobs that have become dead letters in this queue. */
  async list(
    { queue, after }: Pick<QueryForJobs<"dead-letters">, "queue" | "after">,
    deaths: number,
  ): Promise<DeadLetterList> {
    const letters: DeadLetter[] = [];
    let position = after;
    let length = 0;
    for await (const [key, letter] of this.#letters.range(numbersAfter(queue, after))) {
      length += lengthOfJob(letter);
      if (letters.length > 0 && length > MAX_ANSWER_LENGTH) return { position, letters };
      letters.push(letter);
      position = positionOf(key);
    }
    // Dead letters that were deleted meanwhile must not be searched again.
    return { position: Math.max(position, deaths), letters };
  }
}

/** Returns the total length of the texts of a job. */
export function lengthOfJob({
  id,
  data,
  key = "",
  progress = "",
}: Pick<DeadLetter, "id" | "data" | "key" | "progress">): number {
  return id.length + data.length + key.length + progress.length;
}

function letterKey(queue: string, number: number): string {
  return `${queue}\0${String(number).padStart(NUMBER_DIGITS, "0")}`;
}

function positionOf(key: string): number {
  return Number(key.slice(-NUMBER_DIGITS));
}

function numbersAfter(
  queue: string,
  number: number,
): { readonly start: string; readonly end: string } {
  return { start: letterKey(queue, number + 1), end: `${queue}\x01` };
}
