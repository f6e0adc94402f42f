/** Turns the cluster times of jobs into dates when they are read. This is the only place that does so. */

import type { Clock } from "../../../raft/interfaces/clock.ts";
import type { StoredDeadLetter, JobFailure, JobStatus } from "../protocol/jobs.ts";
import { markOf, type JournalHead, type JournalMark } from "../protocol/journals.ts";
import type { Letter } from "../state/dead-letters.ts";
import type { WallTime } from "../../state/wall-time.ts";

export class JobDates {
  readonly #wallTime: WallTime;
  readonly #clock: Clock;
  readonly #timeNow: () => number;

  /** `timeNow` estimates the cluster time in milliseconds. */
  constructor(wallTime: WallTime, clock: Clock, timeNow: () => number) {
    this.#wallTime = wallTime;
    this.#clock = clock;
    this.#timeNow = timeNow;
  }

  /** The present wall time minus the cluster time, in milliseconds. */
  get origin(): number {
    const time = this.#timeNow();
    return this.dateOf(time) - time;
  }

  /** The present time in milliseconds since 1970. */
  get now(): number {
    return this.dateOf(this.#timeNow());
  }

  /** Returns the mark of a journal at a past cluster time. */
  markOf(head: JournalHead, time: number): JournalMark {
    const isAgreed = this.#wallTime.origin !== undefined;
    return markOf(head, time, isAgreed ? this.dateOf(time) : undefined);
  }

  /** Converts the times of a job to dates. */
  ofJob(job: JobStatus): JobStatus {
    const [addedAt, startedAt] = [job.addedAt, job.startedAt].map((time) =>
      time === undefined ? undefined : this.dateOf(time),
    );
    const failures = job.failures && this.#ofFailures(job.failures);
    const waits = job.waits?.map((wait) => ({ ...wait, since: this.dateOf(wait.since) }));
    return { ...job, time: this.dateOf(job.time), addedAt, startedAt, failures, waits };
  }

  /** Converts the times of a dead letter to dates. */
  ofLetter({ time, ...letter }: Letter): StoredDeadLetter {
    const { failures } = letter;
    return {
      ...letter,
      diedAt: this.dateOf(time),
      ...(failures && { failures: this.#ofFailures(failures) }),
    };
  }

  #ofFailures(failures: readonly JobFailure[]): readonly JobFailure[] {
    return failures.map((failure) => ({ ...failure, time: this.dateOf(failure.time) }));
  }

  /** Converts a cluster time to milliseconds since 1970. Uses this member's clock until the members have first agreed on the time. */
  dateOf(time: number): number {
    const origin =
      this.#wallTime.originOf(time) ?? Math.floor(this.#clock.wallTime()) - this.#timeNow();
    return Math.max(0, origin + time);
  }
}
