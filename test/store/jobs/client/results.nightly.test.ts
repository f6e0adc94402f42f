/** Tests the results of thousands of jobs. */

import { expect, test } from "vitest";
import { testCluster } from "../../../../src/store/testing/test-cluster.ts";

test("the callers of 3,000 jobs get their results although the queue keeps none", async () => {
  await using db = await testCluster();
  const queue = db.queue<number>("q");
  await queue.configure({ keep: { jobs: 0 } });
  const numbers = Array.from({ length: 3_000 }, (_, at) => at);
  await queue.enqueueMany(numbers.map((data) => ({ data, id: `${data}` })));
  void queue.work(({ data }) => data, { concurrency: 1_000 });

  const results = await Promise.all(numbers.map((id) => queue.result(`${id}`)));

  expect(results).toEqual(numbers);
  await db.advance(20_000);
  expect(await queue.get("2999")).toBeUndefined();
});
