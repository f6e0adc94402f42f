/** Wrappers that make a state machine slow to apply commands or to write snapshots. */

import { isPromise } from "../../../src/raft/util/promises.ts";
import { KIND, type Actor, type Scheduler } from "../engine/scheduler.ts";
import { wrapped } from "./wrapped-machine.ts";
import type { ExtendedMachine } from "../../../src/raft/interfaces/hooks/hooks.ts";

/**
 * Maximum time for which a snapshot waits for commands: they may stop coming, and a snapshot can have thousands of
 * steps. `user-code/state-machine/snapshot-under-load.ts` covers the other steps.
 */
const MAX_SNAPSHOT_WAIT_US = 500_000;

/**
 * Delays each batch of commands. The function that `wait` returns runs its argument later, or never after a crash. If
 * `wait` returns `undefined`, the batch is applied at once.
 */
export function slowed<Result, Query, Answer>(
  machine: ExtendedMachine<Result, Query, Answer>,
  wait: () => ((run: () => void) => void) | undefined,
): ExtendedMachine<Result, Query, Answer> {
  return {
    ...wrapped(machine),
    apply(commands, maxBytes) {
      const later = wait();
      if (later === undefined) return machine.apply(commands, maxBytes);
      return new Promise((resolve, reject) => {
        later(() => {
          try {
            resolve(machine.apply(commands, maxBytes));
          } catch (error) {
            reject(error instanceof Error ? error : new Error(String(error)));
          }
        });
      });
    },
  };
}

/**
 * Makes each step of a snapshot wait until the state machine has applied more commands, as on a real node with a large
 * state. A node writes a small state at once, which would hide a snapshot that later commands change.
 */
export function withSlowSnapshots<Result, Query, Answer>(
  machine: ExtendedMachine<Result, Query, Answer>,
  scheduler: Scheduler,
  actor: Actor,
): ExtendedMachine<Result, Query, Answer> {
  /** Resumes the snapshots that are being written. */
  let waiting: (() => void)[] = [];
  const onApplied = (): void => {
    const resumed = waiting;
    waiting = [];
    for (const resume of resumed) resume();
  };
  return {
    ...wrapped(machine),
    apply(commands, maxBytes) {
      const results = machine.apply(commands, maxBytes);
      if (isPromise(results)) void results.then(onApplied, onApplied);
      else onApplied();
      return results;
    },
    async *snapshot() {
      let isWaiting = true;
      const end = scheduler.after(MAX_SNAPSHOT_WAIT_US, KIND.apply, actor, () => {
        isWaiting = false;
        onApplied();
      });
      try {
        for await (const chunk of machine.snapshot()) {
          yield chunk;
          if (isWaiting) await new Promise<void>((resolve) => waiting.push(resolve));
        }
      } finally {
        // The timer would wake the next snapshot.
        end.run = undefined;
      }
    },
  };
}
