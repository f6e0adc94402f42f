/**
 * The wall time of log entries. Cluster time stands still without a leader, so it cannot end a key on time. Each leader therefore stamps
 * its first commands with the origin: the agreed wall time minus the cluster time. The origin holds for all entries until the next stamp.
 */

import type { Table, Tables } from "../../raft/interfaces/tables.ts";
import { plainCodec } from "./record-codecs.ts";

/** Key of the only record. There is none while the clocks do not agree. */
const ORIGIN = "origin";

export class WallTime {
  readonly #table: Table<number>;
  #origin: number | undefined;

  constructor(tables: Tables) {
    this.#table = tables.table("wall-time", plainCodec());
  }

  /** Must be called after the tables were opened or restored. */
  load(): void {
    this.#origin = this.#table.get(ORIGIN);
  }

  /** Converts a cluster time to milliseconds since 1970. Returns `undefined` if the clocks do not agree. */
  at(time: number): number | undefined {
    return this.#origin === undefined ? undefined : Math.max(0, this.#origin + time);
  }

  /** Must be called with the stamp of a command, before the command is executed. */
  onStamp(origin: number | undefined): void {
    if (origin === this.#origin) return;
    this.#origin = origin;
    if (origin === undefined) this.#table.delete(ORIGIN);
    else this.#table.set(ORIGIN, origin);
  }
}
