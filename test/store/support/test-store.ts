/** A state machine with the commands of a log that the test writes. */

import { encodeCommand, stamped } from "../../../src/store/protocol/commands.ts";
import type { StoreCommand, StoreResult } from "../../../src/store/protocol/commands.ts";
import type { VersionedValue } from "../../../src/store/protocol/results.ts";
import { StoreMachine } from "../../../src/store/member/state-machine.ts";

/** Returns how often the event loop handles other events until the promise resolves. */
export async function turnsUntil(applied: Promise<unknown>): Promise<number> {
  let turns = 0;
  const count = (): void => {
    turns += 1;
    next = setImmediate(count);
  };
  let next = setImmediate(count);
  await applied;
  clearImmediate(next);
  return turns;
}

export class TestStore {
  /** Log index of the last command. */
  index = 0;
  /** Cluster time of the next command in milliseconds. */
  time = 0;
  /** The stamp of the next commands. See `wall-time.ts`. */
  stamp: { readonly origin: number | undefined } | undefined;
  readonly machine: StoreMachine;

  /** `machine` must be empty. */
  constructor(machine: StoreMachine = new StoreMachine()) {
    this.machine = machine;
  }

  /** Applies a command. */
  async apply(command: StoreCommand): Promise<StoreResult> {
    const [result] = await this.applyAll([[this.time, command]]);
    if (result === undefined) throw new RangeError("the command has no result");
    return result;
  }

  /** Applies commands as one batch. Each has a cluster time. */
  async applyAll(
    commands: readonly (readonly [time: number, command: StoreCommand])[],
  ): Promise<readonly StoreResult[]> {
    const entries = commands.map(([time, command]) => {
      this.index += 1;
      const bytes = encodeCommand(command);
      const payload = this.stamp === undefined ? bytes : stamped(bytes, this.stamp.origin);
      return { index: this.index, term: 1, time, payload };
    });
    return await this.machine.apply(entries);
  }

  get(key: string): VersionedValue | undefined {
    const answer = this.machine.query({ type: "get", key });
    if (!("type" in answer) || answer.type !== "get") throw new TypeError("expected a value");
    return answer.found;
  }
}
