/**
 * Conformance suite for implementations of `Storage`.
 *
 * Each case starts with empty data. `run.again()` reopens the data, after a crash if the fixture can simulate one. All writes
 * that have resolved must then be there.
 */

import assert from "node:assert/strict";
import type { BootstrapRecord } from "../../core/bootstrap.ts";
import type { Entry, SnapshotMeta, Write } from "../../core/types.ts";
import { emptySnapshot } from "../../core/log.ts";
import { MAX_CHUNK_BYTES } from "../interfaces/storage.ts";
import {
  assertRejects,
  casesOf,
  command,
  commandsFrom,
  CONFIGURATION,
  EVERY_BYTE,
  plain,
  reconfiguration,
  snapshotAt,
} from "./cases.ts";
import type { ConformanceCase, Tests } from "./cases.ts";
import { killWhileWriting } from "./storage-kills.ts";
import type { OpenedStorage, Storage, StorageIdentity } from "../interfaces/storage.ts";

/** Provides an empty data location for one test case, and creates storages on it. */
export interface StorageFixture {
  /** Returns a new storage on this fixture's data. The test case opens the storage. */
  readonly create: () => Storage;
  /** Simulates a crash of the process and the host. Writes that are not durable are lost. Only this can show a missing sync. */
  readonly crash?: () => Promise<void>;
  /**
   * A module that Node can import, with the default export `(folder: string) => Storage`. One case runs it in a process of its own, and kills
   * that 20 times in the middle of writes. This takes some seconds. It finds lost and partial writes, but no missing sync.
   */
  readonly module?: URL;
  /** Removes the data. It is called after all storages are closed. */
  readonly dispose: () => Promise<void>;
}

/** Returns the tests that every `Storage` must pass. Each test calls `createFixture` to get an empty data location. */
export function storageConformance(
  createFixture: () => Promise<StorageFixture>,
): readonly ConformanceCase[] {
  return casesOf("storage", { ...LOG_TESTS, ...SNAPSHOT_TESTS }, async (test) => {
    const fixture = await createFixture();
    const run = new Run(fixture);
    try {
      await test(run);
    } finally {
      await run.close();
      await fixture.dispose();
    }
  });
}

const IDENTITY: StorageIdentity = {
  clusterName: "cluster",
  name: "a",
  stateMachine: "counter",
  newStorageId: "0123456789abcdef".repeat(2),
};

const RECORD: BootstrapRecord = {
  clusterUid: "first",
  attempt: 1,
  members: [
    { id: "a/1", address: "localhost:1" },
    { id: "ü/2", address: "[::1]:2" },
  ],
};
const NEXT_RECORD: BootstrapRecord = {
  clusterUid: "second",
  attempt: 2,
  members: [{ id: "a/1", address: "localhost:3" }],
};

