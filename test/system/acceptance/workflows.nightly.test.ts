/** Tests workflows with real workers and members that are killed and paused. */

import { json } from "node:stream/consumers";
import { setTimeout as delay } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import { connect } from "../../../src/index.ts";
import { MemberClient } from "../../../src/raft/client/member-client.ts";
import { overviewOf } from "../../../src/store/state/snapshot-records.ts";
import { leaderAfter, runningCluster, temporaryFolder, TIMING } from "../../tools/cli/support.ts";
import { Applications } from "./applications.ts";
import { serve } from "./serve.ts";

const PROGRAM = new URL("workflow-worker.mjs", import.meta.url);
/** Maximum duration of each wait, also on a busy host. */
const LONG_TIMEOUT_MS = 60_000;
const longTimeout = { timeoutMs: LONG_TIMEOUT_MS };

/** The request of a step. `seen` has the results, winners and signals that its attempt has got so far. */
interface Call {
  readonly application: number;
  readonly id: string;
  readonly seen: readonly unknown[];
}

async function start(server: string) {
  const cluster = await runningCluster(await temporaryFolder(), TIMING);
  onTestFinished(() => cluster.stop());
  const { endpoints } = cluster;
  const workers = new Applications(PROGRAM, { server, ttlMs: 2_000, endpoints });
  for (const worker of [1, 2, 3]) workers.start(worker);
  const db = connect({ endpoints });
  onTestFinished(() => db.close());
  return { cluster, workers, db };
}

test("150 workflows write once and see the same results, while workers and leaders are killed and a worker is paused", async () => {
  const calls: Call[] = [];
  let onCall: ((call: Call) => void) | undefined;
  const server = await serve((request, response) => {
    const answer = (call: unknown): void => {
      const number = calls.push(call as Call);
      onCall?.(call as Call);
      setTimeout(() => response.end(`${number}`), (number * 37) % 60);
    };
    json(request).then(answer, () => response.destroy());
  });
  const { cluster, workers, db } = await start(server);
  const queue = db.queue("orders");
  await queue.configure({ maxAttempts: 20, backoff: { baseMs: 100, maxMs: 500 } });
  const counts: Record<string, number> = {};
  const order = async (number: number): Promise<void> => {
    const [id, isDeclined] = [`${number}`, number % 3 === 0];
    for (const name of ["reserve", "left", "right", isDeclined ? "release" : "book"])
      counts[`count/${id}/${name}`] = 1;
    await queue.enqueue(isDeclined, { id, ...longTimeout });
    for (const part of ["first", "first", "second"]) {
      await delay((number % 5) * 50);
      expect(await queue.send(id, "paid", part, { id: part, ...longTimeout })).toBe(true);
    }
    const end = await queue.result(id, longTimeout).then(() => "booked", String);
    expect(end).toContain(isDeclined ? "was undone: declined" : "booked");
  };
  /** Hits a worker in the middle of a step. The other workers can only finish its orders after its lease has ended. */
  const disturb = async (round: number, orders: Promise<unknown>): Promise<void> => {
    const application = await new Promise<number>((resolve) => {
      onCall = (call) => call.seen.length >= round % 3 && resolve(call.application);
    });
    workers.signal(application, round === 2 ? "SIGSTOP" : "SIGKILL");
    if (round % 2 === 1) {
      const { id, term } = await leaderAfter(cluster, 0, LONG_TIMEOUT_MS);
      await cluster.member(id).kill();
      await leaderAfter(cluster, term, LONG_TIMEOUT_MS);
      await cluster.launch(id);
    }
    await orders;
    workers.signal(application, "SIGCONT");
  };

  for (let round = 0; round < 6; round += 1) {
    const orders = Promise.all(Array.from({ length: 25 }, (_, at) => order(25 * round + at)));
    await Promise.all([orders, disturb(round, orders)]);
  }
  await workers.stop(LONG_TIMEOUT_MS);

  expect(workers.problems).toEqual([]);
  expect(calls.length, "each fault repeats a step").toBeGreaterThanOrEqual(4 * 150 + 6);
  for (const { id, seen } of calls) {
    const all = calls.find((each) => each.id === id && each.seen.length === 4)?.seen;
    expect([all?.slice(0, seen.length), all?.[3]]).toEqual([seen, ["first", "second"]]);
  }
  const { entries } = await db.range({ prefix: "count/", limit: 1_000 });
  expect(Object.fromEntries(entries.map(({ key, value }) => [key, value]))).toEqual(counts);
  // Finished workflows keep their journals until the queue has no room for them.
  await queue.configure({ keep: { bytes: 1 } }, longTimeout);
  const member = MemberClient.connect(cluster.endpoints[0] ?? "");
  onTestFinished(() => member.close());
  const backup = await member.backup();
  const left = (await overviewOf(() => backup.chunks)).counts;
  expect(
    ["jobs", "dead-letters", "journals", "signal-ids"].filter((table) => left.get(table)),
  ).toEqual([]);
});

test("none of 1,000 workflows stays asleep if its signal is sent 0 to 4 ms after its start", async () => {
  const { db, workers } = await start("");
  const queue = db.queue("early");

  // Few run at a time, so that each starts at once, and its signal meets its first attempt.
  const lanes = [0, 1, 2, 3].map(async (lane) => {
    for (let number = lane; number < 1_000; number += 4) {
      const { id } = await queue.enqueue(null, longTimeout);
      if (number % 5 > 0) await delay(number % 5);
      await queue.send(id, "go", number, longTimeout);
      expect(await queue.result(id, longTimeout)).toBe(number);
    }
  });
  await Promise.all(lanes);

  expect(workers.problems).toEqual([]);
});
