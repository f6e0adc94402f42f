/** The part of the model of queues that knows who holds a key, and who waits for it. */

/** The place of a successor in the line of its key. "first": other jobs with this key must wait. */
export interface Place {
  readonly state: "delayed" | "due" | "blocked" | "first";
  readonly order: number;
}

/** The properties of a job that decide its place and that of its successor. */
interface Keyed {
  readonly key: string | undefined;
  readonly state: string;
  readonly order: number;
  readonly isFirst: boolean;
  readonly successor: { readonly key: string | undefined } | undefined;
  readonly place?: Place | undefined;
}

export function isInLine(place: Place | undefined): boolean {
  return place?.state === "blocked" || place?.state === "first";
}

/** Returns the jobs that wait for a key, in order. If `isOwn` is false, the successor of the job waits. */
export function blockedIn<Job extends Keyed>(
  jobs: readonly Job[],
): readonly { job: Job; order: number; isOwn: boolean }[] {
  return jobs
    .flatMap((job) => [
      ...(job.state === "blocked" ? [{ job, order: job.order, isOwn: true }] : []),
      ...(job.place?.state === "blocked" ? [{ job, order: job.place.order, isOwn: false }] : []),
    ])
    .toSorted((left, right) => left.order - right.order);
}

/** Returns whether one of these jobs or its successor holds a key. */
export function isHeld(jobs: readonly Keyed[], key: string | undefined): boolean {
  const holds = (job: Keyed): boolean =>
    (job.isFirst && job.key === key) ||
    (job.place?.state === "first" && job.successor?.key === key);
  return key !== undefined && jobs.some(holds);
}
