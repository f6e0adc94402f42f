/**
 * Tests of callbacks that call their node: completion handlers, state machines and queries. Each call gets one outcome.
 */

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { nameOf } from "../../../src/core/bootstrap.ts";
import type { RaftError } from "../../../src/raft/errors.ts";
import { RaftNode } from "../../../src/raft/node/node.ts";
import { memoryStorage } from "../../../src/raft/storage/memory.ts";
import { MemoryNetwork } from "../../../src/raft/transport/memory.ts";
import { Cluster } from "../../support/cluster.ts";
import { Journal } from "../../support/journal.ts";
import { bytes, Wire } from "./support/outcome.ts";
import { withMethods } from "./support/storage.ts";
import { ReentrantMachine, SlowClock } from "./support/reentrant-machine.ts";
import type { ApplyMs, Kind, Question, Reply } from "./support/reentrant-machine.ts";

test("a completion handler can stop a node that is already stopping, without a second stopped event", async () => {
  const cluster = await Cluster.start({ size: 1 });
  const leader = await cluster.leader();
  const events: string[] = [];
  leader.on("stopped", () => events.push("stopped"));
  const failed = (token: number): void => {
    events.push(`${token} as ${leader.status().role}`);
    void leader.stop();
  };
  for (const token of [0, 1])
    leader.submit(bytes("x"), { completed: () => undefined, failed }, token);
  await cluster.clock.settle(leader.stop());
  await cluster.clock.advance(10);

  expect(events).toEqual(["0 as follower", "1 as follower", "stopped"]);
});

test("a node that is stopped during a turn sets no more timers", async () => {
  const cluster = Cluster.prepare();
  const { node } = await cluster.boot("n1");
  let stopped: Promise<void> | undefined;
  const failed = (): void => void (stopped = node.stop());
  // The command is refused in the first turn, which would otherwise set the election timer.
  node.submit(bytes("x"), { completed: () => undefined, failed }, 0);
  await cluster.clock.until(() => stopped !== undefined);
  await cluster.clock.settle(node.stop());

  expect(cluster.clock.timers).toBe(0);
});

test("a leader that is stopped during a turn does not send the snapshot that this turn would start", async () => {
  const wire = new Wire();
  const cluster = await Cluster.startWithout("n3", {
    node: { snapshot: { everyEntries: 10, keepEntries: 2 }, tuning: { maxUncommittedBytes: 100 } },
    machine: () => new Journal(),
    policy: wire.policy,
  });
  const leader = await cluster.leader();
  for (let count = 0; count < 25; count += 1)
    await cluster.clock.settle(leader.propose(bytes("x")));
  await cluster.clock.until(() => leader.status().firstIndex > 10);
  let stopped: Promise<void> | undefined;
  const handler = { completed: () => undefined, failed: () => void (stopped ??= leader.stop()) };
  const overload = (): void => {
    for (const token of [0, 1]) leader.submit(Buffer.alloc(90), handler, token);
  };
  wire.fate = ({ from }) => {
    // The turn that learns that n3 needs a snapshot also refuses the second command.
    if (nameOf(from) === "n3" && stopped === undefined) cluster.clock.defer(overload);
    return [0];
  };
  await cluster.boot("n3");
  await cluster.clock.until(() => stopped !== undefined);
  cluster.server(leader.id).isUp = false;
  await cluster.clock.settle(leader.stop());
  await cluster.stop();

  expect(cluster.clock.timers).toBe(0);
  expect(wire.count("SnapshotChunk", leader.id)).toBe(0);
});

test("a node that fails during a turn reports all outcomes before it closes its transport", async () => {
  const events: string[] = [];
  const network = new MemoryNetwork({ clock: new SlowClock(0) });
  const transport = network.transport("n1:1");
  const close = transport.close.bind(transport);
  transport.close = () => {
    events.push("closed");
    return close();
  };
  const broken = new Journal();
  broken.apply = () => {
    throw new Error("cannot");
  };
  const cluster = Cluster.prepare({ size: 1, node: { transport }, machine: () => broken });
  const { node } = await cluster.boot("n1");
  await cluster.leader();
  const failed = (_: number, { code }: RaftError): void => void events.push(code);
  node.submit(bytes("x"), { completed: () => undefined, failed }, 0);
  await cluster.clock.until(() => node.failure !== undefined);
  await cluster.clock.settle(node.stop());

  expect(events).toEqual(["RAFT_APPLY_FAILED", "closed"]);
});