const LOG_TESTS: Tests<Run> = {
  async "new data holds an empty log without members"(run) {
    const { state, storageId, bootstrap } = await run.open();
    assert.equal(storageId, IDENTITY.newStorageId);
    assert.equal(bootstrap, undefined);
    const empty = { currentTerm: 0, votedFor: undefined, commitIndex: 0, promiseMs: 0 };
    assert.deepEqual(state.hardState, empty);
    assert.deepEqual(state.compacted, { term: 0, index: 0 });
    assert.equal(state.lastIndex, 0);
    assert.deepEqual(state.runs, []);
    assert.deepEqual(state.snapshot, emptySnapshot);
    assert.deepEqual(state.configurations, [emptySnapshot.configuration]);
  },

  async "the storage id never changes"(run) {
    await run.open();
    const { storageId } = await run.again({ ...IDENTITY, newStorageId: "f".repeat(32) });
    assert.equal(storageId, IDENTITY.newStorageId);
  },

  async "data of another cluster, member or state machine is refused"(run) {
    await run.open();
    await assertRejects(run.again({ ...IDENTITY, clusterName: "other" }), "RAFT_WRONG_CLUSTER");
    run.renew();
    await assertRejects(run.open({ ...IDENTITY, name: "b" }), "RAFT_WRONG_NODE");
    run.renew();
    await assertRejects(run.open({ ...IDENTITY, stateMachine: "other" }), "RAFT_WRONG_CLUSTER");
    run.renew();
    await run.open();
  },

  async "a second storage on open data is refused"(run) {
    await run.open();
    const second = run.create();
    await assertRejects(second.open(IDENTITY), "RAFT_DATA_IN_USE");
    await second.close();
    await run.write({ entries: [command(1, 1)] });
  },

  async "a storage can be opened only once"(run) {
    await run.open();
    await assertRejects(run.open(), "RAFT_INVALID_OPTION");
    await run.write({ entries: [command(1, 1)] });
    await run.storage.close();
    await assertRejects(run.open(), "RAFT_INVALID_OPTION");
  },

  async "term and vote survive a reopen"(run) {
    await run.open();
    for (const hardState of [
      { currentTerm: 3, votedFor: "b", commitIndex: 0, promiseMs: 200 },
      { currentTerm: 3, votedFor: "b", commitIndex: 0, promiseMs: 800 },
      { currentTerm: 4, votedFor: undefined, commitIndex: 0, promiseMs: 0 },
    ]) {
      await run.write({ hardState });
      assert.deepEqual((await run.again()).state.hardState, hardState);
    }
  },

  async "entries of every kind survive a reopen unchanged"(run) {
    await run.open();
    const changed = reconfiguration(3, 1, { votersOutgoing: CONFIGURATION.voters });
    const entries: Entry[] = [
      { index: 1, term: 1, time: 5, kind: "no-op", encoded: undefined },
      command(2, 1, Buffer.alloc(0)),
      changed,
      command(4, 2, Buffer.alloc(300_000, EVERY_BYTE)),
      command(5, 2),
    ];
    await run.write({ entries });
    const { state } = await run.again();
    assert.equal(state.lastIndex, 5);
    assert.equal(state.lastTime, 50);
    assert.deepEqual(state.runs, [
      { term: 1, firstIndex: 1 },
      { term: 2, firstIndex: 4 },
    ]);
    const { configuration } = changed;
    assert.deepEqual(state.configurations.at(-1), { index: 3, configuration });
    assert.deepEqual(plain(await run.entries(1, 5)), plain(entries));
  },

  async "a read respects its size limit but returns at least one entry"(run) {
    await run.open();
    await run.write({ entries: commandsFrom(1, 50, 1) });
    const entries = commandsFrom(51, 60, 1).map(({ index }) =>
      command(index, 1, Buffer.alloc(100)),
    );
    await run.write({ entries });
    assert.deepEqual(await run.read(49, 52), ["49:1", "50:1", "51:1", "52:1"]);
    const first = await run.storage.readEntries({ from: 51, to: 60, maxBytes: 1 });
    assert.deepEqual(plain(first), plain(entries.slice(0, 1)));
    const some = await run.storage.readEntries({ from: 48, to: 60, maxBytes: 500 });
    assert.ok(some.length < 13, "the entries are twice as large as maxBytes");
    assert.equal(some[0]?.index, 48);
  },

  async "a later read does not change entries of an earlier one"(run) {
    await run.open();
    const [first, second] = [command(1, 1, Buffer.from("first")), command(2, 1)];
    await run.write({ entries: [first, second] });
    const read = await run.storage.readEntries({ from: 1, to: 1, maxBytes: 1000 });
    await run.storage.readEntries({ from: 2, to: 2, maxBytes: 1000 });
    assert.deepEqual(plain(read), plain([first]));
  },

  async "entries are returned in the order of their indexes"(run) {
    await run.open();
    await run.write({ entries: commandsFrom(1, 300, 1) });
    const inOrder = commandsFrom(1, 300, 1).map(({ index }) => `${index}:1`);
    assert.deepEqual(await run.read(1, 300), inOrder);
    await run.again();
    assert.deepEqual(await run.read(1, 300), inOrder);
  },

  async "the largest write and the largest read succeed"(run) {
    await run.open();
    // `keyValueStorage` turns the second write into 140,000 changes with 80 MiB, because it also deletes compacted entries.
    const [count, last] = [69_500, 70_500];
    const [small, large] = [Buffer.alloc(1060, EVERY_BYTE), Buffer.alloc(2 ** 23, EVERY_BYTE)];
    const entries = Array.from({ length: count }, (_, at) =>
      command(last + 1 + at, 1, at === 0 ? large : small),
    );
    await run.write({ entries: commandsFrom(1, last, 1) });
    await run.switchTo(snapshotAt(last, 1), { compactTo: { term: 1, index: last }, entries });
    assert.equal((await run.again()).state.lastIndex, last + count);
    const [first] = await run.storage.readEntries({ from: last + 1, to: last + 1, maxBytes: 1 });
    assert.ok(first?.kind === "command" && large.equals(first.payload), "a large entry differs");
    assert.equal((await run.read(last + count - 599, last + count)).length, 600);
  },

  async "integers of more than 32 bits survive a reopen"(run) {
    const [index, term] = [2 ** 40, 2 ** 41 + 1];
    const hardState = { currentTerm: term + 1, votedFor: "a", commitIndex: index, promiseMs: 0 };
    await run.open();
    await run.switchTo(snapshotAt(index, term));
    await run.write({ hardState, entries: [command(index + 1, term + 1)] });
    const { state } = await run.again();
    assert.deepEqual(state.hardState, hardState);
    assert.deepEqual(state.snapshot, snapshotAt(index, term));
    assert.deepEqual(state.compacted, { term, index });
    assert.deepEqual(state.runs, [{ term: term + 1, firstIndex: index + 1 }]);
    assert.equal(state.lastTime, 10 * (index + 1));
    assert.deepEqual(await run.read(index + 1, index + 1), [`${index + 1}:${term + 1}`]);
  },

  async "writes that run at the same time take effect in order"(run) {
    await run.open();
    const hardState = { currentTerm: 3, votedFor: "a", commitIndex: 1, promiseMs: 0 };
    const writes = [
      run.write({ entries: commandsFrom(1, 5, 1) }),
      run.write({ truncateFrom: 3, entries: commandsFrom(3, 6, 2) }),
      run.write({ hardState }),
      run.write({ truncateFrom: 5, entries: [command(5, 3)] }),
    ];
    await Promise.all(writes);
    const { state } = await run.again();
    assert.equal(state.lastIndex, 5);
    assert.deepEqual(state.hardState, hardState);
    assert.deepEqual(await run.read(1, 5), ["1:1", "2:1", "3:2", "4:2", "5:3"]);
  },

  async "a truncation removes entries, terms and configurations"(run) {
    await run.open();
    const changed = reconfiguration(4, 2, { learners: [] });
    await run.write({ entries: [...commandsFrom(1, 3, 1), changed, command(5, 2)] });
    await run.write({ truncateFrom: 3 });
    const { state } = await run.again();
    assert.equal(state.lastIndex, 2);
    assert.equal(state.lastTime, 20);
    assert.deepEqual(state.runs, [{ term: 1, firstIndex: 1 }]);
    assert.deepEqual(state.configurations, [emptySnapshot.configuration]);
    await run.write({ entries: [command(3, 5)] });
    assert.deepEqual(await run.read(1, 3), ["1:1", "2:1", "3:5"]);
  },

  async "reading a compacted entry rejects"(run) {
    await run.open();
    await run.write({ entries: commandsFrom(1, 10, 1) });
    await run.switchTo(snapshotAt(6, 1), { compactTo: { term: 1, index: 4 } });
    await assertRejects(run.read(4, 10), "RAFT_COMPACTED");
    assert.deepEqual(await run.read(5, 6), ["5:1", "6:1"]);
    const { state } = await run.again();
    assert.deepEqual(state.compacted, { term: 1, index: 4 });
    assert.deepEqual(state.runs, [{ term: 1, firstIndex: 5 }]);
    await assertRejects(run.read(1, 10), "RAFT_COMPACTED");
    assert.deepEqual(await run.read(5, 6), ["5:1", "6:1"]);
  },

  async "a bootstrap record survives a reopen until a later one replaces it"(run) {
    await run.open();
    await run.storage.recordBootstrap(RECORD);
    assert.deepEqual((await run.again()).bootstrap, RECORD);
    await run.storage.recordBootstrap(NEXT_RECORD);
    assert.deepEqual((await run.again()).bootstrap, NEXT_RECORD);
    await run.write({ entries: [reconfiguration(1, 1, {})] });
    const { bootstrap, state } = await run.again();
    assert.deepEqual(bootstrap, NEXT_RECORD);
    assert.equal(state.lastIndex, 1);
  },

  async "a killed process leaves all acknowledged writes, and no part of a write"({ fixture }) {
    return fixture.module
      ? killWhileWriting(fixture.module, IDENTITY)
      : "the fixture has no module";
  },

  async "a crash while a bootstrap record is replaced leaves the old or the new one"(run) {
    if (run.fixture.crash === undefined)
      return "the fixture has no crash, so no case can see a missing sync";
    await run.open();
    await run.storage.recordBootstrap(RECORD);
    const recording = run.storage.recordBootstrap(NEXT_RECORD).catch(() => undefined);
    const { bootstrap } = await run.again();
    await recording;
    return assert.deepEqual(bootstrap, bootstrap?.attempt === 1 ? RECORD : NEXT_RECORD);
  },

  async "close waits for running writes, and a second close has no effect"(run) {
    await run.open();
    let isWritten = false;
    const write = run.write({ entries: [command(1, 1)] }).then(() => (isWritten = true));
    await run.storage.close();
    // The result of the write may still be on its way through a chain of promises.
    await new Promise((resolve) => process.nextTick(resolve));
    assert.ok(isWritten, "close has resolved before a running write");
    await write;
    await run.storage.close();
    run.renew();
    assert.equal((await run.open()).state.lastIndex, 1);
  },
};

