/** Helpers for the cases of the storage conformance suite. */

import type { SnapshotMeta, Write } from "../core/types.ts";
import type { OpenedStorage, Storage, StorageIdentity } from "../interfaces/storage.ts";

/** Empty data for one case. */
export interface StorageFixture {
  /** Returns a new storage for the data. The case opens it. */
  readonly create: () => Storage;
  /** Simulates a crash of the process and the machine. Writes that are not durable are lost. */
  readonly crash?: () => Promise<void>;
  /** Removes the data. No storage is open. */
  readonly dispose: () => Promise<void>;
}

export const IDENTITY: StorageIdentity = {
  clusterId: "cluster",
  name: "a",
  stateMachine: "counter",
  newStoreId: "store-a",
};

/** An open storage of the fixture, with helpers to write and to reopen it. */
export class Run {
  readonly #fixture: StorageFixture;
  #storage: Storage;
  #sequence = 0;

  constructor(fixture: StorageFixture) {
    this.#fixture = fixture;
    this.#storage = fixture.create();
  }

  get storage(): Storage {
    return this.#storage;
  }

  async open(identity: StorageIdentity = IDENTITY): Promise<OpenedStorage> {
    return await this.#storage.open(identity);
  }

  write(fields: Partial<Omit<Write, "sequence">>): Promise<void> {
    this.#sequence += 1;
    return this.#storage.write({
      sequence: this.#sequence,
      hardState: undefined,
      truncateFrom: undefined,
      entries: [],
      snapshot: undefined,
      compactTo: undefined,
      ...fields,
    });
  }

  async again(identity?: StorageIdentity): Promise<OpenedStorage> {
    await (this.#fixture.crash?.() ?? this.#storage.close());
    this.renew();
    return await this.open(identity);
  }

  /** Replaces the storage with a new one on the same data. */
  renew(): void {
    this.#storage = this.#fixture.create();
    this.#sequence = 0;
  }

  create(): Storage {
    return this.#fixture.create();
  }

  /** Reads entries and returns `index:term` of each. */
  async read(from: number, to: number, maxBytes = 1_000_000): Promise<readonly string[]> {
    const entries = await this.#storage.readEntries({ from, to, maxBytes });
    return entries.map(({ index, term }) => `${index}:${term}`);
  }

  async switchTo(snapshot: SnapshotMeta, fields: Partial<Write> = {}): Promise<void> {
    await this.#storage.stageChunk(snapshot.id, 0, Buffer.from(snapshot.id));
    await this.write({ ...fields, snapshot });
  }
}
