import { expect, test } from "vitest";
import { RaftError } from "../../../../src/raft/errors.ts";
import type { Leader } from "../../../../src/store/locks/client/election.ts";
import type { KeyChange } from "../../../../src/index.ts";
import { onAbort } from "../../../../src/raft/util/scope.ts";
import { FakeMembers, TestClient } from "../../support/fake-members.ts";
import { ManualClock } from "../../../support/manual-clock.ts";

const KEY = "_election/cron";

function put(value: string, index: number): KeyChange {
  return { type: "put", key: KEY, value, index };
}

function gone(index: number): KeyChange {
  return { type: "expire", key: KEY, value: undefined, index };
}

/** A process that takes part in an election. It notes when its function begins and ends. */
class Candidate {
  readonly client: TestClient;
  readonly shutdown: AbortController = new AbortController();
  readonly result: Promise<readonly PromiseSettledResult<void>[]>;
  /** Number of calls of the function, and of those that are running. */
  calls = 0;
  running = 0;
  leader: Leader | undefined;

  /** The function ends `slowMs` after its signal has aborted. */
  constructor(members: FakeMembers, value: string, slowMs: number = 0) {
    this.client = new TestClient(members);
    const lead = async (leader: Leader): Promise<void> => {
      this.calls += 1;
      this.running += 1;
      this.leader = leader;
      await new Promise<void>((resolve) =>
        onAbort(leader.signal, () => members.clock.setTimer(slowMs, resolve)),
      );
      this.running -= 1;
    };
    const election = this.client.election("cron", value);
    this.result = Promise.allSettled([election.run(lead, { signal: this.shutdown.signal })]);
  }
}

function start(): { readonly clock: ManualClock; readonly members: FakeMembers } {
  const clock = new ManualClock();
  return { clock, members: new FakeMembers(clock) };
}

test("after 30 seconds without a leader, one of two candidates leads, and its function runs once (microsoft/etcd3#158)", async () => {
  const { clock, members } = start();
  const [a, b] = [new Candidate(members, "a"), new Candidate(members, "b")];
  await clock.advance(1_000);
  expect([a.running, b.running]).toEqual([1, 0]);
  members.stopLeader();
  await clock.advance(30_000);
  expect([a.running, b.running]).toEqual([0, 0]);
  members.startLeader();
  await clock.advance(20_000);
  expect(a.running + b.running).toBe(1);
  expect(a.calls + b.calls).toBe(2);
  expect(members.valueOf(KEY)).toBe(a.running === 1 ? "a" : "b");
});

test("the function is called again only after the previous call has ended", async () => {
  const { clock, members } = start();
  const a = new Candidate(members, "a", 60_000);
  await clock.advance(1_000);
  members.stopLeader();
  await clock.advance(14_000);
  members.startLeader();
  expect(a.leader?.signal.aborted).toBe(true);
  expect(() => a.leader?.token).toThrow("is lost");
  for (let passed = 0; passed < 59_000; passed += 1_000) {
    expect([a.calls, a.running]).toEqual([1, 1]);
    await clock.advance(1_000);
  }
  await clock.advance(5_000);
  expect([a.calls, a.running]).toEqual([2, 1]);
});

test("a leader that shuts down passes the leadership on at once, with a higher token", async () => {
  const { clock, members } = start();
  const [a, b] = [new Candidate(members, "a"), new Candidate(members, "b")];
  await clock.advance(1_000);
  const first = a.leader?.token ?? 0;
  expect(members.valueOf(KEY)).toBe("a");
  a.shutdown.abort();
  await clock.advance(10);
  expect(await a.result).toEqual([{ status: "fulfilled", value: undefined }]);
  expect([a.running, b.running]).toEqual([0, 1]);
  expect(b.leader?.token).toBeGreaterThan(first);
  expect(members.valueOf(KEY)).toBe("b");
  b.shutdown.abort();
  await clock.advance(10);
  expect(members.valueOf(KEY)).toBeUndefined();
  expect([a.client.clock.timers, b.client.clock.timers]).toEqual([0, 0]);
});

