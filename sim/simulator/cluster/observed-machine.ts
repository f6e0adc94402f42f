/** Wraps a state machine so that checkers see its inputs and outputs. Its behaviour stays the same. */

import type { AppliedCommand } from "../../../src/raft/interfaces/state-machine.ts";
import { loadWhenOpen } from "../../../src/tables/load-when-open.ts";
import { wrapped } from "./wrapped-machine.ts";
import type { ExtendedMachine } from "../../../src/raft/interfaces/hooks/hooks.ts";

export interface MachineObserver {
  readonly onApplied: (commands: readonly AppliedCommand[], results: readonly unknown[]) => void;
  /** A snapshot of the current state is requested. Its bytes follow later. */
  readonly onCapture: () => void;
  /** A restore begins. The returned function is called with the restored chunks when it is done. */
  readonly onRestore: () => (chunks: readonly Uint8Array[], index?: number) => void;
}

export function observed<Result, Query, Answer>(
  machine: ExtendedMachine<Result, Query, Answer>,
  observer: MachineObserver,
): ExtendedMachine<Result, Query, Answer> {
  /** Reports the restored state of a durable state machine when the node names its index. */
  let onFlush: ((index: number) => void) | undefined;
  const { durable } = machine;
  return {
    ...wrapped(machine),
    durable: durable && {
      ...loadWhenOpen(durable, () => undefined),
      flush(index, metadata) {
        onFlush?.(index);
        onFlush = undefined;
        return durable.flush(index, metadata);
      },
    },
    apply(commands, maxBytes) {
      const results = machine.apply(commands, maxBytes);
      const report = (all: readonly Result[]): void =>
        observer.onApplied(
          machine.raftHooks?.applying?.stopsEarly === true
            ? commands.slice(0, all.length)
            : commands,
          all,
        );
      if (results instanceof Promise) {
        return results.then((settled) => {
          if (isList(settled)) report(settled);
          return settled;
        });
      }
      if (isList(results)) report(results);
      return results;
    },
    snapshot() {
      observer.onCapture();
      return machine.snapshot();
    },
    async restore(chunks) {
      const onEnd = observer.onRestore();
      const seen: Uint8Array[] = [];
      await machine.restore(watched(chunks, (all) => void seen.push(...all)));
      if (durable === undefined) onEnd(seen);
      else onFlush = (index) => onEnd(seen, index);
    },
  };
}

/** The observer sees only valid results. The node itself reports a result that is no array. */
function isList(results: unknown): boolean {
  return Array.isArray(results);
}

async function* watched(
  chunks: AsyncIterable<Uint8Array>,
  onEnd: (chunks: readonly Uint8Array[]) => void,
): AsyncGenerator<Uint8Array> {
  const seen: Uint8Array[] = [];
  for await (const chunk of chunks) {
    seen.push(Buffer.from(chunk));
    yield chunk;
  }
  onEnd(seen);
}
