/**
 * Conformance suite for implementations of `Storage`.
 *
 * Each case starts with empty data. `run.again()` reopens the data, after a crash if the fixture can simulate one. All writes
 * that have resolved must then be there.
 */

import assert from "node:assert/strict";
import type { FoundingRecord } from "../core/founding.ts";
import type { Entry } from "../core/types.ts";
import { emptySnapshot } from "../interfaces/storage.ts";
import { assertRejects, casesOf } from "./conformance.ts";
import type { ConformanceCase, Tests } from "./conformance.ts";
import {
  command,
  commandsFrom,
  CONFIGURATION,
  EVERY_BYTE,
  plain,
  reconfiguration,
  snapshotAt,
} from "./samples.ts";
import { SNAPSHOT_TESTS } from "./storage-snapshot-tests.ts";
import { IDENTITY, Run } from "./storage-world.ts";
import type { StorageFixture } from "./storage-world.ts";

export type { StorageFixture };

/** Returns the cases. */
export function storageConformance(
  createFixture: () => Promise<StorageFixture>,
): readonly ConformanceCase[] {
  return casesOf("storage", { ...LOG_TESTS, ...SNAPSHOT_TESTS }, async (test) => {
    const fixture = await createFixture();
    const run = new Run(fixture);
    try {
      await test(run);
    } finally {
      await run.storage.close();
      await fixture.dispose();
    }
  });
}

const RECORD: FoundingRecord = {
  clusterUid: "first",
  attempt: 1,
  members: [
    { id: "a/1", address: "localhost:1" },
    { id: "ü/2", address: "[::1]:2" },
  ],
};
const NEXT_RECORD: FoundingRecord = {
  clusterUid: "second",
  attempt: 2,
  members: [{ id: "a/1", address: "localhost:3" }],
};

const LOG_TESTS: Tests<Run> = {
  async "new data holds an empty log without members"(run) {
    const { state, storeId, founding } = await run.open();
    assert.equal(storeId, "store-a");
    assert.equal(founding, undefined);
    assert.deepEqual(state.hardState, { currentTerm: 0, votedFor: undefined, commitIndex: 0 });
    assert.deepEqual(state.compacted, { term: 0, index: 0 });
    assert.equal(state.lastIndex, 0);
    assert.deepEqual(state.runs, []);
    assert.deepEqual(state.snapshot, emptySnapshot);
    assert.deepEqual(state.configurations, [emptySnapshot.configuration]);
  },

  async "the store id never changes"(run) {
    await run.open();
    const { storeId } = await run.again({ ...IDENTITY, newStoreId: "other" });
    assert.equal(storeId, "store-a");
  },

  async "data of another cluster, member or state machine is refused"(run) {
    await run.open();
    await assertRejects(run.again({ ...IDENTITY, clusterId: "other" }), "RAFT_WRONG_CLUSTER");
    run.renew();
    await assertRejects(run.open({ ...IDENTITY, name: "b" }), "RAFT_WRONG_NODE");
    run.renew();
    await assertRejects(
      run.open({ ...IDENTITY, stateMachine: "other" }),
      "RAFT_WRONG_STATE_MACHINE",
    );
    run.renew();
    await run.open();
  },

  async "a second storage on open data is refused"(run) {
    await run.open();
    const second = run.create();
    await assertRejects(second.open(IDENTITY), "RAFT_LOCKED");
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
    await run.write({ hardState: { currentTerm: 3, votedFor: "b", commitIndex: 0 } });
    const first = (await run.again()).state;
    assert.deepEqual(first.hardState, { currentTerm: 3, votedFor: "b", commitIndex: 0 });
    await run.write({ hardState: { currentTerm: 4, votedFor: undefined, commitIndex: 0 } });
    const second = (await run.again()).state;
    assert.deepEqual(second.hardState, { currentTerm: 4, votedFor: undefined, commitIndex: 0 });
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
    const read = await run.storage.readEntries({ from: 1, to: 5, maxBytes: 1_000_000 });
    assert.deepEqual(plain(read), plain(entries));
  },

  async "a read respects its size limit but returns at least one entry"(run) {
    await run.open();
    await run.write({ entries: commandsFrom(1, 50, 1) });
    await run.write({ entries: commandsFrom(51, 60, 1) });
    assert.deepEqual(await run.read(49, 52), ["49:1", "50:1", "51:1", "52:1"]);
    assert.deepEqual(await run.read(3, 60, 1), ["3:1"]);
    const some = await run.read(48, 60, 200);
    assert.ok(some.length >= 1 && some.length < 13);
    assert.equal(some[0], "48:1");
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

  async "integers of more than 32 bits survive a reopen"(run) {
    const [index, term] = [2 ** 40, 2 ** 41 + 1];
    const hardState = { currentTerm: term + 1, votedFor: "a", commitIndex: index };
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
    const writes = [
      run.write({ entries: commandsFrom(1, 5, 1) }),
      run.write({ truncateFrom: 3, entries: commandsFrom(3, 6, 2) }),
      run.write({ hardState: { currentTerm: 3, votedFor: "a", commitIndex: 1 } }),
      run.write({ truncateFrom: 5, entries: [command(5, 3)] }),
    ];
    await Promise.all(writes);
    const { state } = await run.again();
    assert.equal(state.lastIndex, 5);
    assert.deepEqual(state.hardState, { currentTerm: 3, votedFor: "a", commitIndex: 1 });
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
    assert.deepEqual(await run.read(1, 9), ["1:1", "2:1", "3:5"]);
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

  async "a founding record survives a reopen until a later one replaces it"(run) {
    await run.open();
    await run.storage.recordFounding(RECORD);
    assert.deepEqual((await run.again()).founding, RECORD);
    await run.storage.recordFounding(NEXT_RECORD);
    assert.deepEqual((await run.again()).founding, NEXT_RECORD);
    await run.write({ entries: [reconfiguration(1, 1, {})] });
    const { founding, state } = await run.again();
    assert.deepEqual(founding, NEXT_RECORD);
    assert.equal(state.lastIndex, 1);
  },

  async "a crash while a founding record is replaced leaves the old or the new one"(run) {
    await run.open();
    await run.storage.recordFounding(RECORD);
    const recording = run.storage.recordFounding(NEXT_RECORD).catch(() => undefined);
    const { founding } = await run.again();
    await recording;
    assert.deepEqual(founding, founding?.attempt === 1 ? RECORD : NEXT_RECORD);
  },

  async "close waits for running writes, and a second close has no effect"(run) {
    await run.open();
    let isWritten = false;
    const write = run.write({ entries: [command(1, 1)] }).then(() => (isWritten = true));
    await run.storage.close();
    assert.ok(isWritten);
    await write;
    await run.storage.close();
    run.renew();
    assert.equal((await run.open()).state.lastIndex, 1);
  },
};
