/** A member's part in one check: it waits for the log index, captures its state there, and computes the checksum while later commands are applied. */

import { sortedByKey } from "../../codec/text.ts";
import type { LogIndex } from "../../core/types.ts";
import { messageOf } from "../../errors.ts";
import type { Clock } from "../../interfaces/clock.ts";
import type { ChecksumReport, ChecksumRequest } from "../../interfaces/transport.ts";
import type { StateRecord } from "../../interfaces/verification.ts";
import { pause } from "../../util/scope.ts";
import type { NodeContext } from "../context.ts";
import { ChecksumBuilder } from "./checksum.ts";

/** Time in milliseconds after which the computation lets the event loop handle other events. */
const TURN_MS = 4;

/** While commands are being applied, the computation rests this many times as long as it has worked. It rests less if a caller waits. */
const REST = { usual: 9, awaited: 2 };

/** The reason that a member reports if it had already applied later commands when the request arrived. */
export const MISSED = "it had passed the log index of the check";

/** The reason that a member reports while `Supervised.doubt` is set. */
export const IN_DOUBT = "apply has thrown on it";

export class Reading {
  readonly request: ChecksumRequest;
  /** When the leader last asked for this checksum. */
  askedAt = 0;
  /** Whether a caller of `verify` was waiting at that time. */
  isAwaited = false;
  /** The checksum, or the reason why there is none. `undefined` until the computation has ended. */
  result: Pick<ChecksumReport, "checksum" | "problem" | "cost"> | undefined;
  readonly #builder = new ChecksumBuilder();
  readonly #clock: Clock;
  readonly #stateIndex: () => LogIndex;
  readonly #ending = new AbortController();
  #hasBegun = false;
  #firstPageAt: number | undefined;
  #restedMs = 0;

  constructor(request: ChecksumRequest, clock: Clock, stateIndex: () => LogIndex) {
    this.request = request;
    this.#clock = clock;
    this.#stateIndex = stateIndex;
  }

  /** The log index at which `apply` must pause, until the state is captured. */
  get awaitedIndex(): LogIndex | undefined {
    return this.#hasBegun || this.result !== undefined ? undefined : this.request.index;
  }

  /** A counter that increases while this member makes progress on the check. */
  get progress(): number {
    return Math.min(this.#stateIndex(), this.request.index) + this.#builder.records;
  }

  /** Stops the computation and records `problem` as its result, unless it already has a result. */
  giveUp(problem: string): void {
    this.result ??= { checksum: undefined, problem };
    this.#ending.abort();
  }

  /** Captures the state and computes its checksum. The state machine must be idle. Resolves when `result` is set, and never rejects. */
  async begin({
    stateMachine,
    capture,
  }: Pick<NodeContext, "stateMachine" | "capture">): Promise<void> {
    this.#hasBegun = true;
    if (stateMachine.supervised?.doubt !== undefined) return this.giveUp(IN_DOUBT);
    const startedAt = this.#clock.now();
    try {
      await capture(() => this.#compute(stateMachine.records?.()));
    } catch (error) {
      this.giveUp(`it cannot read its state: ${messageOf(error).slice(0, 300)}`);
    }
    if (stateMachine.supervised === undefined) return;
    const now = this.#clock.now();
    const heldMs = Math.round((this.#firstPageAt ?? now) - startedAt);
    const workedMs = Math.max(heldMs, Math.round(now - startedAt - this.#restedMs));
    this.result = { ...this.result, cost: { heldMs, workedMs } };
  }

  async #compute(
    records: Iterable<StateRecord> | AsyncIterable<readonly StateRecord[]> | undefined,
  ): Promise<void> {
    if (records === undefined) return this.giveUp("its state machine has no method records");
    if (Symbol.asyncIterator in records) await this.#read(records);
    else for (const record of sortedByKey(records)) this.#builder.add(record);
    this.result ??= { checksum: this.#builder.finish(), problem: undefined };
  }

  async #read(pages: AsyncIterable<readonly StateRecord[]>): Promise<void> {
    const clock = this.#clock;
    let [since, index] = [clock.now(), this.#stateIndex()];
    for await (const page of pages) {
      this.#firstPageAt ??= clock.now();
      if (this.result !== undefined) return;
      for (const record of page) this.#builder.add(record);
      const workedMs = clock.now() - since;
      if (workedMs < TURN_MS) continue;
      const isBusy = this.#stateIndex() > index;
      index = this.#stateIndex();
      const rest = this.isAwaited ? REST.awaited : REST.usual;
      // A longer time was a pause of the process.
      if (isBusy) await pause(clock, rest * Math.min(workedMs, 10 * TURN_MS), this.#ending.signal);
      else await new Promise<void>((resolve) => clock.defer(resolve));
      this.#restedMs += clock.now() - since - workedMs;
      since = clock.now();
    }
  }
}
