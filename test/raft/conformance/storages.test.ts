/** Tests that the storage conformance suite accepts a correct storage and detects mistakes in others. */

import { describe, expect, test } from "vitest";
import type { BootstrapRecord } from "../../../src/core/bootstrap.ts";
import type {
  Entry,
  EntryId,
  HardState,
  LoggedConfiguration,
  SnapshotMeta,
  Write,
} from "../../../src/core/types.ts";
import type {
  EntryRange,
  OpenedStorage,
  Storage,
  StorageIdentity,
} from "../../../src/raft/interfaces/storage.ts";
import { storageConformance } from "../../../src/store/testing/index.ts";
import { fixtureOf, NaiveStorage, type Disk } from "./naive-storage.ts";
import { failedCases } from "./support.ts";

function failuresOf(Implementation: new (disk: Disk) => Storage): Promise<readonly string[]> {
  // `storage/conformance.slow.test.ts` has the case with the largest sizes, which is slow.
  const cases = storageConformance(() => fixtureOf(Implementation));
  return failedCases(cases.filter(({ name }) => !name.includes("largest")));
}

test("the storage suite accepts a correct storage", async () => {
  expect(await failuresOf(NaiveStorage)).toEqual([]);
});

/** Storages that use a freedom of the interface, or rely on one of its promises. */
const VARIANTS: readonly (readonly [trait: string, Implementation: new (disk: Disk) => Storage])[] =
  [
    [
      "returns one entry at a time",
      class extends NaiveStorage {
        override readEntries(range: EntryRange): Promise<readonly Entry[]> {
          return super.readEntries({ ...range, to: range.from });
        }
      },
    ],
    [
      "counts only the bytes of payloads",
      class extends NaiveStorage {
        override async readEntries(range: EntryRange): Promise<readonly Entry[]> {
          let bytes = 0;
          return (await super.readEntries({ ...range, maxBytes: Infinity })).filter((entry, at) => {
            bytes += entry.kind === "command" ? entry.payload.length : 0;
            return at === 0 || bytes <= range.maxBytes;
          });
        }
      },
    ],
    [
      "takes a missing entry for damage",
      class extends NaiveStorage {
        override async readEntries(range: EntryRange): Promise<readonly Entry[]> {
          const all = await super.readEntries({ ...range, maxBytes: Infinity });
          if (all.at(-1)?.index !== range.to) throw new Error("an entry is missing");
          return super.readEntries(range);
        }
      },
    ],
    [
      "keeps its id as 16 bytes",
      class extends NaiveStorage {
        override open(identity: StorageIdentity): Promise<OpenedStorage> {
          const newStorageId = Buffer.from(identity.newStorageId, "hex").toString("hex");
          return super.open({ ...identity, newStorageId });
        }
      },
    ],
    [
      "resolves a write a few microtasks after close",
      class extends NaiveStorage {
        override async write(write: Write): Promise<void> {
          await super.write(write);
          for (let turn = 0; turn < 20; turn += 1) await Promise.resolve();
        }
      },
    ],
  ];

test.each(VARIANTS)("the storage suite accepts a storage that %s", async (_, Implementation) => {
  expect(await failuresOf(Implementation)).toEqual([]);
});

const asText = (bytes: Uint8Array): Uint8Array => Buffer.from(Buffer.from(bytes).toString());
const in32Bits = (value: number): number => value >>> 0;

