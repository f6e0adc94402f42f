/** A table store in memory whose crashes and failures a test controls. */

import { copiesOf } from "../../sim/simulator/disk/state-disk.ts";
import { RaftError } from "../../src/raft/errors.ts";
import type { ValueCodec } from "../../src/raft/interfaces/tables.ts";
import { decode, encode } from "../../src/raft/codec/msgpack.ts";
import type { TableStore } from "../../src/tables/records.ts";
import { TableRecords } from "../../sim/simulator/disk/table-records.ts";

/** Outlives its stores. */
export class TestDisk {
  readonly records: TableRecords = new TableRecords();
  /** Called at each step of a store. It may throw or call `crash`. */
  onStep: (step: string) => void = () => undefined;
  #incarnation = 0;

  /** Cuts off all open stores: their calls never end. */
  crash(kept: number = 0): void {
    this.#incarnation += 1;
    this.records.crash(kept);
  }

  store(): TableStore {
    const { records } = this;
    const incarnation = this.#incarnation;
    /** Calls `action` at once, because a crash could otherwise come between the check and the action. */
    const step = async (name: string, action: () => void = () => undefined): Promise<void> => {
      await Promise.resolve();
      if (incarnation === this.#incarnation) this.onStep(name);
      if (incarnation !== this.#incarnation) await new Promise(() => undefined);
      action();
    };
    return {
      open: ({ isNew }) => step("open", () => (isNew ? records.erase() : undefined)),
      get: (key) => records.get(key),
      async *pages(range) {
        const pages = records.pages(range);
        await step("read");
        yield* pages;
      },
      async batch(changes, { sync }) {
        const all = copiesOf(changes);
        await step("before the batch", () => records.apply(all));
        await step("before the sync", () => (sync ? records.sync() : undefined));
        await step("after the batch");
      },
      async clear({ start, end }) {
        for (const page of records.pages({ start, end, reverse: false })) {
          await step("clear", () => records.apply(page.map(([key]) => [key, undefined])));
        }
      },
      close: () => step("close"),
    };
  }
}

/** A codec that notices values that are no numbers. */
export const numberCodec: ValueCodec<number> = {
  encode,
  decode(bytes) {
    const value = decode(bytes);
    if (typeof value === "number") return value;
    throw new RaftError("RAFT_BAD_FRAME", "not a number");
  },
};
