/** Tests of the events that wake parked jobs. */

import { expect, test } from "vitest";
import { defineModule, table } from "../../../../src/index.ts";
import { STORE_BOUNDS } from "../../../../src/store/protocol/bounds.ts";
import { releaseOf } from "../../../../src/store/releases/protocol.ts";
import { QueueStore } from "../../support/queue-store.ts";

const users = table<{ mail: string }>().unique("byMail", "mail");
const release = releaseOf([defineModule("m", { tables: { users }, commands: {} })]);
const indexes = release.indexes.map((each) => ({
  ...each,
  isEnforced: true,
  awaitsMigration: false,
}));
const parked = (claim: number) =>
  ({ type: "parked", claim, reason: "r", isMismatch: false }) as const;

test("a release that begins during an attempt wakes its job once", async () => {
  const queues = new QueueStore();
  const worker = await queues.worker();
  await queues.enqueue("a");

  await queues.store.apply({ type: "begin-release", release, indexes });
  await queues.finish(worker, parked(1));
  await queues.pass(1);

  expect(await queues.claimed(worker)).toMatchObject([{ claim: 2, attempt: 1 }]);
  await queues.finish(worker, parked(2));
  await queues.pass(3_600_000);
  expect(await queues.status()).toMatchObject({ parked: 1, running: 0 });
});

test("an index that becomes ready wakes parked jobs in bounded steps", async () => {
  const queues = new QueueStore(undefined, { ...STORE_BOUNDS, jobsPerCommand: 2 });
  await queues.store.apply({ type: "put", key: "m/users/ann", value: { json: '{"mail":"a"}' } });
  await queues.store.apply({ type: "begin-release", release, indexes });
  const worker = await queues.worker();
  for (const claim of [1, 2, 3, 4]) {
    await queues.pass(100);
    await queues.enqueue(`job ${claim}`);
    const operations = [
      { type: "put", key: "m/users/bob", value: { json: '{"mail":"b"}' } } as const,
    ];
    const ends = [{ type: "done", claim, operations } as const];
    expect(await queues.store.apply({ type: "finish", ...worker, ends })).toMatchObject({
      ends: [{ mustPark: true }],
    });
    await queues.finish(worker, parked(claim));
  }

  await queues.store.apply({ type: "build-index", id: "m/#1/" });

  for (const running of [2, 4]) {
    await queues.pass(100);
    expect(await queues.status()).toMatchObject({ running, parked: 4 - running });
  }
});

test("busy workers that take turns do not keep a parked workflow from one of them", async () => {
  const queues = new QueueStore();
  const [mismatched, fitting] = [
    await queues.worker({ concurrency: 1 }),
    await queues.worker({ concurrency: 1 }),
  ];
  for (const id of "abcdefgh") await queues.enqueue(id);
  await queues.finish(mismatched, { ...parked(1), isMismatch: true });

  await queues.finish(fitting, { type: "done", claim: 1, operations: [] });
  await queues.finish(mismatched, { type: "done", claim: 2, operations: [] });
  await queues.finish(fitting, { type: "done", claim: 2, operations: [] });

  expect(await queues.claimed(fitting)).toMatchObject([{ id: "a" }]);
});
