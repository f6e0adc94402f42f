/** A `Journal` that keeps its state on a simulated disk. */

import type { AppliedCommand, DurableState } from "../../src/raft/interfaces/state-machine.ts";
import type { StateRecord } from "../../src/raft/interfaces/verification.ts";
import { Journal, type JournalOptions } from "./journal.ts";

/** The state that was flushed last. Outlives the journal. */
export interface StateDisk {
  saved:
    | {
        readonly storageId: string;
        readonly index: number;
        readonly commands: string[];
        readonly metadata?: ReadonlyMap<string, Uint8Array>;
      }
    | undefined;
}

export interface DurableOptions extends JournalOptions {
  /** Called when the state is about to be written, and when it was written. The flush waits for the promise. */
  readonly onFlush?: (step: "begins" | "is written", index: number) => Promise<void> | void;
  /** The journal then has records, and refuses to show them or a snapshot while it has commands that are not flushed. */
  readonly readsFlushedState?: boolean;
}

export class DurableJournal extends Journal {
  readonly durable: { -readonly [Name in keyof DurableState]: DurableState[Name] };
  /** Log indexes of all commands that were applied by this object. */
  readonly applied: number[] = [];
  isOpen = false;
  /** A restored state must be flushed before another command is applied. */
  #needsFlush = false;
  #isFlushing = false;
  /** Number of `applied` commands at the last flush or restore. */
  #flushed = 0;
  readonly records: (() => readonly StateRecord[]) | undefined;

  constructor(disk: StateDisk, options: DurableOptions = {}) {
    super(options);
    let storageId = "";
    const { readsFlushedState = false } = options;
    if (readsFlushedState)
      this.records = () => (this.#assertFlushed(), [["journal/all", this.commands.join()]]);
    const own = () => (disk.saved?.storageId === storageId ? disk.saved : undefined);
    this.durable = {
      hasForeignState: () => own() !== disk.saved,
      readsFlushedState,
      open: async (id) => {
        storageId = id;
        this.isOpen = true;
        this.commands.push(...(own()?.commands ?? []));
        return own()?.index ?? 0;
      },
      readMetadata: () => own()?.metadata ?? [],
      flush: async (index, changes) => {
        if (this.#isFlushing) throw new Error("two flushes run at once");
        this.#needsFlush = false;
        const [commands, count] = [[...this.commands], this.applied.length];
        const last = Number(commands.at(-1)?.split(":")[0] ?? 0);
        if (last > index) throw new Error(`the state at ${last} is flushed as that at ${index}`);
        this.#isFlushing = true;
        try {
          await options.onFlush?.("begins", index);
        } finally {
          this.#isFlushing = false;
        }
        this.#flushed = Math.max(this.#flushed, count);
        const metadata = new Map(own()?.metadata);
        for (const [key, bytes] of changes) {
          if (bytes === undefined) metadata.delete(key);
          else metadata.set(key, bytes);
        }
        disk.saved = { storageId, index, commands, metadata };
        await options.onFlush?.("is written", index);
      },
      close: async () => {
        this.isOpen = false;
      },
    };
  }

  override apply(
    commands: readonly AppliedCommand[],
  ): readonly number[] | Promise<readonly number[]> {
    if (this.#needsFlush) throw new Error("the restored state was not flushed");
    this.applied.push(...commands.map(({ index }) => index));
    return super.apply(commands);
  }

  override async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    await super.restore(chunks);
    this.#needsFlush = true;
    this.#flushed = this.applied.length;
  }

  override snapshot(): AsyncGenerator<Uint8Array> {
    if (this.durable.readsFlushedState === true) this.#assertFlushed();
    return super.snapshot();
  }

  #assertFlushed(): void {
    if (this.applied.length > this.#flushed) throw new Error("some commands are not flushed");
  }
}
