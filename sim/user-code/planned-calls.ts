/** Makes the calls of a user's workload: one for each planned operation of the schedule, and those of the liveness phase. */

import { isError, isRaftError, type RaftError } from "../../src/raft/errors.ts";
import type { Clock } from "../../src/raft/interfaces/clock.ts";
import type { FinalCall } from "../simulator/cluster/application.ts";
import { KIND, type Scheduler } from "../simulator/engine/scheduler.ts";
import { onTime } from "../simulator/engine/timetable.ts";
import type { ClientPlan, Schedule } from "../simulator/schedule/schedule.ts";
import { NEVER } from "./settles.ts";

export interface PlannedCallsParts<Client> {
  readonly schedule: Schedule;
  readonly scheduler: Scheduler;
  readonly connect: (plan: ClientPlan) => Client;
  /** Calls the user's function. */
  readonly run: (client: Client, id: number, deadlineMs: number) => unknown;
  /** Whether faults explain an error that the function has thrown. */
  readonly isExcused: (error: RaftError) => boolean;
  /** Receives all other errors. */
  readonly onThrow: (error: unknown, client: number) => void;
}

/** First id of the calls that are not in the schedule. */
const FIRST_UNPLANNED = 1_000_000;

/** Maximum number of calls at once. Each can create a long job, and all jobs must end in time. */
const MAX_BURST = 12;

/** A chain of causes can be a circle. */
const MAX_CAUSES = 10;

const UNENDED = `the workload did not end: it or the state machine waits for ${NEVER}`;

export class PlannedCalls<Client extends { readonly number: number }> {
  readonly #parts: PlannedCallsParts<Client>;
  readonly #clients: readonly Client[];
  #unplanned = FIRST_UNPLANNED;

  constructor(parts: PlannedCallsParts<Client>) {
    this.#parts = parts;
    this.#clients = parts.schedule.clients.map(parts.connect);
  }

  start(): void {
    const { schedule, scheduler } = this.#parts;
    onTime(scheduler, schedule.operations, ({ id, client, deadlineMs }) => {
      const who = this.#clients[client % Math.max(1, this.#clients.length)];
      if (who !== undefined) void this.#call(who, id, deadlineMs);
    });
  }

  /** Makes up to `count` calls at once, from a new client that connects directly to this node. */
  burst(slot: number, count: number): void {
    const client = this.#parts.connect({ stuckTo: slot, attemptTimeoutMs: 200, retryBaseMs: 20 });
    for (let n = 0; n < Math.min(count, MAX_BURST); n += 1)
      void this.#call(client, this.#unplanned++, 300);
  }

  callByAll(deadlineMs: number): readonly FinalCall[] {
    const { schedule, scheduler } = this.#parts;
    const { clients } = schedule;
    const free = this.#clients.filter((_, at) => clients[at]?.stuckTo === undefined);
    return free.map((client) => {
      const final = { client: client.number, outcome: undefined, error: undefined, doubt: UNENDED };
      // Outside of an event, the workload would see the real `Date.now`.
      const call = (): void => void this.#callUntilDone(client, final, deadlineMs);
      scheduler.after(0, KIND.operation, undefined, call);
      return final;
    });
  }

  /**
   * Calls the workload again until it succeeds or the deadline has passed, because a command with an unknown outcome is not
   * retried.
   */
  async #callUntilDone(client: Client, final: FinalCall, deadlineMs: number): Promise<void> {
    const { scheduler } = this.#parts;
    const endUs = scheduler.nowUs + deadlineMs * 1000;
    for (;;) {
      const leftMs = (endUs - scheduler.nowUs) / 1000;
      const error = await this.#call(client, this.#unplanned++, leftMs);
      const isLate = scheduler.nowUs >= endUs;
      if (error !== undefined && !isLate) continue;
      final.error = error?.code;
      final.outcome = error === undefined ? "ok" : error.outcome;
      return;
    }
  }

  /** Resolves with the error if faults explain it. Never resolves after any other error, which is reported instead. */
  #call(client: Client, id: number, deadlineMs: number): Promise<RaftError | undefined> {
    const { run, isExcused, onThrow } = this.#parts;
    return new Promise((resolve) => {
      const onEnd = (error: unknown): void => {
        const fault = raftErrorIn(error);
        if (error === undefined || (fault !== undefined && isExcused(fault))) resolve(fault);
        else onThrow(error, client.number);
      };
      // This also catches errors of a synchronous workload.
      new Promise((settle) => settle(run(client, id, deadlineMs))).then(
        () => onEnd(undefined),
        (error: unknown) => onEnd(error ?? new Error(`the workload threw ${String(error)}`)),
      );
    });
  }
}

/** Returns the first `RaftError` in a chain of causes, because services often wrap errors in their own. */
export function raftErrorIn(error: unknown, depth = 0): RaftError | undefined {
  if (isRaftError(error)) return error;
  return isError(error) && depth < MAX_CAUSES ? raftErrorIn(error.cause, depth + 1) : undefined;
}

/** Resolves after this time. An invalid time would block the event queue. */
export async function sleep(clock: Clock, ms: number): Promise<void> {
  if (typeof ms !== "number" || !(ms >= 0))
    throw new RangeError(`sleep needs a number of milliseconds of at least 0, not ${ms}`);
  await new Promise<void>((resolve) => void clock.setTimer(ms, resolve));
}
