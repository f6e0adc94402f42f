/** Lets a state machine load something from its tables as soon as they are open. */

import type { LogIndex } from "../core/types.ts";
import type { DurableState } from "../raft/interfaces/state-machine.ts";

/** Wraps `durable` so that `open` also calls `load`, with the log index of the state. If `load` fails without damage, the state is closed again. */
export function loadWhenOpen(
  durable: DurableState,
  load: (index: LogIndex) => Promise<void> | void,
): Required<DurableState> {
  return {
    open: async (storageId) => {
      const index = await durable.open(storageId);
      try {
        await load(index);
      } catch (error) {
        // Damage can hide a record, and `load` then fails with an error of its own.
        if (durable.damage?.() === undefined) await durable.findDamage?.();
        // The node must start, so that it can vote and fetch another state.
        if (durable.damage?.() !== undefined) return index;
        await durable.close();
        throw error;
      }
      return index;
    },
    hasForeignState: () => durable.hasForeignState?.() ?? false,
    flush: (index, metadata) => durable.flush(index, metadata),
    readMetadata: () => durable.readMetadata(),
    readsFlushedState: durable.readsFlushedState,
    unflushedBytes: (commandBytes) => durable.unflushedBytes?.(commandBytes) ?? commandBytes,
    reclaim: async (effort) => await durable.reclaim?.(effort),
    checkFiles: async () => await durable.checkFiles?.(),
    probePool: durable.probePool,
    // `discard` gets no default, because the node relies on the space that it frees.
    discard: durable.discard?.bind(durable),
    interrupt: () => durable.interrupt?.(),
    skipDamage: () => durable.skipDamage?.(),
    damage: () => durable.damage?.(),
    findDamage: async () => await durable.findDamage?.(),
    close: () => durable.close(),
  };
}
