/** Tests of the calls of a queue that send several commands, and fail between two of them. */

import { expect, test, vi } from "vitest";
import { partsOf } from "../../../../src/store/client/client.ts";
import { testCluster } from "../../../../src/store/testing/index.ts";

test.each([
  ["empty", "waiting"],
  ["destroy", "waiting"],
  ["redrive", "dead"],
  ["deleteDeadLetters", "dead"],
] as const)("%s is rejected only as long as it has changed nothing", async (method, state) => {
  await using db = await testCluster();
  const queue = db.queue<string>("q");
  // A command stops at 1 MiB.
  await queue.enqueueMany(Array.from({ length: 100 }, () => ({ data: "x".repeat(16_000) })));
  if (state === "dead") {
    void queue.work((job) => job.deadLetter("it fails"));
    await db.advance(0);
    await queue.pause();
  }
  const { calls } = partsOf(db);
  const [propose, stop] = [calls.propose.bind(calls), new AbortController()];

  const early = queue[method]({ signal: AbortSignal.abort() });
  await expect(early).rejects.toMatchObject({ code: "RAFT_ABORTED", outcome: "rejected" });
  vi.spyOn(calls, "propose").mockImplementation((...all) =>
    propose(...all).finally(() => stop.abort()),
  );
  const late = queue[method]({ signal: stop.signal });

  await expect(late).rejects.toMatchObject({ code: "RAFT_ABORTED", outcome: "unknown" });
});
