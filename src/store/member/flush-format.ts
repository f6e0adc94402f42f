/** Saves a new format version at once. An older build then refuses the data at its start, before it votes or appends entries. */

import type { DurableState } from "../../raft/interfaces/state-machine.ts";
import { loadWhenOpen } from "../../raft/tables/load-when-open.ts";
import type { Format } from "../state/format.ts";

/** Like `loadWhenOpen`, but also asks the node for a flush when the format version has risen. `load` must load `format`. */
export function flushingFormat(
  durable: DurableState,
  format: Format,
  load: () => Promise<void>,
): DurableState {
  let flushed = 0;
  return {
    ...loadWhenOpen(durable, async () => {
      await load();
      flushed = format.version;
    }),
    flush: (index) => {
      flushed = format.version;
      return durable.flush(index);
    },
    unflushedBytes: (bytes) =>
      format.version > flushed ? Infinity : (durable.unflushedBytes?.(bytes) ?? bytes),
  };
}
