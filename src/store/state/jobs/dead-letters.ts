/** The dead letters of all queues, in the order in which the jobs died. They are numbered within their queue. */

import type { Table } from "../../../raft/interfaces/tables.ts";
import { roughSizeOf } from "../../../raft/protocol/responses.ts";
import type { Steps } from "../../../raft/util/promises.ts";
import type { DeadLetter, QueryForJobs } from "../../protocol/jobs.ts";
import { plainCodec } from "../record-codecs.ts";
import type { UndoableTables } from "../undoable-tables.ts";
import type { Capacities } from "./capacity.ts";
import { contentOf, keyOfJob } from "./records.ts";
import type { Job, Queue } from "./records.ts";
import { lengthOfFailures } from "./failures.ts";
import type { Journals } from "./journals.ts";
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
export type Letter = Omit<DeadLetter, "isSuperseded" | "diedAt"> & { readonly time: number };

type Listed = Letter & Pick<DeadLetter, "isSuperseded">;

/** The dead letters with one id. */
export interface Namesakes {
  /** Their positions, in ascending order. */
  readonly positions: readonly number[];
  /** The dead letters up to this position are superseded: a newer job had the same id. */
  readonly supersededUpTo: number;
}

export class DeadLetters {
  readonly #letters: Table<Letter>;
  readonly #ids: Table<Namesakes>;
  readonly #tables: UndoableTables;
  readonly #capacities: Capacities;

  constructor(tables: UndoableTables, capacities: Capacities) {
    this.#tables = tables;
    this.#capacities = capacities;
    this.#letters = tables.table("dead-letters", plainCodec());
    this.#ids = tables.table("dead-letter-ids", plainCodec());
  }

  /** Returns whether the job with this key is a dead letter. */
  has(jobKey: string): boolean {
    return this.#ids.get(jobKey) !== undefined;
  }

  /** Marks all dead letters with this job's id as superseded by a newer job. */
  supersede(queue: Queue, jobKey: string): void {
    const found = queue.dead > 0 ? this.#ids.get(jobKey) : undefined;
    if (found !== undefined) this.#ids.set(jobKey, { ...found, supersededUpTo: queue.deaths });
  }

  /** Returns whether a later job had the id of the dead letter with this key. */
  isSuperseded(jobKey: string, key: string): boolean {
    return positionOf(key) <= (this.#ids.get(jobKey)?.supersededUpTo ?? 0);
  }

  /**
   * Adds a dead letter. It replaces the previous dead letter with the same id if both have the same data and no journal. Otherwise, a
   * program that adds the same job again and again would stop the queue.
   */
  add(queue: Queue, jobKey: string, job: Job, reason: string, time: number): void {
    const { id, attempt, journal, isUndoing, failures } = job;
    const previousKey = letterKey(queue.name, this.#ids.get(jobKey)?.positions.at(-1) ?? 0);
    const previous = this.#letters.get(previousKey);
    if (previous?.data === job.data && (previous.journal ?? journal) === undefined)
      this.delete(queue, previousKey, previous);
    this.#capacities.countDead(queue, job.group, 1);
    queue.dead += 1;
    queue.deaths += 1;
    const letter = { id, ...contentOf(job), reason, attempt, journal, isUndoing, time };
    this.#letters.set(letterKey(queue.name, queue.deaths), {
      ...letter,
      report: job.report,
      ...(failures && { failures }),
    });
    const { positions = [], supersededUpTo = 0 } = this.#ids.get(jobKey) ?? {};
    this.#ids.set(jobKey, { positions: [...positions, queue.deaths], supersededUpTo });
    if (job.hasSuccessor) this.supersede(queue, jobKey);
  }

  /** Returns the latest dead letter with this id. */
  latest(queue: string, id: string): Letter | undefined {
    const position = this.#ids.get(keyOfJob(queue, id))?.positions.at(-1);
    return position === undefined ? undefined : this.#letters.get(letterKey(queue, position));
  }

