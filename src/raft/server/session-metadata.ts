/** Keeps sessions in the metadata of a durable state. They are in tables in memory, and each flush gets the records that have changed. */

import { sortedByKey } from "../codec/text.ts";
import type { LogIndex } from "../../core/types.ts";
import type { MetadataEntry, MetadataChange } from "../interfaces/state-machine.ts";
import type { StateTable, Tables, ValueCodec } from "../interfaces/tables.ts";
import { encodeSnapshot } from "../../tables/records.ts";

/** The names of the tables of sessions begin with this text, and no other key of the metadata does. */
const PREFIX = "session";

export class SessionMetadata {
  /** The changes since the last flush, by the path of the record. */
  readonly #changes = new Map<string, Uint8Array | undefined>();
  /** The paths that may be in the metadata. That includes those of a running flush, which `readMetadata` need not show. */
  readonly #stored = new Set<string>();

  /** Returns a view of `tables` that records all changes. */
  watch(tables: Tables): Pick<Tables, "table"> {
    return {
      table: <Value>(name: string, codec: ValueCodec<Value>): StateTable<Value> => {
        const table = tables.table(name, codec);
        return {
          get: (key) => table.get(key),
          range: (range) => table.range(range),
          set: (key, value) => {
            table.set(key, value);
            this.#changes.set(`${name}/${key}`, codec.encode(value));
          },
          delete: (key) => {
            table.delete(key);
            const path = `${name}/${key}`;
            if (this.#stored.has(path)) this.#changes.set(path, undefined);
            else this.#changes.delete(path);
          },
        };
      },
    };
  }

  /** Fills `tables` from the metadata of a state that was just opened at `index`. An empty state has no sessions, whatever metadata is left. */
  async load(tables: Tables, metadata: Iterable<MetadataEntry>, index: LogIndex): Promise<void> {
    if (index === 0) return await this.replace(tables, metadata);
    const own = sortedByKey(this.#find(metadata));
    await tables.restore(encodeSnapshot([own]));
  }

  /** Lets the next flush replace the sessions in `metadata` by those in `tables`. A restored state can have the metadata of another member. */
  async replace(tables: Tables, metadata: Iterable<MetadataEntry>): Promise<void> {
    this.#find(metadata);
    this.#changes.clear();
    for (const path of this.#stored) this.#changes.set(path, undefined);
    for await (const page of tables.records())
      for (const [path, bytes] of page) this.#changes.set(path, bytes as Uint8Array);
  }

  /** Returns the changes for a flush. */
  take(): readonly MetadataChange[] {
    const changes = [...this.#changes];
    this.#changes.clear();
    for (const [path, bytes] of changes) this.#stored[bytes === undefined ? "delete" : "add"](path);
    return changes;
  }

  /** Returns the metadata entries of sessions, and remembers their paths. */
  #find(metadata: Iterable<MetadataEntry>): MetadataEntry[] {
    const own = [...metadata].filter(([path]) => path.startsWith(PREFIX));
    for (const [path] of own) this.#stored.add(path);
    return own;
  }
}
