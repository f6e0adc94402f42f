/** Tests that a short page reads only its own rows from the disk. */

import { expect, onTestFinished, test, vi } from "vitest";
import { defineModule, table } from "../../../src/index.ts";
import { systemClock } from "../../../src/raft/interfaces/clock.ts";
import { durableTables } from "../../../src/tables/durable.ts";
import { LevelTableStore } from "../../../src/tables/leveldb/level.ts";
import { memoryTables } from "../../../src/tables/memory.ts";
import type { Tables } from "../../../src/raft/interfaces/tables.ts";
import { plainCodec } from "../../../src/store/state/record-codecs.ts";
import { temporaryFolder } from "../../tools/cli/support.ts";
import { World } from "../support/world.ts";

const people = defineModule("people", {
  tables: { users: table<{ age: number }>().index("byAge", "age") },
  queries: {
    byKey: ({ users }) => users.range({ limit: 10 }),
    byAge: ({ users }) => users.byAge.range({ limit: 10 }),
  },
});

test("a page by key or by index tells its table how many records it needs", async () => {
  const expected: (number | undefined)[] = [];
  const spied = (tables: Tables): Tables => {
    const open = tables.table.bind(tables);
    tables.table = (name, codec) => {
      const opened = open(name, codec);
      const range = opened.range.bind(opened);
      opened.range = (keys) => (expected.push(keys?.expected), range(keys));
      return opened;
    };
    return tables;
  };
  const world = await World.start({}, () => ({
    modules: [people],
    tables: spied(memoryTables()),
  }));
  onTestFinished(async () => {
    await world.stop();
  });
  const [client, { clock }] = [world.client("n1"), world.cluster];
  await clock.settle(client.waitForRelease());
  const [users, { byKey, byAge }] = [client.table(people, "users"), client.use(people)];
  await clock.settle(users.put("ann", { age: 30 }));
  expected.length = 0;

  const pages = [users.range({ limit: 10 }), users.byAge.range({ limit: 10 }), byKey(), byAge()];
  await clock.settle(Promise.all(pages));

  // One more record shows whether another page follows.
  expect(expected).toEqual([11, 11, 11, 11]);
});

test("a table in LevelDB decodes only the records that its caller expects to read", async () => {
  const tables = durableTables(new LevelTableStore(await temporaryFolder()), systemClock);
  const codec = { ...plainCodec<number>() };
  const decode = vi.spyOn(codec, "decode");
  const numbers = tables.table("numbers", codec);
  await tables.durable?.open("log");
  onTestFinished(() => tables.durable?.close());
  for (let n = 0; n < 300; n += 1) numbers.set(`${1000 + n}`, n);
  await tables.durable?.flush(1, []);

  for await (const [, n] of numbers.range({ expected: 11 })) if (n === 10) break;

  expect(decode).toHaveBeenCalledTimes(11);
});
