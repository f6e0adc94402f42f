/**
 * Parks a workflow that needs other code: one of its steps says so, or its function does not fit the journal. Steps that are running get
 * time to end first.
 */

import { RaftError } from "../../../raft/errors.ts";
import type { Timer } from "../../../raft/interfaces/clock.ts";
import { format } from "../../../raft/util/format.ts";
import { recordedError, type NewEntry } from "../protocol/journals.ts";
import { parkingFor, reasonFrom, type JobAttempt } from "./attempt.ts";
import type { FlowCalls } from "./flow-calls.ts";
import { isReversal, type Journal } from "./journal.ts";
import type { StepAttempt } from "./step.ts";

type Parking = ReturnType<typeof parkingFor>;

/** Time in milliseconds for which other steps can go on after a step has parked. They may be waiting for its result. */
const PARKING_MS = 60_000;

export class Parkings {
  /** The steps that need other code, by name. This attempt does not repeat them. */
  readonly steps: Map<string, Parking> = new Map();
  readonly #job: JobAttempt;
  readonly #journal: Journal;
  readonly #calls: FlowCalls;
  #timer: Timer | undefined;

  constructor(job: JobAttempt, journal: Journal, calls: FlowCalls) {
    this.#job = job;
    this.#journal = journal;
    this.#calls = calls;
  }

  /** The end of the attempt if a step parks the job. After the function has failed, only clean-up steps and undos can park it. */
  get ofStep(): Parking | undefined {
    const { reason, outcome, steps } = this.#calls;
    for (const [name, parking] of this.steps) {
      const hasFailed = reason !== undefined || "error" in (outcome ?? {});
      if (this.#job.job.isUndoing || !hasFailed || steps.get(name)?.isCleanUp) return parking;
    }
    return undefined;
  }

  /** The end of the attempt if the function does not fit the journal. */
  get ofMismatch(): Parking {
    const reason = reasonFrom(this.#calls.replay.explain([...this.#calls.open.values()]));
    return { type: "parked", isMismatch: true, reason };
  }

  /** Records a step that needs other code. */
  add(step: StepAttempt, entry: NewEntry): void {
    const subject = `the ${isReversal(entry) ? "undo of the " : ""}step ${format(entry.name)}`;
    const runs = step.attempt + (this.#journal.of(entry)?.parkings ?? 0);
    const parking = parkingFor(subject, step.error, runs >= step.maxAttempts);
    this.steps.set(entry.name, parking);
    this.parkSoon(parking);
  }

  parkSoon(parking: Parking): void {
    this.#timer ??= this.#job.host.clock.setTimer(PARKING_MS, () => this.park(parking));
  }

  /** Parks the job although steps are running. The open calls reject, so that the steps end which await them. Nothing records these errors. */
  park(parking: Parking): void {
    const job = this.#job;
    if (!job.hasChosenEnd) job.endAs(parking);
    job.abort(new RaftError("RAFT_ABORTED", parking.reason), job.host.graceMs);
    const error = recordedError("RAFT_ABORTED", parking.reason);
    for (const call of this.#calls.open.values()) this.#calls.reject(call, error);
  }

  cancelTimer(): void {
    this.#timer?.cancel();
  }
}
