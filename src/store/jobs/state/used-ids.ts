/**
 * The ids that callers have given to jobs which have finished. A queue remembers each for its `keepMs`, with a hash of the data. The finished
 * jobs alone would not be enough: a busy queue keeps them only for seconds, and a repeated request would then run its job again.
 *
 * Each queue numbers its ids in the order of their ends, and forgets them in this order. So a new `keepMs` also applies to older ids, and
 * removing a queue changes only one record.
 */

import type { StateTable } from "../../../raft/interfaces/tables.ts";
import type { FinishedState } from "../protocol/jobs.ts";
import { Deadlines } from "../../state/deadlines.ts";
import type { Format } from "../../state/format.ts";
import { plainCodec } from "../../state/record-codecs.ts";
import type { Drafts, UndoableTables } from "../../state/undoable-tables.ts";
import { endOfAge } from "./finished.ts";
import { digestOf } from "./journals.ts";
import { keyOfJob, type Job, type JobRecords } from "./records.ts";

/** The format version from which queues remember ids. */
const SINCE = 2;

/** The size of the two records of an id, without the id. */
const FIXED_BYTES = 150;

/** A cluster time that has always passed. */
const AT_ONCE = 1;

/** The job that has used an id. */
export interface UsedId {
  readonly position: number;
  readonly state: FinishedState;
  readonly topic: string | undefined;
  /** The `digestOf` the data with which the job was added. */
  readonly firstData: string;
}

/** The ids of a queue have the positions from `first` up to `next`. A list is deleted with its last id. */
interface List {
  first: number;
  next: number;
  /** The ids before this position belong to a queue that was removed. They are free, and only wait for their deletion. */
  validFrom: number;
  bytes: number;
  /** The cluster time at which the first id is deleted. */
  deadline: number;
}

export class UsedIds {
  /** The moments at which queues delete ids. */
  readonly deadlines: Deadlines;
  readonly #lists: Drafts<List>;
  readonly #ids: StateTable<UsedId>;
  /** The id at each position, and the cluster time of its end. The id may have been freed since. */
  readonly #order: StateTable<readonly [id: string, time: number]>;
  readonly #tables: UndoableTables;
  readonly #queues: JobRecords["queues"];
  readonly #format: Pick<Format, "version">;

  constructor(tables: UndoableTables, { queues }: JobRecords, format: Pick<Format, "version">) {
    this.#tables = tables;
    this.#queues = queues;
    this.#format = format;
    this.deadlines = Deadlines.in(tables, "used-id-ends");
    this.#lists = tables.drafts("used-id-lists", plainCodec<List>());
    this.#ids = tables.table("used-ids", plainCodec());
    this.#order = tables.table("used-id-order", plainCodec());
  }

  find(queue: string, id: string): UsedId | undefined {
    const list = this.#lists.get(queue);
    const found = list && this.#ids.get(keyOfJob(queue, id));
    return list && found && found.position >= list.validFrom ? found : undefined;
  }

  /** Returns the size of the ids of a queue in bytes. */
  bytesOf(queue: string): number {
    return this.#lists.get(queue)?.bytes ?? 0;
  }

  /** Remembers the id of a job that has finished, if a caller has chosen it. A workflow that was cancelled frees its id. */
  add(job: Readonly<Job>, state: FinishedState, time: number): void {
    const { queue, id, nonce, replace, topic, journal } = job;
    // A generated id has no nonce, unless its job was replaced. The id of a schedule's job has an empty one.
    if (this.#format.version < SINCE || !nonce || replace || journal?.isCancelled) return;
    const isNew = this.#lists.get(queue) === undefined;
    if (isNew) this.#lists.add(queue, { first: 0, next: 0, validFrom: 0, bytes: 0, deadline: 0 });
    const list = this.#lists.linked(queue);
    const firstData = journal?.firstData ?? digestOf(job.data);
    this.#ids.set(keyOfJob(queue, id), { position: list.next, state, topic, firstData });
    this.#order.set(keyAt(queue, list.next), [id, time]);
    list.next += 1;
    list.bytes += sizeOf(id);
    if (isNew) this.plan(queue);
  }

  /** Frees an id. Returns whether it was in use. */
  delete(queue: string, id: string): boolean {
    if (this.find(queue, id) === undefined) return false;
    this.#ids.delete(keyOfJob(queue, id));
    return true;
  }

  /** Frees all ids of a queue. */
  clear(queue: string): void {
    const list = this.#lists.open(queue);
    if (list === undefined) return;
    list.validFrom = list.next;
    this.plan(queue);
  }

  /** Sets the deadline of a queue. Must be called when its `keepMs` has changed. */
  plan(queue: string): void {
    const list = this.#lists.open(queue);
    if (list === undefined) return;
    if (list.deadline !== 0) this.deadlines.delete({ time: list.deadline, id: queue });
    if (list.first === list.next) return this.#lists.delete(queue);
    list.deadline = this.#dueTime(queue, list);
    this.deadlines.set({ time: list.deadline, id: queue });
  }

  /** Deletes up to `limit` ids of a queue that are due at this cluster time, and returns their number. */
  async deleteDue(queue: string, time: number, limit: number): Promise<number> {
    let count = 0;
    for (; count < limit; count += 1) {
      const list = this.#lists.linked(queue);
      if (list.first === list.next || this.#dueTime(queue, list) > time) break;
      const [id] = this.#firstOf(queue, list);
      // A later job may have the id by now.
      if (this.#ids.get(keyOfJob(queue, id))?.position === list.first)
        this.#ids.delete(keyOfJob(queue, id));
      this.#order.delete(keyAt(queue, list.first));
      list.first += 1;
      list.bytes -= sizeOf(id);
      await this.#tables.makeRoom();
    }
    this.plan(queue);
    return count;
  }

  #dueTime(queue: string, list: Readonly<List>): number {
    if (list.first < list.validFrom) return AT_ONCE;
    const [, end] = this.#firstOf(queue, list);
    return endOfAge(this.#queues.read(queue), end);
  }

  #firstOf(queue: string, { first }: Readonly<List>): readonly [id: string, time: number] {
    const found = this.#order.get(keyAt(queue, first));
    if (found === undefined) throw new RangeError(`the queue ${queue} has no id at ${first}`);
    return found;
  }
}

/** The padding keeps the records in the order of their deletion, which is cheaper for LevelDB. */
function keyAt(queue: string, position: number): string {
  return `${queue}\0${position.toString(36).padStart(11, "0")}`;
}

function sizeOf(id: string): number {
  return FIXED_BYTES + 2 * Buffer.byteLength(id);
}
