/** The jobs that the benchmark adds to queues. They are the same for every system. */

import { Values } from "./target.ts";

export interface JobData {
  readonly writer: number;
  readonly text: string;
}

/** Size of the data of a job in bytes. */
const JOB_BYTES = 100;

/** Number of jobs that the workers of a system run at a time. */
export const MAX_RUNNING = 256;

/** The names of the steps of a workflow. Each returns a number. */
export const STEPS: readonly string[] = ["reserve", "charge", "pack", "ship", "mail"];

const texts = new Values({ valueBytes: JOB_BYTES });

/** Returns data that has `JOB_BYTES` as JSON. */
export function jobDataOf(writer: number): JobData {
  const { length } = JSON.stringify({ writer, text: "" });
  return { writer, text: texts.next().slice(length) };
}
