/** A wrapper for a durable state machine whose snapshots could see only what it has flushed, like a second connection to SQLite. */

import type { LogIndex } from "../../../src/core/types.ts";
import { loadWhenOpen } from "../../../src/tables/load-when-open.ts";
import { wrapped } from "./wrapped-machine.ts";
import type { ExtendedMachine } from "../../../src/raft/interfaces/hooks/hooks.ts";

/**
 * Sets `readsFlushedState`, and calls `fail` if the node breaks a promise to a durable state. Calls `onCapture` with the index of the last
 * flush when the state is read.
 */
export function readingFlushedState<Result, Query, Answer>(
  machine: ExtendedMachine<Result, Query, Answer>,
  fail: (text: string) => void,
  onCapture?: (flushedIndex: LogIndex) => void,
): ExtendedMachine<Result, Query, Answer> {
  const { durable } = machine;
  if (durable === undefined) return machine;
  let [applied, flushed, flushedIndex, isFlushing] = [0, 0, Infinity, false];
  const read = <Value>(value: Value): Value => {
    if (flushed < applied) fail("the state is read, but not all its commands are flushed");
    onCapture?.(flushedIndex);
    return value;
  };
  return {
    ...wrapped(machine),
    apply(commands, maxBytes) {
      applied += 1;
      return machine.apply(commands, maxBytes);
    },
    snapshot: () => read(machine.snapshot()),
    records: () => read(machine.records?.() ?? []),
    async restore(chunks) {
      await machine.restore(chunks);
      flushed = applied;
    },
    durable: {
      ...loadWhenOpen(durable, () => undefined),
      readsFlushedState: true,
      async flush(index, metadata) {
        if (isFlushing) fail("two flushes run at once");
        const count = applied;
        [flushedIndex, isFlushing] = [index, true];
        await durable.flush(index, metadata).finally(() => (isFlushing = false));
        flushed = Math.max(flushed, count);
      },
    },
  };
}