const SNAPSHOT_TESTS: Tests<Run> = {
  async "a snapshot beyond the end of the log replaces the log"(run) {
    await run.open();
    await run.write({ entries: commandsFrom(1, 5, 1) });
    const snapshot = snapshotAt(20, 3);
    await run.switchTo(snapshot);
    await run.write({ entries: [command(21, 4)] });
    const { state } = await run.again();
    assert.deepEqual(state.snapshot, snapshot);
    assert.deepEqual(state.compacted, { term: 3, index: 20 });
    assert.equal(state.lastIndex, 21);
    assert.deepEqual(state.runs, [{ term: 4, firstIndex: 21 }]);
    assert.deepEqual(state.configurations, [snapshot.configuration]);
    assert.deepEqual(await run.read(21, 21), ["21:4"]);
  },

  async "entries can be written together with the snapshot before them"(run) {
    await run.open();
    await run.write({ entries: commandsFrom(1, 5, 1) });
    await run.switchTo(snapshotAt(20, 3), { entries: commandsFrom(21, 22, 4) });
    assert.deepEqual(await run.read(21, 22), ["21:4", "22:4"]);
    assert.equal((await run.again()).state.lastIndex, 22);
    assert.deepEqual(await run.read(21, 22), ["21:4", "22:4"]);
  },

  async "a snapshot removes a conflicting log in the same write"(run) {
    await run.open();
    await run.write({ entries: commandsFrom(1, 9, 1) });
    await run.switchTo(snapshotAt(7, 2), { truncateFrom: 8, compactTo: { term: 2, index: 7 } });
    const { state } = await run.again();
    assert.deepEqual(state.compacted, { term: 2, index: 7 });
    assert.equal(state.lastIndex, 7);
    assert.equal(state.lastTime, 70);
    assert.deepEqual(state.runs, []);
  },

  async "a snapshot keeps the entries after it if the log contains its last entry"(run) {
    await run.open();
    await run.write({ entries: commandsFrom(1, 9, 1) });
    await run.switchTo(snapshotAt(7, 1));
    const { state } = await run.again();
    assert.deepEqual(state.compacted, { term: 0, index: 0 });
    assert.equal(state.lastIndex, 9);
    assert.equal((await run.read(1, 9)).length, 9);
  },

  async "a snapshot keeps a joint configuration and its log index"(run) {
    await run.open();
    const configuration = { ...CONFIGURATION, votersOutgoing: CONFIGURATION.voters };
    const snapshot = { ...snapshotAt(20, 3), configuration: { index: 17, configuration } };
    await run.switchTo(snapshot);
    const { state } = await run.again();
    assert.deepEqual(state.configurations, [{ index: 17, configuration }]);
  },

  async "a reopened storage returns the configuration of the snapshot and all later ones"(run) {
    await run.open();
    const third = reconfiguration(3, 1, { learners: [] });
    const eighth = reconfiguration(8, 1, { learners: CONFIGURATION.voters });
    await run.write({
      entries: [...commandsFrom(1, 2, 1), third, ...commandsFrom(4, 7, 1), eighth, command(9, 1)],
    });
    const expected = [third, eighth].map(({ index, configuration }) => ({ index, configuration }));
    await run.switchTo({
      ...snapshotAt(7, 1),
      configuration: { index: 3, configuration: third.configuration },
    });
    assert.deepEqual((await run.again()).state.configurations, expected);
    await run.write({ compactTo: { term: 1, index: 7 } });
    assert.deepEqual((await run.again()).state.configurations, expected);
  },

  async "the chunks of the current snapshot can be read"(run) {
    await run.open();
    const long = Buffer.alloc(MAX_CHUNK_BYTES, EVERY_BYTE);
    const more = Array.from({ length: 10 }, (_, at) => Buffer.from(`chunk ${at}`));
    const chunks = [Buffer.from("first"), Buffer.alloc(0), long, ...more];
    for (const [chunk, bytes] of chunks.entries()) {
      await run.storage.stageChunk("s", chunk, bytes);
    }
    await run.write({ snapshot: snapshotAt(5, 1, "s") });
    await run.again();
    for (const [chunk, bytes] of chunks.entries()) {
      const read = await run.storage.readChunk("s", chunk);
      // `deepEqual` can run out of memory while it describes how two large buffers differ.
      assert.ok(read !== undefined && bytes.equals(read), `chunk ${chunk} is missing or differs`);
    }
    assert.equal(await run.storage.readChunk("s", chunks.length), undefined);
  },

  async "a later read does not change a chunk of an earlier one"(run) {
    await run.open();
    for (const chunk of [0, 1]) await run.storage.stageChunk("s", chunk, Buffer.from([chunk]));
    const first = await run.storage.readChunk("s", 0);
    await run.storage.readChunk("s", 1);
    assert.deepEqual([...(first ?? [])], [0]);
  },

  async "a snapshot that was never staged has no chunks, and allows compaction"(run) {
    await run.open();
    await run.write({ entries: commandsFrom(1, 9, 1) });
    const snapshot = snapshotAt(7, 1);
    await run.write({ snapshot, compactTo: { term: 1, index: 5 } });
    assert.equal(await run.storage.readChunk(snapshot.id, 0), undefined);
    const { state } = await run.again();
    assert.deepEqual(state.snapshot, snapshot);
    assert.deepEqual(state.compacted, { term: 1, index: 5 });
    assert.equal(await run.storage.readChunk(snapshot.id, 0), undefined);
    await run.switchTo(snapshotAt(8, 1));
    assert.equal((await run.again()).state.snapshot.id, snapshotAt(8, 1).id);
  },

  async "two snapshots can be staged at the same time"(run) {
    await run.open();
    const stage = (id: string, chunk: number): Promise<void> =>
      run.storage.stageChunk(id, chunk, Buffer.from(`${id}${chunk}`));
    const textOf = async (id: string, chunk: number): Promise<string> =>
      Buffer.from((await run.storage.readChunk(id, chunk)) ?? "none").toString();
    for (const chunk of [0, 1]) for (const id of ["a", "b"]) await stage(id, chunk);
    await run.write({ snapshot: snapshotAt(5, 1, "a") });
    await stage("b", 2);
    assert.deepEqual(await Promise.all([textOf("a", 1), textOf("b", 1)]), ["a1", "b1"]);
    await run.write({ snapshot: snapshotAt(9, 1, "b") });
    await run.again();
    assert.deepEqual(await Promise.all([0, 1, 2].map((at) => textOf("b", at))), ["b0", "b1", "b2"]);
  },

  async "a snapshot that never became current is discarded by the next open"(run) {
    await run.open();
    await run.switchTo(snapshotAt(5, 1));
    await run.storage.stageChunk("staged", 0, Buffer.from("bytes"));
    const { state } = await run.again();
    assert.equal(state.snapshot.id, "snapshot-5");
    assert.equal(await run.storage.readChunk("staged", 0), undefined);
    assert.notEqual(await run.storage.readChunk("snapshot-5", 0), undefined);
  },

  async "chunk 0 discards the chunks that were staged before"(run) {
    await run.open();
    for (const chunk of [0, 1, 2]) await run.storage.stageChunk("s", chunk, Buffer.from("old"));
    await run.storage.stageChunk("s", 0, Buffer.from("new"));
    assert.equal(await run.storage.readChunk("s", 1), undefined);
    await run.write({ snapshot: snapshotAt(5, 1, "s") });
    await run.again();
    assert.equal(Buffer.from((await run.storage.readChunk("s", 0)) ?? "").toString(), "new");
    assert.equal(await run.storage.readChunk("s", 1), undefined);
  },

  async "dropping a staged snapshot keeps another one"(run) {
    await run.open();
    for (const id of ["a", "b"]) await run.storage.stageChunk(id, 0, Buffer.from(id));
    await run.storage.dropSnapshot("a");
    assert.equal(await run.storage.readChunk("a", 0), undefined);
    assert.notEqual(await run.storage.readChunk("b", 0), undefined);
  },

  async "dropping an old snapshot keeps the current one"(run) {
    await run.open();
    await run.switchTo(snapshotAt(5, 1));
    await run.switchTo(snapshotAt(9, 1));
    assert.notEqual(await run.storage.readChunk("snapshot-5", 0), undefined);
    await run.storage.dropSnapshot("snapshot-5");
    await run.storage.dropSnapshot("never heard of");
    assert.equal(await run.storage.readChunk("snapshot-5", 0), undefined);
    assert.notEqual(await run.storage.readChunk("snapshot-9", 0), undefined);
    await run.again();
    assert.notEqual(await run.storage.readChunk("snapshot-9", 0), undefined);
  },
};

