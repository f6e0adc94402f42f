/**
 * The wall time of log entries. Cluster time stands still without a leader, so it cannot end a key on time. Each leader therefore stamps
 * its first commands with the origin: the agreed wall time minus the cluster time. The origin holds for all entries until the next stamp.
 */

import type { AppliedCommand, Stamper } from "../../interfaces/state-machine.ts";
import type { Table, Tables } from "../../interfaces/tables.ts";
import { stamped, stampOf } from "../protocol/commands.ts";
import { plainCodec } from "./record-codecs.ts";

/** Key of the only record. There is none while the clocks do not agree. */
const ORIGIN = "origin";

export class WallTime {
  readonly #table: Table<number>;
  #origin: number | undefined;
  /** The stamp that this member has wanted last as a leader. It is not replicated. */
  #wanted = { term: 0, origin: undefined as number | undefined, isApplied: false };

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

  /** Must be called before a command is executed. */
  onCommand({ payload, term }: AppliedCommand): void {
    const stamp = stampOf(payload);
    if (stamp === undefined) return;
    const { origin } = stamp;
    this.#wanted.isApplied = term === this.#wanted.term && origin === this.#wanted.origin;
    if (origin === this.#origin) return;
    this.#origin = origin;
    if (origin === undefined) this.#table.delete(ORIGIN);
    else this.#table.set(ORIGIN, origin);
  }

  /** Stamps all commands until one of them is applied, because a session does not pass on the copy of a command. */
  stamper(term: number, origin: number | undefined): Stamper | undefined {
    if (term !== this.#wanted.term || origin !== this.#wanted.origin)
      this.#wanted = { term, origin, isApplied: false };
    return this.#wanted.isApplied ? undefined : (payload) => stamped(payload, origin);
  }
}