const replies = fc.oneof(
  { weight: 6, arbitrary: fc.constant<Reply>("nothing") },
  { weight: 3, arbitrary: fc.constantFrom<Reply>("command", "read", "local", "wait") },
  { weight: 1, arbitrary: fc.constant<Reply>("stop") },
);

const steps = fc.array(
  fc.oneof(
    {
      weight: 8,
      arbitrary: fc.record<Question>({
        kind: fc.constantFrom<Kind>("command", "read", "local"),
        onDone: replies,
        onFailed: replies,
        within: replies,
      }),
    },
    { weight: 5, arbitrary: fc.integer({ min: 0, max: 9 }) },
    { weight: 1, arbitrary: fc.constant("stop" as const) },
  ),
  { minLength: 1, maxLength: 25 },
);

interface Conditions {
  /** Maximum number of rounds until the clock calls the callbacks of `soon`. */
  readonly rounds: number;
  /** Durations of consecutive calls, repeated from the start when all are used. */
  readonly applyMs: readonly ApplyMs[];
  readonly diskMs: readonly number[];
  readonly maxTailBytes: number;
}

const conditions = fc.record<Conditions>({
  rounds: fc.constantFrom(0, 1, 3),
  applyMs: fc.array(fc.constantFrom<ApplyMs>("none", "none", "none", 0, 3), {
    minLength: 1,
    maxLength: 5,
  }),
  diskMs: fc.array(fc.constantFrom(0, 0, 2), { minLength: 1, maxLength: 5 }),
  maxTailBytes: fc.constantFrom(1, 1_000_000),
});

/** Starts a cluster of one member with a state machine that calls its node. */
async function startSingleMember(clock: SlowClock, how: Conditions): Promise<ReentrantMachine> {
  const machine = new ReentrantMachine(clock, how.applyMs);
  const storage = memoryStorage();
  let calls = 0;
  const wait = async (): Promise<void> => {
    const ms = how.diskMs[calls % how.diskMs.length] ?? 0;
    calls += 1;
    if (ms > 0) await new Promise<void>((resolve) => clock.setTimer(ms, resolve));
  };
  const starting = RaftNode.start<number, number, number>({
    id: "n1",
    members: [{ id: "n1", address: "n1:1" }],
    stateMachine: machine,
    storage: withMethods(storage, {
      write: async (write) => {
        await Promise.all([storage.write(write), wait()]);
      },
      readEntries: (range) => wait().then(() => storage.readEntries(range)),
    }),
    transport: new MemoryNetwork({ clock }).transport("n1:1"),
    clock,
    // Heartbeats are so rare that none can hide a missing turn.
    electionTimeoutMs: 100_000,
    heartbeatIntervalMs: 30_000,
    tuning: { invariants: "all", maxTailBytes: how.maxTailBytes, maxApplyBytes: 60 },
    snapshot: { everyEntries: 5, keepEntries: 1 },
  });
  machine.node = await clock.settle(starting);
  await clock.settle(machine.node.waitForLeader(), 1_000_000);
  return machine;
}

async function runSteps(
  how: Conditions,
  actions: readonly (Question | number | "stop")[],
): Promise<void> {
  const clock = new SlowClock(how.rounds);
  const machine = await startSingleMember(clock, how);
  let stopped = 0;
  machine.node.on("stopped", () => (stopped += 1));
  for (const step of actions) {
    if (typeof step === "number") await clock.advance(step);
    else if (step === "stop") void machine.stop();
    else machine.ask(step);
  }
  await clock.advance(10_000);
  if (!machine.isStopRequested) expect(machine.overdue).toEqual([]);
  await clock.settle(machine.stop());
  machine.checkOutcomes();

  expect(machine.problems).toEqual([]);
  expect(machine.node.failure).toBeUndefined();
  expect(clock.timers).toBe(0);
  await clock.advance(1);
  expect(stopped).toBe(1);
}

test("completion handlers and state machines can propose, read, wait and stop: each call gets one correct outcome", async () => {
  await fc.assert(fc.property(conditions, steps, runSteps), { numRuns: 300 });
});