  /** Returns a copy of the dead letter with this id that is not superseded, and a function that saves changes of it. */
  open(queue: string, id: string): { readonly letter: Letter; save(): void } | undefined {
    const jobKey = keyOfJob(queue, id);
    const key = letterKey(queue, this.#ids.get(jobKey)?.positions.at(-1) ?? 0);
    const found = this.isSuperseded(jobKey, key) ? undefined : this.#letters.get(key);
    const letter = found && { ...found };
    return letter && { letter, save: () => this.#letters.set(key, letter) };
  }

  /** Returns a batch of dead letters with positions above `after` and up to `until`. With `id`, returns only dead letters with this id. */
  async between(queue: string, after: number, until: number, id?: string): Promise<Part> {
    const found: Found[] = [];
    let [last, length] = [after, 0];
    const all =
      id === undefined
        ? this.#letters.range(numbersAfter(queue, after))
        : this.#withId(queue, id, after);
    for await (const entry of all) {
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

  *#withId(queue: string, id: string, after: number): Generator<Found> {
    for (const position of this.#ids.get(keyOfJob(queue, id))?.positions ?? []) {
      const key = letterKey(queue, position);
      const letter = position > after ? this.#letters.get(key) : undefined;
      if (letter !== undefined) yield [key, letter];
    }
  }

  /** Iterates over the dead letters of a queue after a position, the oldest first. */
  async *after(queue: string, after: number): AsyncGenerator<[position: number, Listed]> {
    for await (const [key, letter] of this.#letters.range(numbersAfter(queue, after))) {
      const isSuperseded = this.isSuperseded(keyOfJob(queue, letter.id), key);
      yield [positionOf(key), { ...letter, isSuperseded }];
    }
  }

  delete(queue: Queue, key: string, { id, group }: Letter): void {
    const jobKey = keyOfJob(queue.name, id);
    const deleted = positionOf(key);
    const { positions = [], supersededUpTo = 0 } = this.#ids.get(jobKey) ?? {};
    const others = positions.filter((position) => position !== deleted);
    if (others.length > 0) this.#ids.set(jobKey, { positions: others, supersededUpTo });
    else this.#ids.delete(jobKey);
    this.#letters.delete(key);
    queue.dead -= 1;
    this.#capacities.countDead(queue, group, -1);
  }

  /** Deletes all dead letters with this id. `open` returns the record of their queue. The caller must not hold a draft. */
  *deleteAll(open: () => Queue, id: string, journals: Journals): Steps {
    const { name } = open();
    const jobKey = keyOfJob(name, id);
    const positions = this.#ids.get(jobKey)?.positions;
    if (positions === undefined) return;
    for (const key of positions.map((position) => letterKey(name, position))) {
      const letter = this.#letters.get(key);
      journals.discard(letter?.journal);
      this.#capacities.countDead(open(), letter?.group, -1);
      this.#letters.delete(key);
      yield this.#tables.makeRoom();
    }
    this.#ids.delete(jobKey);
    open().dead -= positions.length;
  }

  /** Returns the dead letters after a position. `deaths` is the position of the queue's latest dead letter. */
  async list(
    { queue, after }: Pick<QueryForJobs<"dead-letters">, "queue" | "after">,
    deaths: number,
  ): Promise<{ readonly position: number; readonly letters: readonly Listed[] }> {
    const letters: Listed[] = [];
    let position = after;
    let length = 0;
    for await (const [key, letter] of this.#letters.range(numbersAfter(queue, after))) {
      length += roughSizeOf(letter);
      if (letters.length > 0 && length > this.#tables.bounds.jobsLength)
        return { position, letters };
      letters.push({ ...letter, isSuperseded: this.isSuperseded(keyOfJob(queue, letter.id), key) });
      position = positionOf(key);
    }
    // Dead letters that were deleted meanwhile must not be searched again.
    return { position: Math.max(position, deaths), letters };
  }
}

/** Returns the total length of the texts of a job, with its journal. An unread signal counts like an empty entry. */
export function lengthOfJob({
  id,
  data,
  key = "",
  group = "",
  journal,
}: Pick<DeadLetter, "id" | "data" | "key" | "group" | "journal">): number {
  return (
    id.length +
    data.length +
    key.length +
    group.length +
    (journal === undefined ? 0 : journal.bytes + journal.unread * 32)
  );
}

export function letterKey(queue: string, number: number): string {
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
