/** The dead letters of all queues, in the order in which the jobs died. They are numbered within their queue. */

import type { StateTable } from "../../../raft/interfaces/tables.ts";
import { roughSizeOf } from "../../../raft/codec/msgpack.ts";
import type { StoredDeadLetter, QueryForJobs } from "../protocol/jobs.ts";
import { plainCodec } from "../../state/record-codecs.ts";
import type { UndoableTables } from "../../state/undoable-tables.ts";
import type { Capacities } from "./capacity.ts";
import { contentOf, keyOfJob, type Job, type Queue } from "./records.ts";
import { lengthOfFailures } from "./failures.ts";
import { atLimit } from "../../../raft/util/bounds.ts";

/** Maximum total length of the texts of the jobs that one command redrives or deletes. It must be the same on all members. */
export const PART_LENGTH = 1_048_576;

/** Numbers are padded with zeros to this many digits, which is enough for every safe integer. */
const NUMBER_DIGITS = 16;

/** A dead letter and its table key, which `delete` needs. */
type Found = readonly [letterKey: string, letter: Letter];

/** Dead letters that one command can handle, the oldest first. There may be more of them if `last` is lower than the requested end. */
interface Part {
  readonly found: readonly Found[];
  /** The last position that the search has covered. */
  readonly last: number;
}

/** A dead letter as it is stored. `time` is the cluster time at which the job has died. */
export type Letter = Omit<StoredDeadLetter, "diedAt"> & { readonly time: number };

export class DeadLetters {
  readonly #letters: StateTable<Letter>;
  /** The position of each dead letter, by the key of its job. */
  readonly #ids: StateTable<number>;
  readonly #tables: UndoableTables;
  readonly #capacities: Capacities;

  constructor(tables: UndoableTables, capacities: Capacities) {
    this.#tables = tables;
    this.#capacities = capacities;
    this.#letters = tables.table("dead-letters", plainCodec());
    this.#ids = tables.table("dead-letter-ids", plainCodec());
  }

  add(queue: Queue, jobKey: string, job: Job, reason: string, time: number): void {
    const { id, attempt, journal, isUndoing, failures } = job;
    this.#capacities.countDead(queue, job.group, 1);
    queue.dead += 1;
    queue.deaths += 1;
    const letter = { id, ...contentOf(job), reason, attempt, journal, isUndoing, time };
    this.#letters.set(letterKey(queue.name, queue.deaths), {
      ...letter,
      report: job.report,
      ...(failures && { failures }),
    });
    this.#ids.set(jobKey, queue.deaths);
  }

  find(queue: string, id: string): Found | undefined {
    const position = this.#ids.get(keyOfJob(queue, id));
    if (position === undefined) return undefined;
    const key = letterKey(queue, position);
    const letter = this.#letters.get(key);
    return letter && [key, letter];
  }

  /** Returns a copy of the dead letter with this id, and a function that saves changes of it. */
  open(queue: string, id: string): { readonly letter: Letter; save(): void } | undefined {
    const found = this.find(queue, id);
    const letter = found && { ...found[1] };
    return letter && { letter, save: () => this.#letters.set(found[0], letter) };
  }

  /** Returns a batch of dead letters with positions above `after` and up to `until`. With `id`, returns only the dead letter with this id. */
  async between(queue: string, after: number, until: number, id?: string): Promise<Part> {
    if (id !== undefined) {
      const named = this.find(queue, id);
      const position = named === undefined ? 0 : positionOf(named[0]);
      return { found: named && position > after && position <= until ? [named] : [], last: until };
    }
    const found: Found[] = [];
    let [last, length] = [after, 0];
    for await (const entry of this.#letters.range(numbersAfter(queue, after))) {
      const position = positionOf(entry[0]);
      if (position > until) break;
      const { jobsPerCommand } = this.#tables.bounds;
      if (atLimit("jobsPerCommand", found.length === jobsPerCommand) || length >= PART_LENGTH)
        return { found, last };
      found.push(entry);
      length += lengthOfJob(entry[1]) + lengthOfFailures(entry[1]);
      last = position;
    }
    return { found, last: until };
  }

  /** Iterates over the dead letters of a queue after a position, the oldest first. */
  async *after(queue: string, after: number): AsyncGenerator<[position: number, Letter]> {
    for await (const [key, letter] of this.#letters.range(numbersAfter(queue, after)))
      yield [positionOf(key), letter];
  }

  delete(queue: Queue, key: string, { id, group }: Letter): void {
    this.#ids.delete(keyOfJob(queue.name, id));
    this.#letters.delete(key);
    queue.dead -= 1;
    this.#capacities.countDead(queue, group, -1);
  }

  /** Returns the dead letters after a position. `deaths` is the position of the queue's latest dead letter. */
  async list(
    { queue, after }: Pick<QueryForJobs<"dead-letters">, "queue" | "after">,
    deaths: number,
  ): Promise<{ readonly position: number; readonly letters: readonly Letter[] }> {
    const letters: Letter[] = [];
    let position = after;
    let length = 0;
    for await (const [key, letter] of this.#letters.range(numbersAfter(queue, after))) {
      length += roughSizeOf(letter);
      if (letters.length > 0 && length > this.#tables.bounds.jobsLength)
        return { position, letters };
      letters.push(letter);
      position = positionOf(key);
    }
    // Dead letters that were deleted meanwhile must not be searched again.
    return { position: Math.max(position, deaths), letters };
  }
}

/** Returns the total length of the texts of a job, with its journal. An unread signal, or the id of a signal, counts like an empty entry. */
export function lengthOfJob({
  id,
  data,
  key = "",
  group = "",
  trace = "",
  journal,
}: Pick<StoredDeadLetter, "id" | "data" | "key" | "group" | "trace" | "journal">): number {
  const { bytes = 0, outcomeBytes = 0, unread = 0, signalIds: ids } = journal ?? {};
  const signals = unread + (ids === undefined ? 0 : ids.next - ids.first);
  const ofJournal = bytes + outcomeBytes + signals * 32;
  return id.length + data.length + key.length + group.length + trace.length + ofJournal;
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
