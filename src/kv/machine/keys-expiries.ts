/** The keys that expire, either at a time or together with a lease. Permanent keys have no record here. */

import type { LogIndex } from "../../core/types.ts";
import type { Table, Tables } from "../../interfaces/tables.ts";
import type { Expiry } from "../protocol/keys.ts";
import { plainCodec } from "../protocol/plain.ts";
import type { Deadline, Deadlines } from "./deadlines.ts";
import type { Leases } from "./leases.ts";
import { timeAfter } from "./moment.ts";
import type { Moment } from "./moment.ts";

/** The reason why a key expires. Exactly one of the two is defined. */
interface KeyExpiry {
  /** The first cluster time at which the key has expired. */
  readonly deadline: number | undefined;
  readonly lease: LogIndex | undefined;
}

/** Key of the only record in the table of the total. Without a record, the total is 0. */
const TOTAL = "total";

export class Expiries {
  readonly #expiries: Table<KeyExpiry>;
  readonly #totals: Table<number>;
  readonly #deadlines: Deadlines;
  readonly #leases: Leases;
  /** Number of records. While it is 0, permanent keys are written without a look-up. */
  #total = 0;

  constructor(tables: Tables, deadlines: Deadlines, leases: Leases) {
    this.#expiries = tables.table("key-expiries", plainCodec());
    this.#totals = tables.table("key-expiry-totals", plainCodec());
    this.#deadlines = deadlines;
    this.#leases = leases;
  }

  /** Reads the total. Must be called after the tables were opened or restored, or after changes of them were undone. */
  load(): void {
    this.#total = this.#totals.get(TOTAL) ?? 0;
  }

  /**
   * Replaces the expiry of a key. Without one, the key becomes permanent. Returns "lost" or "full" if the key cannot belong to the
   * lease, and changes nothing then.
   */
  replace(key: string, { ttlMs, lease }: Expiry, moment: Moment): "ok" | "lost" | "full" {
    if (lease !== undefined) {
      const attached = this.#leases.attach(lease.id, "key", key);
      if (attached !== "ok") return attached;
    }
    this.#forget(key, lease?.id);
    if (lease !== undefined) this.#add(key, { deadline: undefined, lease: lease.id });
    if (ttlMs !== undefined) {
      const deadline = timeAfter(moment, ttlMs);
      this.#deadlines.set(deadlineOf(key, deadline));
      this.#add(key, { deadline, lease: undefined });
    }
    return "ok";
  }

  #add(key: string, expiry: KeyExpiry): void {
    this.#expiries.set(key, expiry);
    this.#count(1);
  }

  /** Removes the expiry of a key, if it has one. The key keeps belonging to the lease `kept`. */
  #forget(key: string, kept: LogIndex | undefined): void {
    const expiry = this.#total === 0 ? undefined : this.#expiries.get(key);
    if (expiry === undefined) return;
    const { deadline, lease } = expiry;
    if (deadline !== undefined) this.#deadlines.delete(deadlineOf(key, deadline));
    if (lease !== undefined && lease !== kept) this.#leases.detach(lease, "key", key);
    this.#expiries.delete(key);
    this.#count(-1);
  }

  #count(by: number): void {
    this.#total += by;
    this.#totals.set(TOTAL, this.#total);
  }
}

function deadlineOf(key: string, time: number): Deadline {
  return { time, kind: "key", id: key };
}
