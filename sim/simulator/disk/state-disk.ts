/**
 * A simulated database with the state of a state machine. It has the faults that the contract of `TableStore` allows. It uses
 * the same device as the log, so a slow, full or failing disk affects both.
 */

import { storageFailure } from "../../../src/raft/errors.ts";
import { systemClock } from "../../../src/raft/interfaces/clock.ts";
import { durableTables } from "../../../src/tables/durable.ts";
import type { StoreReader, TableChange, TableStore } from "../../../src/tables/records.ts";
import { arrayFrom, decode } from "../../../src/raft/codec/msgpack.ts";
import type { Actor } from "../engine/scheduler.ts";
import type { Device } from "./device.ts";
import { TableRecords } from "./table-records.ts";

/** Number of bytes before the content of a record. */
const CHECKSUM_BYTES = 4;

export class StateDisk {
  readonly #device: Device;
  readonly #records = new TableRecords();
  /** The batch in flight. A crash may keep it. */
  #inFlight: readonly TableChange[] | undefined;

  /** The record that is read with a wrong bit, until it is overwritten. */
  #rotten: Uint8Array | undefined;

  constructor(device: Device) {
    this.#device = device;
  }

  /** Keeps some of the batches that were not synced. */
  crash(): void {
    const { rng } = this.#device;
    const pending = this.#records.unsynced + (this.#inFlight === undefined ? 0 : 1);
    const kept = rng.between(0, pending);
    if (kept > this.#records.unsynced && this.#inFlight !== undefined)
      this.#records.apply(this.#inFlight);
    this.#inFlight = undefined;
    this.#records.crash(kept);
  }

  /** Damages one record of the tables, if there is one. */
  rot(): void {
    const pages = this.#records.pages({ start: "data/", end: "data0", reverse: false });
    const records = [...pages].flat().filter(([key]) => !/^data\/\w+\/~[^~]/.test(key));
    if (records.length > 0) [, this.#rotten] = this.#device.rng.pick(records);
  }

  /** Undoes `rot`. A node that has noticed the damage must still heal. */
  heal(): void {
    this.#rotten = undefined;
  }

  /** Loses everything, as if the folder was deleted. */
  erase(): void {
    this.#inFlight = undefined;
    this.#records.erase();
  }

  /** Returns the store for one incarnation of the node. It stops working when the node dies. Only with `onRot` does it show damage. */
  openFor(actor: Actor, onRot?: () => void): TableStore {
    const device = this.#device;
    const records = this.#records;
    const read = (value: Uint8Array): Uint8Array => {
      if (value !== this.#rotten || onRot === undefined) return value;
      onRot();
      return value.with(0, (value[0] ?? 0) ^ 1);
    };
    return {
      open: ({ isNew }) => device.read(actor, () => (isNew ? records.erase() : undefined)),
      get(key) {
        const value = records.get(key);
        return value && read(value);
      },
      async *pages(range) {
        try {
          for (const page of records.pages(range))
            yield await device.read(actor, () =>
              page.map(([key, value]) => [key, read(value)] as const),
            );
        } catch (error) {
          throw storageFailure(error, "cannot read the database");
        }
      },
      batch: (changes, { sync }) => this.#write(actor, copiesOf(changes), sync),
      clear: async ({ start, end }) => {
        for (const page of records.pages({ start, end, reverse: false })) {
          const removed = page.map(([key]) => [key, undefined] as const);
          await device.read(actor, () => records.apply(removed));
        }
      },
      close: async () => undefined,
    };
  }

  /** Returns the store for a thread that only reads. It fails when `member` has died, because the database is closed then. */
  readerFor(thread: Actor, member: Actor, onRot: () => void): StoreReader {
    const store = this.openFor(thread, onRot);
    const whileOpen = <Value>(found: Value): Value => {
      if (member.isAlive) return found;
      throw storageFailure(new Error("it is not open"), "cannot read the database");
    };
    return {
      get: (key) => whileOpen(store).get(key),
      async *pages(range) {
        for await (const page of whileOpen(store).pages(range)) yield whileOpen(page);
      },
    };
  }

  /**
   * Reads the state of the last flush and its log index, even if a crash could still undo the flush. Returns `undefined` if nothing
   * was flushed.
   */
  async flushed(): Promise<
    { readonly index: number; readonly chunks: readonly Uint8Array[] } | undefined
  > {
    const records = this.#records.copy();
    const [meta] = [...records.pages({ start: "meta/", end: "meta0", reverse: false })].flat();
    if (meta === undefined) return undefined;
    const [, storageId] = arrayFrom(decode(meta[1].subarray(CHECKSUM_BYTES)));
    const tables = durableTables(storeOn(records), systemClock);
    const index = (await tables.durable?.open(String(storageId))) ?? 0;
    const chunks: Uint8Array[] = [];
    for await (const chunk of tables.snapshot()) chunks.push(chunk);
    return { index, chunks };
  }

  #write(actor: Actor, changes: readonly TableChange[], sync: boolean): Promise<void> {
    if (!actor.isAlive) return new Promise(() => undefined);
    this.#inFlight = changes;
    return this.#device.write(actor, { sync, needsRoom: true, isGuard: false }, (failure) => {
      this.#inFlight = undefined;
      if (failure !== undefined && failure.batch !== "kept") return;
      this.#records.apply(changes);
      if (sync) this.#records.sync();
    });
  }
}

/** Returns a store that has no delays. `open` writes to it if there are staged changes. */
function storeOn(records: TableRecords): TableStore {
  return {
    open: async () => undefined,
    get: (key) => records.get(key),
    async *pages(range) {
      yield* records.pages(range);
    },
    batch: async (changes) => records.apply(copiesOf(changes)),
    clear: async () => undefined,
    close: async () => undefined,
  };
}

/** Copies each value before it takes the next change, as `TableStore.batch` requires. */
export function copiesOf(changes: Iterable<TableChange>): TableChange[] {
  return Array.from(changes, ([key, value]) => [key, value && Buffer.from(value)]);
}
