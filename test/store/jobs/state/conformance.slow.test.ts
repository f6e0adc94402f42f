/** Tests that members have the same queues after batches of any size, snapshots and restarts. */

import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { systemClock } from "../../../../src/raft/interfaces/clock.ts";
import type { AppliedCommand } from "../../../../src/raft/interfaces/state-machine.ts";
import { encodeCommand, stamped } from "../../../../src/store/protocol/commands.ts";
import type { StoreCommand } from "../../../../src/store/protocol/commands.ts";
import { DEFAULT_SETTINGS, type JobEnd } from "../../../../src/store/jobs/protocol/jobs.ts";
import { StoreMachine } from "../../../../src/store/member/state-machine.ts";
import { durableTables } from "../../../../src/tables/durable.ts";
import { withoutWait } from "../../../support/waits.ts";
import { TestDisk } from "../../../tables/support.ts";
import { samplesOf } from "../../support/histories.ts";
import { quickConformance } from "../../../support/conformance.ts";

/** The first commands create a lease with two workers. */
const LEASE = 1;
const SETUP: readonly StoreCommand[] = [
  { type: "grant-lease", ttlMs: 2_000, host: "host", process: 1 },
  { type: "work", lease: LEASE, request: 1, queue: "q", concurrency: 2 },
  { type: "work", lease: LEASE, request: 2, queue: "q", concurrency: 3 },
  { type: "subscribe", topic: "t", queue: "q", isSubscribed: true },
  { type: "configure-queue", queue: "q", ...DEFAULT_SETTINGS, maxAttempts: 2, baseMs: 1 },
];

/** An operation that is always refused. */
const REFUSED = {
  type: "compare-and-set",
  key: "n",
  expected: { type: "index", modifiedIndex: 1 },
  value: 1,
} as const;

const id = fc.constantFrom("a", "b", "c", "d");
const request = fc.constantFrom(1, 2);
const enqueue = fc.record({
  type: fc.constant("enqueue" as const),
  queue: fc.constant("q"),
  id,
  data: fc.constantFrom("1", "2"),
  key: fc.constantFrom(undefined, "k"),
  delayMs: fc.constantFrom(undefined, 5),
});
const end: fc.Arbitrary<JobEnd> = fc.record({
  claim: fc.integer({ min: 1, max: 12 }),
  type: fc.constantFrom("done", "failed", "dead", "returned"),
  operations: fc.array(enqueue, { maxLength: 2 }),
  reason: fc.constant("r"),
  isFinal: fc.boolean(),
});
const command: fc.Arbitrary<StoreCommand> = fc.oneof(
  { weight: 5, arbitrary: enqueue },
  {
    weight: 2,
    arbitrary: fc.record({
      type: fc.constant("publish" as const),
      topic: fc.constant("t"),
      id,
      data: id,
    }),
  },
  {
    weight: 6,
    arbitrary: fc.record({
      type: fc.constant("finish" as const),
      lease: fc.constant(LEASE),
      request,
      ends: fc.array(end, { maxLength: 3 }),
    }),
  },
  fc.record({ type: fc.constant("leave" as const), lease: fc.constant(LEASE), request }),
  fc.record({ type: fc.constant("delete-job" as const), queue: fc.constant("q"), id }),
  fc.record({
    type: fc.constant("delete-dead-letters" as const),
    queue: fc.constant("q"),
    withProgress: fc.constant(false),
    after: fc.nat(2),
    until: fc.constantFrom(undefined, 3),
  }),
  fc.record({
    type: fc.constant("redrive" as const),
    queue: fc.constant("q"),
    id: fc.constant(undefined),
  }),
  fc.record({
    type: fc.constant("transaction" as const),
    when: fc.constant([]),
    then: fc.array(fc.oneof(enqueue, fc.constant(REFUSED)), {
      maxLength: 3,
    }),
    else: fc.constant([]),
  }),
);

const queries = [
  { type: "worker", lease: LEASE, request: 1, after: 0 },
  { type: "worker", lease: LEASE, request: 2, after: 0 },
  { type: "jobs", queue: "q", after: undefined, limit: 1_000 },
  { type: "dead-letters", queue: "q", after: 0, wait: false },
  { type: "queues", after: undefined, limit: 1_000 },
] as const;

function payloadsOf(commands: readonly StoreCommand[]): readonly Uint8Array[] {
  // Without a stamp, the dates in answers would depend on the clock.
  return [...SETUP, ...commands].map((each) => stamped(encodeCommand(each), 0));
}

describe("conformance of queues", async () => {
  const commandsOf = await samplesOf(command, 60);
  const cases = quickConformance({
    create() {
      const machine = new StoreMachine();
      return {
        apply: (commands: readonly AppliedCommand[]) => machine.apply(commands),
        async query(query: (typeof queries)[number]) {
          // Only a leader shows the jobs of workers.
          machine.onLeading(Number.MAX_SAFE_INTEGER);
          return withoutWait(await machine.query(query), { type: "worker", jobs: [] });
        },
        snapshot: () => machine.snapshot(),
        restore: (chunks: AsyncIterable<Uint8Array>) => machine.restore(chunks),
      };
    },
    commands: (seed) => payloadsOf(commandsOf(seed)),
    queries: () => queries,
  });
  for (const { name, run } of cases)
    test(`conformance of queues: ${name}`, () => expect(run()).resolves.toBeUndefined());
});

async function bytesOf(machine: StoreMachine): Promise<Buffer> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of machine.snapshot()) chunks.push(chunk);
  return Buffer.concat(chunks);
}

test("a member that restarts with its tables has the same queues as one that has applied all commands", async () => {
  const commands = fc.array(command, { maxLength: 60, size: "max" });
  const steps = fc.array(fc.tuple(fc.nat(20), fc.nat(5)), { maxLength: 4 });
  await fc.assert(
    fc.property(commands, steps, async (history, restarts) => {
      const entries = payloadsOf(history).map((payload, at): AppliedCommand => {
        return { index: at + 1, term: 1, time: 20 * at, payload };
      });
      const expected = new StoreMachine();
      await expected.apply(entries);
      const disk = new TestDisk();
      let last: Buffer = Buffer.alloc(0);
      for (const [flushed, lost] of [...restarts, [entries.length, 0] as const]) {
        const machine = new StoreMachine(durableTables(disk.store(), systemClock));
        const start = (await machine.durable?.open("log")) ?? 0;
        const batch = entries.slice(start, start + flushed);
        await machine.apply(batch);
        await machine.durable?.flush(start + batch.length, []);
        await machine.apply(entries.slice(start + flushed, start + flushed + lost));
        last = await bytesOf(machine);
        disk.crash();
      }
      expect(last.equals(await bytesOf(expected))).toBe(true);
    }),
    { numRuns: 60 },
  );
});