test("an election ends without an error when the client is closed, whether it leads or not", async () => {
  const { clock, members } = start();
  const [a, b] = [new Candidate(members, "a"), new Candidate(members, "b")];
  await clock.advance(1_000);
  void b.client.close();
  void a.client.close();
  await clock.advance(10);
  expect(await Promise.all([a.result, b.result])).toEqual([
    [{ status: "fulfilled", value: undefined }],
    [{ status: "fulfilled", value: undefined }],
  ]);
  expect(members.valueOf(KEY)).toBeUndefined();
  expect(await members.store.locks.list({ limit: 10 })).toEqual([]);
});

test("an election ends when the function ends, with its error", async () => {
  const { clock, members } = start();
  const election = new TestClient(members).election("cron", "a");
  const results = Promise.allSettled([
    election.run(() => "done"),
    election.run(() => Promise.reject(new Error("disk full"))),
  ]);
  await clock.advance(1_000);
  expect(await results).toEqual([
    { status: "fulfilled", value: undefined },
    { status: "rejected", reason: new Error("disk full") },
  ]);
  expect(await members.store.locks.list({ limit: 10 })).toEqual([]);
});

test("an error of the function is ignored if the leadership was lost, and the client is a candidate again", async () => {
  const { clock, members } = start();
  const client = new TestClient(members);
  let calls = 0;
  const call = client.election("cron", "a").run(async ({ signal }) => {
    calls += 1;
    await new Promise<void>((resolve) => onAbort(signal, resolve));
    signal.throwIfAborted();
  });
  await clock.advance(1_000);
  members.fateOf = (name) => (name === "renew-lease" ? "lost" : "done");
  await clock.advance(16_000);
  members.fateOf = () => "done";
  expect(calls).toBe(2);
  void client.close();
  await clock.advance(10);
  await call;
});

test("the value of a leader is deleted although the call that has set it got no answer", async () => {
  const { clock, members } = start();
  let puts = 0;
  members.fateOf = (name) => {
    if (name !== "put") return "done";
    puts += 1;
    return puts === 1 ? "unanswered" : "done";
  };
  const a = new Candidate(members, "a");
  await clock.advance(12_000);
  expect(a.running).toBe(1);
  a.shutdown.abort();
  await clock.advance(10);
  expect(members.valueOf(KEY)).toBeUndefined();
});

test("a candidate reports an error that does not end by itself", async () => {
  const { members } = start();
  const client = new TestClient(members);
  client.call = () => Promise.reject(new RaftError("RAFT_FORMAT_VERSION", "old members"));
  await expect(client.election("cron", "a").run(() => undefined)).rejects.toThrow("old members");
});

test("the watch of an election delivers each leader once, and undefined while there is none", async () => {
  const client = new TestClient(start().members);
  client.events = [
    { type: "state", index: 5, changes: [] },
    { type: "changes", index: 6, changes: [] },
    { type: "changes", index: 8, changes: [put("a", 7), gone(8)] },
    { type: "changes", index: 9, changes: [put("a", 9)] },
    { type: "state", index: 12, changes: [put("a", 9)] },
    { type: "state", index: 20, changes: [put("a", 19)] },
    { type: "changes", index: 21, changes: [gone(21)] },
    { type: "state", index: 22, changes: [] },
  ];
  const values: unknown[] = [];
  for await (const value of client.election("cron", "a").watch()) values.push(value);
  expect(values).toEqual([undefined, "a", "a", undefined]);
});

test("elections refuse invalid names and values", () => {
  const client = new TestClient(start().members);
  expect(() => client.election("x".repeat(1_015), "a")).toThrow("a text of 1 to 1014 characters");
  expect(() => client.election("x", new Map() as never)).toThrow("value must be plain data");
});
