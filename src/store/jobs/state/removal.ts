/** Empties and removes queues, in commands of bounded size. */

import type { StateTable } from "../../../raft/interfaces/tables.ts";
import type { StoreCommand, ResultOf } from "../../protocol/commands.ts";
import { DEFAULT_SETTINGS } from "../protocol/jobs.ts";
import { NOT_FOUND, OK } from "../../protocol/results.ts";
import { plainCodec } from "../../state/record-codecs.ts";
import type { UndoableTables } from "../../state/undoable-tables.ts";
import { lengthOfJob, PART_LENGTH } from "./dead-letters.ts";
import { backlogOf, keyOfJob, type JobRecords } from "./records.ts";
import { hasStarted } from "../protocol/journals.ts";
import { atLimit } from "../../../raft/util/bounds.ts";

type Delete = (jobKey: string) => void;

const DEATHS = "deaths";

export class QueueRemoval {
  readonly #records: JobRecords;
  readonly #tables: UndoableTables;
  readonly #marks: StateTable<number>;

  constructor(tables: UndoableTables, records: JobRecords) {
    this.#records = records;
    this.#tables = tables;
    this.#marks = tables.table("removed-queues", plainCodec());
  }

  /**
   * The highest position of a dead letter in any removed queue. New queues continue counting from this position, because a client may still
   * be waiting for later positions.
   */
  get deaths(): number {
    return this.#marks.get(DEATHS) ?? 0;
  }

  async empty(
    command: StoreCommand<"empty-queue">,
    remove: Delete,
  ): Promise<ResultOf<"empty-queue">> {
    const { queue: name, withBegun, after } = command;
    const { jobs, queues } = this.#records;
    const until = command.until ?? queues.get(name)?.highestId ?? "";
    const start = after === undefined ? keyOfJob(name, "") : `${keyOfJob(name, after)}\0`;
    const before = backlogOf(queues.get(name));
    let [kept, read, length] = [0, 0, 0];
    let next: ResultOf<"empty-queue">["next"];
    for await (const [jobKey, job] of jobs.range({ start, end: `${keyOfJob(name, until)}\0` })) {
      const isRunning = job.state === "running";
      if (withBegun || (!isRunning && !hasStarted(job))) remove(jobKey);
      else if (!isRunning) kept += 1;
      await this.#tables.makeRoom();
      read += 1;
      length += lengthOfJob(job);
      const isFull = atLimit("jobsPerCommand", read >= this.#tables.bounds.jobsPerCommand);
      if (!isFull && length < PART_LENGTH) continue;
      next = { after: job.id, until };
      break;
    }
    return { status: "emptied", count: before - backlogOf(queues.get(name)), kept, next };
  }

  /** Deletes the record of a queue. If workers or jobs still need the record, resets it instead. */
  remove(name: string): ResultOf<"remove-queue"> {
    const queue = this.#records.queues.open(name);
    if (queue === undefined) return NOT_FOUND;
    if (backlogOf(queue) + queue.running + queue.dead + queue.workers > 0) {
      Object.assign(queue, DEFAULT_SETTINGS, { isPaused: false, finished: 0, undone: 0 });
      queue.stepRetries = undefined;
      return OK;
    }
    if (queue.deaths > this.deaths) this.#marks.set(DEATHS, queue.deaths);
    this.#records.queues.delete(name);
    return OK;
  }
}
