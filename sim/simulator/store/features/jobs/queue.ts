/** The queue that all programs with jobs share, and the effects of its jobs. */

import type { Queue } from "../../../../../src/store/jobs/client/queue.ts";
import type { Process } from "../../clients/process.ts";

export const QUEUE = "work";

/** The data of a job. It says how the job behaves. */
export interface JobData {
  /** Whether all attempts fail. */
  readonly isPoison: boolean;
  readonly key: string | undefined;
}

export function queueOf({ store }: Process): Queue<JobData> {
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

/** About every second job ends with a command. */
export function endsWithCommand(id: string): boolean {
  return id.charCodeAt(id.length - 1) % 2 === 0;
}
