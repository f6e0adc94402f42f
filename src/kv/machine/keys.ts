/** The keys of the store: an ordered map from keys to values, each with the log index of its last write. */

import type { LogIndex } from "../../core/types.ts";
import type { Table, Tables, ValueCodec } from "../../interfaces/tables.ts";
import { decode, encode } from "../../util/msgpack.ts";
import type { KvChange } from "../protocol/changes-changes.ts";
import type { KvOperation } from "../protocol/keys.ts";
import { MAX_RANGE_BYTES } from "../protocol/keys-queries.ts";
import type { RangeQuery } from "../protocol/keys-queries.ts";
import { changeBy } from "../protocol/new-value.ts";
import { detached } from "../protocol/plain.ts";
import { LOST, OK, OVERLOADED } from "../protocol/results.ts";
import type {
  KvEntry,
  KvOperationResult,
  KvRangeAnswer,
  VersionedValue,
} from "../protocol/results.ts";
import { lengthOf } from "../protocol/values.ts";
import type { KvValue } from "../protocol/values.ts";
import type { Deadlines } from "./deadlines.ts";
import { Expiries } from "./keys-expiries.ts";
import { LastChanges } from "./keys-last-changes.ts";
import type { Leases } from "./leases.ts";
import type { Moment } from "./moment.ts";

/** A permanent key has none of the properties of an `Expiry`. */
const PERMANENT = {};

/** Leaves out the names of the fields, because a store can have very many keys. */
export const versionedValueCodec: ValueCodec<VersionedValue> = {
  encode: ({ value, index }) => encode([value, index]),
  decode(bytes) {
    const [value, index] = detached(decode(bytes) as [KvValue, LogIndex]);
    return { value, index };
  },
};

export class Keys {
  readonly #table: Table<VersionedValue>;
  readonly #expiries: Expiries;
  readonly #changes = new LastChanges();

  constructor(tables: Tables, deadlines: Deadlines, leases: Leases) {
    this.#table = tables.table("keys", versionedValueCodec);
    this.#expiries = new Expiries(tables, deadlines, leases);
  }

  /** Must be called after the tables were opened or restored, or after the changes of a command were undone. */
  load(): void {
    this.#expiries.load();
    this.#changes.take();
  }

  /** Returns the last change of each key since the last call. Must be called after each command. */
  takeChanges(): readonly KvChange[] {
    return this.#changes.take();
  }

  get(key: string): VersionedValue | undefined {
    return this.#table.get(key);
  }

  async range({ start, end, limit, reverse }: RangeQuery): Promise<KvRangeAnswer> {
    const entries: KvEntry[] = [];
    let bytes = 0;
    for await (const [key, { value, index }] of this.#table.range({ start, end, reverse })) {
      bytes += key.length + lengthOf(value);
      if (entries.length === limit || (entries.length > 0 && bytes > MAX_RANGE_BYTES)) {
        return { type: "range", entries, more: true };
      }
      entries.push({ key, value, index });
    }
    return { type: "range", entries, more: false };
  }

  /**
   * Executes an operation. If its status is not `ok`, nothing has changed. The result has the previous value if the operation failed, has
   * the option `previous`, or always returns the value.
   */
  operate(operation: KvOperation, moment: Moment): KvOperationResult {
    const { key } = operation;
    // Reading a value can take longer than everything else, so it is only read if something depends on it.
    const isBlind = operation.type === "put" && operation.previous !== true;
    const previous = isBlind ? undefined : this.#table.get(key);
    if (operation.type === "get") return ok(previous);

    const change = changeBy(operation, previous);
    if (change.status !== "ok") return { status: change.status, previous };
    if (operation.type !== "append" && operation.type !== "increment") {
      const expiry = operation.type === "delete" ? PERMANENT : operation;
      const replaced = this.#expiries.replace(key, expiry, moment);
      if (replaced !== "ok") return replaced === "lost" ? LOST : OVERLOADED;
    }
    const { index } = moment;
    if (change.value !== undefined) {
      this.#table.set(key, { value: change.value, index });
      this.#changes.add({ type: "put", key, value: change.value, index });
    } else if (previous !== undefined) {
      this.#table.delete(key);
      this.#changes.add({ type: "delete", key, value: undefined, index });
    }
    const returnsPrevious = operation.type === "increment" || operation.previous === true;
    return returnsPrevious ? ok(previous) : OK;
  }

  /** Deletes a key that is due or whose lease has ended. */
  expire(key: string, moment: Moment): void {
    this.#expiries.replace(key, PERMANENT, moment);
    this.#table.delete(key);
    this.#changes.add({ type: "expire", key, value: undefined, index: moment.index });
  }
}

function ok(previous: VersionedValue | undefined): KvOperationResult {
  return previous === undefined ? OK : { status: "ok", previous };
}
