/**
 * `no-shared-blame`: the loss of a process that runs several jobs makes none of them a dead letter, and undoes no workflow. A job that was lost with others twice
 * has its process to itself for a minute, unless it postpones itself. The checks look at the claims after each entry, and count the losses themselves.
 */

import type { LogIndex } from "../../../../src/core/types.ts";
import type { NaiveJob } from "../model/naive-jobs.ts";
import { QUEUE } from "../features/jobs/queue.ts";
import { TRIPS } from "../features/workflows/steps-and-signals.ts";
import type { StoreModel } from "../model/store-model.ts";
import { headOf } from "../model/naive-journals.ts";

/** Minimum time in milliseconds for which a process waits for other jobs before it runs a suspect, and for the suspect. */
const ALONE_MS = 60_000;

/** A job that runs. */
interface Claim extends Pick<NaiveJob, "isUndoing" | "withdrawal"> {
  readonly job: NaiveJob;
  readonly lease: LogIndex;
  /** Number of entries that the job has recorded. */
  readonly step: number;
}

/** The last cluster times at which a job was lost with others, and the step of its workflow in which this has happened. */
interface Losses extends Pick<Claim, "step" | "isUndoing"> {
  readonly times: readonly number[];
}

export class BlameChecks {
  #claims: readonly Claim[] = [];
  /** The leases that have ended with several claims. */
  readonly #shared = new Set<LogIndex>();
  readonly #losses = new Map<NaiveJob, Losses>();

  /** Returns a description of the first problem, if any. Must be called after each entry. */
  problemIn(store: StoreModel, time: number): string | undefined {
    const before = this.#claims;
    this.#claims = store.jobs.jobs.flatMap((job) => {
      const { worker, isUndoing, withdrawal, journal } = job;
      return worker
        ? { job, lease: worker.lease, isUndoing, withdrawal, step: headOf(journal).recorded }
        : [];
    });
    const isLost = ({ lease }: Claim): boolean =>
      !store.locks.leases.some(({ id }) => id === lease);
    const lost = before.filter(isLost);
    for (const claim of lost) if (hasCompany(claim, lost)) this.#shared.add(claim.lease);
    // The workers of a large lease are lost in steps.
    const ended = lost.filter(
      ({ job, lease }) => job.worker?.lease !== lease && this.#shared.has(lease),
    );
    for (const claim of ended.filter(isWatched)) {
      const { job, step, isUndoing } = claim;
      const times = [...this.#timesOf(claim), time];
      this.#losses.set(job, { step, isUndoing, times });
      const isDead = store.jobs.letters(job.queue).some(({ id }) => id === job.id);
      if (times.length <= 2 && (isDead || job.isUndoing !== isUndoing))
        return `the job ${job.id} is given up because its process was lost, which ran other jobs, too`;
    }
    const crowded = this.#claims.find(
      (claim) =>
        claim.job.isCleared !== true &&
        !isLost(claim) &&
        time < (this.#timesOf(claim)[1] ?? -Infinity) + ALONE_MS &&
        hasCompany(claim, this.#claims),
    );
    return (
      crowded &&
      `the job ${crowded.job.id} runs with others, although it was lost with others twice`
    );
  }

  #timesOf({ job, step, isUndoing }: Claim): readonly number[] {
    const found = this.#losses.get(job);
    return found?.isUndoing === isUndoing && found.step === step ? found.times : [];
  }
}

/** Returns whether a job is one of a program and has several attempts. Those whose ids are used again have a high priority. */
function isWatched({ job: { queue, priority }, withdrawal }: Claim): boolean {
  return [QUEUE, TRIPS].includes(queue) && priority === "normal" && withdrawal === undefined;
}

function hasCompany(claim: Claim, all: readonly Claim[]): boolean {
  return all.some((other) => other !== claim && other.lease === claim.lease);
}