/** An open storage of the fixture, with helpers to write and to reopen it. */
class Run {
  readonly fixture: StorageFixture;
  #storage: Storage | undefined;
  #sequence = 0;

  constructor(fixture: StorageFixture) {
    this.fixture = fixture;
  }

  /** Is created when a case needs it. Some databases open their files at once, and only a storage that was opened closes them. */
  get storage(): Storage {
    return (this.#storage ??= this.fixture.create());
  }

  async close(): Promise<void> {
    await this.#storage?.close();
  }

  async open(identity: StorageIdentity = IDENTITY): Promise<OpenedStorage> {
    return await this.storage.open(identity);
  }

  write(fields: Partial<Omit<Write, "sequence">>): Promise<void> {
    this.#sequence += 1;
    return this.storage.write({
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
    await (this.fixture.crash?.() ?? this.close());
    this.renew();
    return await this.open(identity);
  }

  /** Replaces the storage with a new one on the same data. */
  renew(): void {
    this.#storage = undefined;
    this.#sequence = 0;
  }

  create(): Storage {
    return this.fixture.create();
  }

  /** Reads entries and returns `index:term` of each. */
  async read(from: number, to: number): Promise<readonly string[]> {
    return (await this.entries(from, to)).map(({ index, term }) => `${index}:${term}`);
  }

  /** Reads a whole range. One call of the storage may return only its first entries. */
  async entries(from: number, to: number): Promise<readonly Entry[]> {
    const all: Entry[] = [];
    while (from + all.length <= to) {
      const some = await this.storage.readEntries({ from: from + all.length, to, maxBytes: 1e6 });
      assert.ok(some.length > 0, `the entry ${from + all.length} is missing`);
      all.push(...some);
    }
    return all;
  }

  async switchTo(snapshot: SnapshotMeta, fields: Partial<Write> = {}): Promise<void> {
    await this.storage.stageChunk(snapshot.id, 0, Buffer.from(snapshot.id));
    await this.write({ ...fields, snapshot });
  }
}
