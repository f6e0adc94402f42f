/** The jobs that the benchmark adds to queues. They are the same for every system. */

export interface JobData {
  readonly writer: number;
  readonly text: string;
}

/** Size of the data of a job in bytes. */
export const JOB_BYTES = 100;

/** Number of jobs that the workers of a system run at a time. */
export const MAX_RUNNING = 256;

/** Returns data that has `bytes` bytes as JSON. */
export function jobDataOf(writer: number, bytes: number): JobData {
  const { length } = JSON.stringify({ writer, text: "" });
  return { writer, text: "v".repeat(bytes - length) };
}
