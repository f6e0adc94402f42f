/**
 * The expected states: new state machines that apply the golden log from the beginning, one command at a time, and are never
 * restored. There are several, each at a different index, because nodes lag behind each other.
 */

import { isDeepStrictEqual } from "node:util";
import type { LogIndex } from "../../../src/core/types.ts";
import type { StateMachine } from "../../../src/raft/interfaces/state-machine.ts";
import type { GoldenLog } from "../../simulator/safety/ghost.ts";
import { kept, valueText } from "../operation.ts";

/**
 * Maximum number of state machines. Above it, the least recently used one is dropped, and an old index may need a replay from
 * the beginning.
 */
const MAX_MACHINES = 8;

interface Replay {
  readonly machine: StateMachine;
  index: LogIndex;
}

/** Only one call may be in progress at a time. */
export class Replays {
  readonly #golden: GoldenLog;
  readonly #create: () => StateMachine;
  /** Least recently used first. */
  readonly #replays: Replay[] = [];
  readonly #results = new Map<LogIndex, unknown>();
  /** The same results, without a copy. */
  readonly #originals = new Map<LogIndex, unknown>();
  #followed: LogIndex = 0;

  constructor(golden: GoldenLog, create: () => StateMachine) {
    this.#golden = golden;
    this.#create = create;
  }

  /**
   * Returns a state machine that has applied all commands up to `index`, which must be committed. The caller must not change
   * it. Rejects if the state machine throws an error.
   */
  async at(index: LogIndex): Promise<StateMachine> {
    const replay = this.#nearest(index);
    while (replay.index < index) {
      replay.index += 1;
      await this.#apply(replay);
    }
    this.#followed = Math.max(this.#followed, index);
    return replay.machine;
  }

  /** Returns the expected result of the command at `index`. */
  async resultAt(index: LogIndex): Promise<unknown> {
    if (index > this.#followed) await this.at(index);
    return this.#results.get(index);
  }

  /** Returns whether later commands change the result of the command at `index`. */
  async isChangedLater(index: LogIndex): Promise<boolean> {
    const hasChanged = (): boolean =>
      !isDeepStrictEqual(kept(this.#originals.get(index)), this.#results.get(index));
    while (!hasChanged() && this.#followed < this.#golden.lastIndex)
      await this.at(this.#followed + 1);
    return hasChanged();
  }

  #nearest(index: LogIndex): Replay {
    const best = this.#replays
      .filter((replay) => replay.index <= index)
      .reduce<Replay | undefined>(
        (found, replay) => (found === undefined || replay.index > found.index ? replay : found),
        undefined,
      );
    const replay = best ?? { machine: this.#create(), index: 0 };
    if (best !== undefined) this.#replays.splice(this.#replays.indexOf(best), 1);
    else if (this.#replays.length === MAX_MACHINES) this.#replays.shift();
    this.#replays.push(replay);
    return replay;
  }

  async #apply({ machine, index }: Replay): Promise<void> {
    const entry = this.#golden.at(index)?.entry;
    if (entry?.kind !== "command") return;
    const { term, time } = entry;
    const payload = new Uint8Array(entry.payload);
    const [given] = await machine.apply([{ index, term, time, payload }]);
    const result = kept(given);
    if (!this.#results.has(index)) {
      this.#results.set(index, result);
      this.#originals.set(index, given);
    } else if (!isDeepStrictEqual(this.#results.get(index), result)) {
      const texts = [this.#results.get(index), result].map(valueText).join(" and ");
      throw new Error(
        `two new state machines returned different results for the same commands at index ${index}: ${texts}`,
      );
    }
  }
}
