/** Tests the batches of `LevelTableStore`, which uses one native batch of classic-level again and again. */

import { expect, onTestFinished, test } from "vitest";
import { LevelTableStore } from "../../src/tables/leveldb/level.ts";
import type { TableChange } from "../../src/tables/records.ts";
import { temporaryFolder } from "../tools/cli/support.ts";

const NO_SYNC = { sync: false };

async function openStore(): Promise<LevelTableStore> {
  const store = new LevelTableStore(await temporaryFolder());
  await store.open({ isNew: true });
  onTestFinished(() => store.close());
  return store;
}

/** Returns so many changes that the store needs several turns for them. */
function many(prefix: string): TableChange[] {
  return Array.from({ length: 2000 }, (_, n) => [`${prefix}${n}`, Uint8Array.of(1)]);
}

async function keysOf(store: LevelTableStore): Promise<string[]> {
  const keys: string[] = [];
  for await (const page of store.pages({ start: "a", end: "z", reverse: false }))
    keys.push(...page.map(([key]) => key));
  return keys;
}

test("a batch repeats no change of an earlier batch, whether that was written or has failed", async () => {
  const store = await openStore();
  function* failing(): Generator<TableChange> {
    yield* many("failed");
    throw new Error("no more changes");
  }
  await store.batch(many("cleared"), NO_SYNC);
  await store.clear({ start: "a", end: "z" });
  await expect(store.batch(failing(), NO_SYNC)).rejects.toThrow("no more changes");

  await store.batch([["last", Uint8Array.of(1)]], NO_SYNC);

  expect(await keysOf(store)).toEqual(["last"]);
});

test("a batch writes nothing of another batch that is still being filled", async () => {
  const store = await openStore();
  await store.batch([], NO_SYNC);
  let seen: Uint8Array | undefined;
  const short = { isWritten: false };
  function* long(): Generator<TableChange> {
    for (let n = 0; !short.isWritten; n += 1) yield [`long${n % 10}`, Uint8Array.of(1)];
    seen = store.get("long0");
  }

  const writing = store.batch(long(), NO_SYNC);
  await store.batch([["short", Uint8Array.of(1)]], NO_SYNC);
  short.isWritten = true;
  await writing;

  expect(seen).toBeUndefined();
  expect(await keysOf(store)).toHaveLength(11);
});

test("a batch that is being filled when the store closes is rejected, and the store can write after it is opened again", async () => {
  const store = await openStore();
  await store.batch([], NO_SYNC);

  const writing = store.batch(many("late"), NO_SYNC).catch((error: unknown) => error);
  await store.close();
  await store.open({ isNew: false });
  await store.batch([["next", Uint8Array.of(1)]], NO_SYNC);

  expect(await writing).toMatchObject({ code: "RAFT_STORAGE_FAILED" });
  expect(await keysOf(store)).toEqual(["next"]);
});
