/**
 * Checks of what the workers of the program in `jobs.ts` do. `exclusive-claims`: a handler begins, and runs without an aborted signal, only with the valid claim on its job, and jobs
 * with the same key are done in order. `job-done-once`: each job is done once. `work-finishes`: after the faults
 * have ended, every job is done or a dead letter, and no schedule is late.
 */

import type { StoredValue } from "../../../../../src/store/protocol/values.ts";
import type { Ghost } from "../../../safety/ghost.ts";
import { partsOf } from "../../model/decoded-commands.ts";
import { isCharge } from "./charges.ts";
import { checkEdits, isEdit } from "./edits.ts";
import { indexIn } from "../../checks/exactly-once.ts";
import type { MachineChecks } from "../../checks/machine-checks.ts";
import type { NaiveJob } from "../../model/naive-jobs.ts";
import { checkReminders, isReminder } from "./reminders.ts";
import { markOf } from "./tally.ts";
import type { StepCheck } from "../../clients/process.ts";
import { counterOf, endsWithCommand, orderOf, QUEUE, type JobData } from "./queue.ts";

interface AddedJob extends JobData {
  readonly id: string;
}

/** The handler of a job begins at this moment, or runs and has not been told to stop. */
export function hasClaim(id: string, attempt: number): StepCheck {
  return ({ checksOf, operation }) => checksOf(JobChecks).checkClaim(operation.client, id, attempt);
}

export class JobChecks {
  readonly #ghost: Ghost;
  readonly #machines: MachineChecks;
  #haveJobsEnded = false;
  #late: string | undefined;

  constructor(ghost: Ghost, machines: MachineChecks) {
    this.#ghost = ghost;
    this.#machines = machines;
  }

  checkClaim(client: number, id: string, attempt: number): void {
    const found = this.#find(id);
    // A job that is neither there nor done can be from an earlier cluster.
    const isKnown = found !== undefined || this.#isDone(id);
    const isClaimed = found?.state === "running" && found.attempt === attempt;
    const { excuses } = this.#ghost;
    if (isClaimed || (!isKnown && excuses.allow("newCluster")) || excuses.allow("wrongClock"))
      return;
    const text = `client ${client + 1} runs attempt ${attempt} of the job ${id}, but has no valid claim on it`;
    this.#report("exclusive-claims", text);
  }

  onJobsEnded(): void {
    this.#haveJobsEnded = true;
  }

  /** `late`: the name of a schedule whose next occurrence has passed although a leader had time to notice it. */
  onSchedulesEnded(late: string | undefined): void {
    this.#late = late;
  }

  checkRest(): void {
    if (this.#late !== undefined)
      this.#report("work-finishes", `at rest, the next occurrence of ${this.#late} has passed`);
    if (!this.#haveJobsEnded) return;
    checkReminders(this.#ghost, this.#machines);
    checkEdits(this.#ghost, this.#machines);
    const jobs = this.#added();
    for (const job of jobs) this.#checkEnd(job);
    for (const key of new Set(jobs.flatMap((job) => job.key ?? []))) {
      const done = this.#valueOf(orderOf(key)) ?? "";
      const added = jobs.filter((job) => job.key === key && this.#isDone(job.id));
      const expected = added.map(({ id }) => `${id};`).join("");
      if (done === expected) continue;
      this.#report(
        "exclusive-claims",
        `jobs with the key ${key} were done as ${JSON.stringify(done)}, but added as ${expected}`,
      );
    }
  }

  #checkEnd({ id }: AddedJob): void {
    const found = this.#find(id);
    if (found !== undefined && found.state !== "dead")
      return this.#report(
        "work-finishes",
        `at rest, the job ${id} has not ended: it is ${found.state}`,
      );
    const count = Number(this.#valueOf(counterOf(id)) ?? 0);
    const ends = count + (found === undefined ? 0 : 1);
    if (ends !== 1)
      return this.#report(
        "job-done-once",
        `the job ${id} was done ${count} times, but has ${ends} ends`,
      );
    const marks = Number(this.#valueOf(markOf(id)) ?? 0);
    if (endsWithCommand(id) && marks !== count)
      this.#report(
        "job-done-once",
        `the job ${id} was done ${count} times, but its command ${marks}`,
      );
  }

  /** Returns all jobs that the program has added to the present cluster. */
  #added(): readonly AddedJob[] {
    const { readings, model } = this.#machines;
    const jobs: AddedJob[] = [];
    for (let index = 1; index <= model.lastIndex; index += 1) {
      if (indexIn(this.#machines.resultAt(index)) !== index) continue;
      for (const part of partsOf(readings.at(index)?.command))
        if (
          part.type === "enqueue" &&
          part.queue === QUEUE &&
          !isReminder(part.key) &&
          !isEdit(part.key) &&
          !isCharge(part.id)
        )
          jobs.push({ ...(JSON.parse(part.data) as JobData), id: part.id });
    }
    return jobs;
  }

  #isDone(id: string): boolean {
    return this.#valueOf(counterOf(id)) !== undefined;
  }

  #find(id: string): NaiveJob | undefined {
    const { jobs } = this.#machines.model.store.jobs;
    return jobs.find((job) => job.queue === QUEUE && job.id === id);
  }

  #valueOf(key: string): StoredValue | undefined {
    const { store, lastIndex } = this.#machines.model;
    return store.at(key, lastIndex)?.value;
  }

  #report(property: string, text: string): void {
    this.#ghost.report(property, text, undefined);
  }
}