const MISTAKES: readonly (readonly [
  mistake: string,
  Implementation: new (disk: Disk) => Storage,
])[] = [
  [
    "does not truncate",
    class extends NaiveStorage {
      protected override truncate(): void {}
    },
  ],
  [
    "overwrites truncated entries, but keeps those after the new ones",
    class extends NaiveStorage {
      protected override truncate(): void {}
      protected override append(entries: readonly Entry[]): void {
        const kept = this.disk.entries.filter(
          ({ index }) => !entries.some((entry) => entry.index === index),
        );
        this.disk.entries = [...kept, ...entries].toSorted((a, b) => a.index - b.index);
      }
    },
  ],
  [
    "keeps the first entry that should be truncated",
    class extends NaiveStorage {
      protected override truncate(from: number): void {
        super.truncate(from + 1);
      }
    },
  ],
  [
    "loses term and vote when it is reopened",
    class extends NaiveStorage {
      override async open(identity: StorageIdentity): Promise<OpenedStorage> {
        this.disk.hardState = { currentTerm: 0, votedFor: undefined, commitIndex: 0, promiseMs: 0 };
        return super.open(identity);
      }
    },
  ],
  [
    "keeps the vote of an earlier term",
    class extends NaiveStorage {
      protected override keep(hardState: HardState): void {
        this.disk.hardState = {
          ...hardState,
          votedFor: hardState.votedFor ?? this.disk.hardState.votedFor,
        };
      }
    },
  ],
  [
    "does not save the commit index",
    class extends NaiveStorage {
      protected override keep(hardState: HardState): void {
        super.keep({ ...hardState, commitIndex: 0 });
      }
    },
  ],
  [
    "returns entries in reverse order",
    class extends NaiveStorage {
      override async readEntries(range: EntryRange): Promise<readonly Entry[]> {
        return (await super.readEntries(range)).toReversed();
      }
    },
  ],
  [
    "sorts indexes as text, so that 10 comes before 9",
    class extends NaiveStorage {
      override async readEntries(range: EntryRange): Promise<readonly Entry[]> {
        const found = await super.readEntries(range);
        return found.toSorted((a, b) => (String(a.index) < String(b.index) ? -1 : 1));
      }
    },
  ],
  [
    "ignores maxBytes",
    class extends NaiveStorage {
      override readEntries(range: EntryRange): Promise<readonly Entry[]> {
        return super.readEntries({ ...range, maxBytes: Infinity });
      }
    },
  ],
  [
    "returns nothing if the first entry exceeds maxBytes",
    class extends NaiveStorage {
      override async readEntries(range: EntryRange): Promise<readonly Entry[]> {
        return range.maxBytes < 64 ? [] : super.readEntries(range);
      }
    },
  ],
  [
    "returns entries after the requested range",
    class extends NaiveStorage {
      override readEntries(range: EntryRange): Promise<readonly Entry[]> {
        return super.readEntries({ ...range, to: Infinity });
      }
    },
  ],
  [
    "uses the same buffer for all reads of entries",
    class extends NaiveStorage {
      readonly #buffer = Buffer.alloc(1_000_000);
      override async readEntries(range: EntryRange): Promise<readonly Entry[]> {
        let used = 0;
        return (await super.readEntries(range)).map((entry) => {
          if (entry.kind !== "command") return entry;
          const begin = used;
          this.#buffer.set(entry.payload, begin);
          used += entry.payload.length;
          return { ...entry, payload: this.#buffer.subarray(begin, used) };
        });
      }
    },
  ],
  [
    "never compacts",
    class extends NaiveStorage {
      protected override compact(): void {}
    },
  ],
  [
    "skips compacted entries instead of rejecting",
    class extends NaiveStorage {
      override readEntries(range: EntryRange): Promise<readonly Entry[]> {
        const from = Math.max(range.from, this.disk.compacted.index + 1);
        return super.readEntries({ ...range, from });
      }
    },
  ],
  [
    "always compacts up to the snapshot",
    class extends NaiveStorage {
      protected override compact(): void {
        super.compact(this.disk.snapshot.lastIncluded);
      }
    },
  ],
  [
    "converts payloads to text",
    class extends NaiveStorage {
      protected override append(entries: readonly Entry[]): void {
        super.append(
          entries.map((entry) =>
            entry.kind === "command" ? { ...entry, payload: asText(entry.payload) } : entry,
          ),
        );
      }
    },
  ],
  [
    "truncates term and time of entries to 32 bits",
    class extends NaiveStorage {
      protected override append(entries: readonly Entry[]): void {
        super.append(
          entries.map((entry) => ({
            ...entry,
            term: in32Bits(entry.term),
            time: in32Bits(entry.time),
          })),
        );
      }
    },
  ],
  [
    "truncates the current term to 32 bits",
    class extends NaiveStorage {
      protected override keep(hardState: HardState): void {
        super.keep({ ...hardState, currentTerm: in32Bits(hardState.currentTerm) });
      }
    },
  ],
  [
    "appends the entries of a write before it switches to the snapshot",
    class extends NaiveStorage {
      override write(write: Write): Promise<void> {
        if (write.snapshot !== undefined) this.append(write.entries);
        return super.write(write.snapshot === undefined ? write : { ...write, entries: [] });
      }
    },
  ],
  [
    "keeps the log when a snapshot ends after it",
    class extends NaiveStorage {
      protected override switchTo(snapshot: SnapshotMeta): void {
        this.disk.snapshot = snapshot;
      }
    },
  ],
  [
    "removes the log up to every snapshot",
    class extends NaiveStorage {
      protected override switchTo(snapshot: SnapshotMeta): void {
        super.switchTo(snapshot);
        this.compact(snapshot.lastIncluded);
      }
    },
  ],
  [
    "keeps a log that conflicts with the snapshot",
    class extends NaiveStorage {
      protected override switchTo(snapshot: SnapshotMeta): void {
        const { index } = snapshot.lastIncluded;
        const isThere = this.disk.entries.some((entry) => entry.index === index);
        if (isThere) this.disk.snapshot = snapshot;
        else super.switchTo(snapshot);
      }
      protected override compact(_to: EntryId): void {}
    },
  ],
  [
    "does not return configurations after the snapshot",
    class extends NaiveStorage {
      protected override configurations(): readonly LoggedConfiguration[] {
        const { snapshot } = this.disk;
        return snapshot.id === "" ? super.configurations() : [snapshot.configuration];
      }
    },
  ],
  [
    "returns configurations before the snapshot",
    class extends NaiveStorage {
      protected override configurations(): readonly LoggedConfiguration[] {
        const { snapshot, entries } = this.disk;
        const logged = entries.flatMap((entry) =>
          entry.kind === "configuration"
            ? [{ index: entry.index, configuration: entry.configuration }]
            : [],
        );
        return [snapshot.configuration, ...logged];
      }
    },
  ],
  [
    "keeps only the first chunk of a snapshot",
    class extends NaiveStorage {
      override async stageChunk(id: string, chunk: number, bytes: Uint8Array): Promise<void> {
        if (chunk === 0) await super.stageChunk(id, chunk, bytes);
      }
    },
  ],
  [
    "keeps only the last chunk of a snapshot",
    class extends NaiveStorage {
      override stageChunk(id: string, _chunk: number, bytes: Uint8Array): Promise<void> {
        return super.stageChunk(id, 0, bytes);
      }
    },
  ],
  [
    "skips empty chunks",
    class extends NaiveStorage {
      override async stageChunk(id: string, chunk: number, bytes: Uint8Array): Promise<void> {
        if (bytes.length > 0) await super.stageChunk(id, chunk, bytes);
      }
    },
  ],
  [
    "converts chunks to text",
    class extends NaiveStorage {
      override stageChunk(id: string, chunk: number, bytes: Uint8Array): Promise<void> {
        return super.stageChunk(id, chunk, asText(bytes));
      }
    },
  ],
  [
    "keeps at most ten chunks",
    class extends NaiveStorage {
      override async stageChunk(id: string, chunk: number, bytes: Uint8Array): Promise<void> {
        if (chunk < 10) await super.stageChunk(id, chunk, bytes);
      }
    },
  ],
  [
    "uses the same buffer for all reads of chunks",
    class extends NaiveStorage {
      readonly #buffer = Buffer.alloc(1_000_000);
      #last: Promise<unknown> = Promise.resolve();
      override readChunk(id: string, chunk: number): Promise<Uint8Array | undefined> {
        const read = this.#last.then(async () => {
          const bytes = await super.readChunk(id, chunk);
          if (bytes === undefined) return undefined;
          this.#buffer.set(bytes);
          return this.#buffer.subarray(0, bytes.length);
        });
        this.#last = read.then(() => new Promise((resolve) => setImmediate(resolve)));
        return read;
      }
    },
  ],
  [
    "keeps the old chunks when chunk 0 is staged again",
    class extends NaiveStorage {
      override async stageChunk(id: string, chunk: number, bytes: Uint8Array): Promise<void> {
        const chunks = [...(this.disk.chunks.get(id) ?? [])];
        chunks[chunk] = bytes;
        this.disk.chunks.set(id, chunks);
      }
    },
  ],
  [
    "can stage only one snapshot at a time",
    class extends NaiveStorage {
      override stageChunk(id: string, chunk: number, bytes: Uint8Array): Promise<void> {
        for (const other of this.disk.chunks.keys()) {
          if (other !== id && other !== this.disk.snapshot.id) this.disk.chunks.delete(other);
        }
        return super.stageChunk(id, chunk, bytes);
      }
    },
  ],
  [
    "keeps staged chunks when it is reopened",
    class extends NaiveStorage {
      protected override discardStaged(): void {}
    },
  ],
  [
    "loses the chunks of the current snapshot when it is reopened",
    class extends NaiveStorage {
      protected override discardStaged(): void {
        this.disk.chunks.clear();
      }
    },
  ],
  [
    "drops the previous snapshot without a call of dropSnapshot",
    class extends NaiveStorage {
      protected override switchTo(snapshot: SnapshotMeta): void {
        this.disk.chunks.delete(this.disk.snapshot.id);
        super.switchTo(snapshot);
      }
    },
  ],
  [
    "drops all snapshots except the current one",
    class extends NaiveStorage {
      override async dropSnapshot(): Promise<void> {
        this.discardStaged();
      }
    },
  ],
  [
    "ignores dropSnapshot",
    class extends NaiveStorage {
      override async dropSnapshot(): Promise<void> {}
    },
  ],
  [
    "ignores dropSnapshot for a snapshot that was never current",
    class extends NaiveStorage {
      readonly #seen = new Set<string>();
      protected override switchTo(snapshot: SnapshotMeta): void {
        this.#seen.add(snapshot.id);
        super.switchTo(snapshot);
      }
      override async dropSnapshot(id: string): Promise<void> {
        if (this.#seen.has(id)) await super.dropSnapshot(id);
      }
    },
  ],
  [
    "loses the bootstrap record when it is reopened",
    class extends NaiveStorage {
      override open(identity: StorageIdentity): Promise<OpenedStorage> {
        this.disk.bootstrap = undefined;
        return super.open(identity);
      }
    },
  ],
  [
    "keeps the first bootstrap record",
    class extends NaiveStorage {
      override async recordBootstrap(record: BootstrapRecord): Promise<void> {
        this.disk.bootstrap ??= record;
      }
    },
  ],
  [
    "replaces the fields of a bootstrap record one after the other",
    class extends NaiveStorage {
      override async recordBootstrap(record: BootstrapRecord): Promise<void> {
        this.disk.bootstrap = { ...(this.disk.bootstrap ?? record), clusterUid: record.clusterUid };
        await Promise.resolve();
        if (this.disk.owner === this) this.disk.bootstrap = record;
      }
    },
  ],
  [
    "removes the bootstrap record when the log gets its first entry",
    class extends NaiveStorage {
      protected override append(entries: readonly Entry[]): void {
        super.append(entries);
        this.disk.bootstrap = undefined;
      }
    },
  ],
  [
    "accepts the data of another member or cluster",
    class extends NaiveStorage {
      override open(identity: StorageIdentity): Promise<OpenedStorage> {
        const { clusterName, name } = this.disk.identity ?? identity;
        return super.open({ ...identity, clusterName, name });
      }
    },
  ],
  [
    "can be opened while another storage has the data open",
    class extends NaiveStorage {
      override open(identity: StorageIdentity): Promise<OpenedStorage> {
        this.disk.owner = undefined;
        return super.open(identity);
      }
    },
  ],
  [
    "can be opened a second time after it was closed",
    class extends NaiveStorage {
      override open(identity: StorageIdentity): Promise<OpenedStorage> {
        this.isUsed = false;
        return super.open(identity);
      }
    },
  ],
  [
    "replaces the first configuration when it is reopened",
    class extends NaiveStorage {
      override open(identity: StorageIdentity): Promise<OpenedStorage> {
        if (this.disk.identity !== undefined) this.disk.identity = identity;
        return super.open(identity);
      }
    },
  ],
];

describe("wrong storages", () => {
  test.each(MISTAKES)("the storage suite detects a storage that %s", async (_, Implementation) => {
    expect(await failuresOf(Implementation)).not.toEqual([]);
  });
});
