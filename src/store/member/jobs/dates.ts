/** Turns the cluster times of jobs into dates when they are read. From format version 2 on, this is the only place that does so. */

import type { Clock } from "../../../raft/interfaces/clock.ts";
import type { JobFailure, JobStatus } from "../../protocol/jobs.ts";
import type { Format } from "../../state/format.ts";
import type { Letter } from "../../state/jobs/dead-letters.ts";
import type { WallTime } from "../../state/wall-time.ts";

export class JobDates {
  readonly #format: Pick<Format, "version">;
  readonly #wallTime: WallTime;
  readonly #clock: Clock;
  readonly #timeNow: () => number;

  /** `timeNow` estimates the cluster time in milliseconds. */
  constructor(
    format: Pick<Format, "version">,
    wallTime: WallTime,
    clock: Clock,
    timeNow: () => number,
  ) {
    this.#format = format;
    this.#wallTime = wallTime;
    this.#clock = clock;
    this.#timeNow = timeNow;
  }

  /** In format version 1, the job stays as it is, because a member must answer like one of version 0.2.0. */
  ofJob(job: JobStatus): JobStatus {
    if (this.#format.version === 1) return job;
    const [addedAt, startedAt] = [job.addedAt, job.startedAt].map((time) =>
      time === undefined ? undefined : this.#dateOf(time),
    );
    const failures = job.failures && this.#ofFailures(job.failures);
    return { ...job, epoch: 0, time: this.#dateOf(job.time), addedAt, startedAt, failures };
  }

  /** A dead letter from format version 1 has its date already. */
  ofLetter<Each extends Letter>({
    time = 0,
    ...letter
  }: Each): Omit<Each, "time"> & { diedAt: number } {
    const { diedAt = this.#dateOf(time), failures } = letter;
    return { ...letter, diedAt, ...(failures && { failures: this.#ofFailures(failures) }) };
  }

  #ofFailures(failures: readonly JobFailure[]): readonly JobFailure[] {
    return failures.map((failure) => ({ ...failure, time: this.#dateOf(failure.time) }));
  }

  /** Returns milliseconds since 1970. Until the clocks of the members have agreed for the first time, that of this member must do. */
  #dateOf(time: number): number {
    const origin =
      this.#wallTime.originOf(time) ?? Math.floor(this.#clock.wallTime()) - this.#timeNow();
    return Math.max(0, origin + time);
  }
}
