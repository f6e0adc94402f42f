/** Tests of the jobs that a member keeps only in memory, and of the short form of claims. */

import { expect, test } from "vitest";
import { STORE_BOUNDS } from "../../../../src/store/protocol/bounds.ts";
import type { ClaimedJob } from "../../../../src/store/jobs/protocol/jobs.ts";
import { packNews, unpackNews } from "../../../../src/store/jobs/protocol/packed-claims.ts";
import { countingTables } from "../../support/counting-tables.ts";
import { QueueStore } from "../../support/queue-store.ts";

const data = JSON.stringify("x".repeat(16_000));

test("jobs reach their table before their data exceeds the limit of the drafts", async () => {
  const counted = countingTables();
  const written = new Set<string>();
  const store = new QueueStore({
    ...counted.tables,
    table(name, codec) {
      const table = counted.tables.table(name, codec);
      if (name !== "jobs") return table;
      return { ...table, set: (key, value) => (written.add(key), table.set(key, value)) };
    },
  });
  let mostUnwritten = 0;

  for (let count = 1; count <= 600; count += 1) {
    await store.enqueue(`job ${count}`, { data });
    mostUnwritten = Math.max(mostUnwritten, count - written.size);
  }

  expect(mostUnwritten).toBeGreaterThan(10);
  expect(mostUnwritten * data.length).toBeLessThan(STORE_BOUNDS.draftBytes);
});

test("packed claims keep every field in which a job differs from the one before it", () => {
  const usual = { key: undefined, attempt: 1, retries: [1, 2, 3] };
  const others = [{}, {}, { attempt: 2 }, {}, { cause: "c" }, { cause: "c" }, {}, { key: "k" }];
  const jobs = others.map((fields, claim) => {
    const own = { claim, id: `${claim}`, data: `[${claim}]`, identity: `q ${claim}` };
    return { ...own, ...usual, ...fields } as unknown as ClaimedJob;
  });

  const news = packNews<Parameters<typeof packNews>[0]>({ jobs });

  expect(news.packed?.filter((each) => Array.isArray(each)).map(([claim]) => claim)).toEqual([
    1, 5,
  ]);
  expect(unpackNews(news).jobs).toStrictEqual(jobs);
});
