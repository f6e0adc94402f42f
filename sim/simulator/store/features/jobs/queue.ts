/** The queue that all programs with jobs share, and the effects of its jobs. */

import type { KvQueue } from "../../../../../src/store/client/jobs/queue.ts";
import type { Process } from "../../clients/process.ts";

export const QUEUE = "work";

/** The data of a job. It says how the job behaves. */
export interface JobData {
  readonly isSaga: boolean;
  /** Whether all attempts fail. */
  readonly isPoison: boolean;
  readonly key: string | undefined;
}

export function queueOf({ store }: Process): KvQueue<JobData> {
  return store.queue<JobData>(QUEUE);
}

/** The number at this key says how often a job was done. */
export function counterOf(id: string): string {
  return `done/${id}`;
}

/** The text at this key has the ids of all jobs with the same key that were done, in this order. */
export function orderOf(key: string): string {
  return `order/${key}`;
}

/** About every second job that is no saga ends with a command. */
export function endsWithCommand(id: string, { isSaga }: JobData): boolean {
  return !isSaga && id.charCodeAt(id.length - 1) % 2 === 0;
}

/** A service outside of the store, which the steps of sagas use. An id that was cancelled cannot be booked any more. */
export class Bookings {
  readonly #booked = new Set<string>();
  readonly #cancelled = new Set<string>();

  /** The names of all steps. */
  static readonly steps: readonly string[] = ["flight", "hotel"];

  book(id: string): void {
    if (!this.#cancelled.has(id)) this.#booked.add(id);
  }

  cancel(id: string): void {
    this.#booked.delete(id);
    this.#cancelled.add(id);
  }

  /** Returns the number of steps of a job that are booked. */
  countOf(job: string): number {
    return Bookings.steps.filter((name) => this.#booked.has(`${job}/${name}`)).length;
  }
}
