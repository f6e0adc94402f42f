import { expect, test } from "vitest";
import type { HeldLock } from "../../../../src/store/locks/client/locks.ts";
import { codeOf } from "../../../../src/raft/errors.ts";
import { onAbort } from "../../../../src/raft/util/scope.ts";
import { FakeMembers, TestClient, type CallName, type Fate } from "../../support/fake-members.ts";
import { ManualClock } from "../../../support/manual-clock.ts";

interface Setup {
  readonly clock: ManualClock;
  readonly members: FakeMembers;
  readonly a: TestClient;
  readonly b: TestClient;
}

function start(): Setup {
  const clock = new ManualClock();
  const members = new FakeMembers(clock);
  return { clock, members, a: new TestClient(members), b: new TestClient(members) };
}

/** Lets time pass until the call has settled. */
async function soon<Value>({ clock }: Setup, call: Promise<Value>, withinMs = 20): Promise<Value> {
  const [result] = await Promise.allSettled([call, clock.advance(withinMs)]);
  if (result.status === "rejected") throw result.reason;
  return result.value;
}

/** Returns the requests for locks that the members have, as "process of the holder: status". */
async function requestsOf({ members }: Setup): Promise<readonly string[]> {
  const entries = await members.store.locks.list({ limit: 100 });
  return entries.map(({ name, token }) => (token === undefined ? `${name} waits` : `${name} held`));
}

/** Gives the next calls with this name a fate. */
function give({ members }: Setup, name: CallName, ...fates: readonly Fate[]): void {
  const next = [...fates];
  members.fateOf = (call) => (call === name ? next.shift() : undefined) ?? "done";
}

const tokenOf = (lock: HeldLock | undefined): unknown => lock?.token;

test("a lock passes from client to client with rising tokens", async () => {
  const setup = start();
  const { a, b } = setup;
  const first = await soon(setup, a.lock().acquire());
  const call = b.lock().acquire();
  await soon(setup, first.release());
  const second = await soon(setup, call);
  expect(second.token).toBeGreaterThan(0);
  expect(() => first.token).toThrow('the lock "l" was released');
  expect(second.token).toBe(setup.members.store.index);
  await soon(setup, second.release());
  expect(await requestsOf(setup)).toEqual([]);
});

test("a semaphore has as many holders as permits, also in one client", async () => {
  const setup = start();
  const { a, b } = setup;
  const first = await soon(setup, a.semaphore("gpu", 2).acquire());
  await soon(setup, a.semaphore("gpu", 2).acquire());
  expect(await soon(setup, b.semaphore("gpu", 2).tryAcquire())).toBeUndefined();
  await soon(setup, first.release());
  expect(await soon(setup, b.semaphore("gpu", 2).tryAcquire())).toBeDefined();
});

test("readers share a lock, and tryAcquire returns undefined for a writer", async () => {
  const setup = start();
  const { a, b } = setup;
  expect(await soon(setup, a.lock("l", { mode: "read" }).tryAcquire())).toBeDefined();
  expect(await soon(setup, b.lock("l", { mode: "read" }).tryAcquire())).toBeDefined();
  expect(await soon(setup, b.lock().tryAcquire())).toBeUndefined();
  expect(await requestsOf(setup)).toHaveLength(2);
});

test("an acquire that times out leaves no place, even if the command arrives later (curator#566)", async () => {
  const setup = start();
  const { members, a, b } = setup;
  give(setup, "acquire", "late");
  await expect(soon(setup, a.lock().acquire({ timeoutMs: 50 }), 60)).rejects.toMatchObject({
    code: "RAFT_TIMEOUT",
    outcome: "rejected",
    message: 'did not get the lock "l" within 50 ms',
  });
  members.deliverLate();
  expect(await soon(setup, b.lock().tryAcquire())).toBeDefined();
  expect(await requestsOf(setup)).toHaveLength(1);
});

test("run refuses a missing function before it requests the lock", async () => {
  const setup = start();
  const lock = setup.a.lock() as unknown as { run(): Promise<unknown> };
  await expect(lock.run()).rejects.toMatchObject({ code: "RAFT_INVALID_OPTION" });
  expect(await requestsOf(setup)).toEqual([]);
});

test("an acquire that times out because no member answers says so", async () => {
  const setup = start();
  setup.members.fateOf = () => "lost";
  await expect(soon(setup, setup.a.lock().acquire({ timeoutMs: 50 }), 60)).rejects.toThrow(
    'did not get the lock "l" within 50 ms: the cluster has not answered',
  );
});

test("an acquire does not time out together with an earlier one that has asked for the lease", async () => {
  const setup = start();
  give(setup, "grant-lease", "lost");
  const first = setup.a
    .lock("first")
    .acquire()
    .catch((error: unknown) => error);
  await setup.clock.advance(9990);

  const second = await soon(setup, setup.a.lock("second").acquire(), 100);

  expect(await first).toMatchObject({ code: "RAFT_TIMEOUT" });
  expect(tokenOf(second)).toBeGreaterThan(0);
});

test("an acquire that shares the request for the lease still ends after its own time limit", async () => {
  const setup = start();
  give(setup, "grant-lease", "lost");
  const codes: unknown[] = [];
  const acquire = (name: string): void =>
    void setup.a
      .lock(name)
      .acquire()
      .catch((error: unknown) => codes.push(codeOf(error)));
  acquire("first");
  await setup.clock.advance(1000);
  acquire("second");
  give(setup, "grant-lease", "lost");

  await setup.clock.advance(9999);
  expect(codes).toEqual(["RAFT_TIMEOUT"]);
  await setup.clock.advance(2);

  expect(codes).toEqual(["RAFT_TIMEOUT", "RAFT_TIMEOUT"]);
});

test("the release of a failed acquire is repeated until the members answer", async () => {
  const setup = start();
  const { members, a, b } = setup;
  const held = await soon(setup, b.lock().acquire());
  let releases = 0;
  members.fateOf = (call) => {
    if (call !== "release") return "done";
    releases += 1;
    return releases < 4 ? "refused" : "done";
  };
  await expect(soon(setup, a.lock().acquire({ timeoutMs: 10 }))).rejects.toThrow(
    "did not get the lock",
  );
  expect(await requestsOf(setup)).toEqual(["l held", "l waits"]);
  await setup.clock.advance(4_000);
  expect(await requestsOf(setup)).toEqual(["l held"]);
  expect(releases).toBe(4);
  expect(held.signal.aborted).toBe(false);
});

test.each(["grant-lease", "acquire", "request"] as const)(
  "an acquire that is aborted together with the answer to %s leaves no place",
  async (call) => {
    const setup = start();
    const { a, b } = setup;
    const held = await soon(setup, b.lock().acquire());
    const ending = new AbortController();
    const method = call === "request" ? "wait" : "call";
    const send = a[method] as (...args: readonly unknown[]) => Promise<unknown>;
    const sendAndAbort = async (
      sent: { readonly type: string },
      options: unknown,
    ): Promise<unknown> => {
      const answer = await send(sent, options);
      if (sent.type === call) ending.abort("enough");
      return answer;
    };
    Object.assign(a, { [method]: sendAndAbort });
    const result = Promise.allSettled([a.lock().acquire({ signal: ending.signal })]);
    await setup.clock.advance(10);
    void held.release();
    await setup.clock.advance(10);
    expect(await result).toMatchObject([
      { reason: { code: "RAFT_ABORTED", outcome: "rejected", cause: "enough" } },
    ]);
    expect(await requestsOf(setup)).toEqual([]);
  },
);

test("an acquire that was never sent needs no release", async () => {
  const setup = start();
  const { members, a } = setup;
  await soon(setup, (await soon(setup, a.lock().acquire())).release());
  const calls: string[] = [];
  members.fateOf = (call) => {
    calls.push(call);
    return "refused";
  };
  await expect(soon(setup, a.lock().acquire())).rejects.toMatchObject({ code: "RAFT_OVERLOADED" });
  await setup.clock.advance(10_000);
  expect(calls.filter((call) => call === "release")).toEqual([]);
  expect(a.clock.timers).toBe(0);
});

test("tryAcquire gets a lock that the same client has released before, even if the release is delayed", async () => {
  const setup = start();
  const { a } = setup;
  const lock = await soon(setup, a.lock().acquire());
  give(setup, "release", "refused");
  void lock.release();
  expect(await soon(setup, a.lock().tryAcquire(), 2_000)).toBeDefined();
});

test("a client whose lease ends while it waits gets RAFT_OWNERSHIP_LOST, and the next one the lock (etcd#9921)", async () => {
  const setup = start();
  const { members, a, b } = setup;
  const c = new TestClient(members);
  const held = await soon(setup, b.lock().acquire());
  const call = a.lock().acquire();
  await setup.clock.advance(10);
  const next = c.lock().acquire();
  members.fateOf = (_, client) => (client === a ? "lost" : "done");
  await expect(soon(setup, call, 16_000)).rejects.toMatchObject({
    code: "RAFT_OWNERSHIP_LOST",
    outcome: "rejected",
  });
  await soon(setup, held.release());
  expect(tokenOf(await soon(setup, next))).toBe(members.store.index);
});

test("an acquire that waits for longer than the TTL returns a valid lock (node-redlock#296)", async () => {
  const setup = start();
  const { a, b } = setup;
  const held = await soon(setup, b.lock().acquire());
  const call = a.lock().acquire();
  await setup.clock.advance(60_000);
  await soon(setup, held.release());
  const lock = await soon(setup, call);
  expect(lock.token).toBe(setup.members.store.index);
  await setup.clock.advance(60_000);
  expect(lock.signal.aborted).toBe(false);
});

test("the token cannot be read after the lock is lost, even if the event loop was blocked", async () => {
  const setup = start();
  const { clock, a } = setup;
  const lock = await soon(setup, a.lock().acquire());
  a.clock.pause();
  await clock.advance(13_000);
  expect(lock.token).toBeGreaterThan(0);
  await clock.advance(1_000);
  expect(lock.signal.aborted).toBe(false);
  expect(() => lock.token).toThrow('the lock "l" is lost: this process was blocked, or did not');
  expect(lock.signal.reason).toMatchObject({ code: "RAFT_OWNERSHIP_LOST" });
});

test("an acquire whose process was blocked does not return the lost lock", async () => {
  const setup = start();
  const { clock, members, a, b } = setup;
  const held = await soon(setup, b.lock().acquire());
  const call = a.lock().acquire();
  members.fateOf = (name, client) => (name === "renew-lease" && client === a ? "lost" : "done");
  await clock.advance(6_000);
  a.clock.pause();
  await soon(setup, held.release());
  expect(await requestsOf(setup)).toEqual(["l held"]);
  await clock.advance(8_000);
  a.clock.resume();
  await expect(soon(setup, call)).rejects.toMatchObject({ code: "RAFT_OWNERSHIP_LOST" });
  expect(await requestsOf(setup)).toEqual([]);
});

test("a client whose lease has ended during a pause of its clock gets the lock with a new lease", async () => {
  const setup = start();
  const { members, a } = setup;
  const lock = a.lock();
  await soon(setup, (await soon(setup, lock.acquire())).release());
  await members.passAlone(3_600_000);
  const held = await soon(setup, lock.acquire());
  expect(held.token).toBe(members.store.index);
});

test("a client that finds no leader for longer than the TTL gets the lock with a new lease", async () => {
  const setup = start();
  const { clock, members, a } = setup;
  const lock = a.lock();
  await soon(setup, (await soon(setup, lock.acquire())).release());
  members.stopLeader();
  const call = lock.acquire({ timeoutMs: 60_000 });
  await clock.advance(20_000);
  members.startLeader();
  const held = await soon(setup, call);
  await clock.advance(60_000);
  expect(held.token).toBeGreaterThan(0);
  expect(await requestsOf(setup)).toEqual(["l held"]);
});

test("the release of a lost lock resolves at once, and frees it if the members still have the lease", async () => {
  const setup = start();
  const { clock, members, a } = setup;
  const lock = await soon(setup, a.lock().acquire());
  members.stopLeader();
  await clock.advance(20_000);
  expect(lock.signal.aborted).toBe(true);
  await lock.release();
  expect(await requestsOf(setup)).toEqual(["l held"]);
  members.startLeader();
  await clock.advance(10);
  expect(await requestsOf(setup)).toEqual([]);
});

test("a release resolves when the lock is lost in the meantime", async () => {
  const setup = start();
  const { clock, members, a } = setup;
  const lock = await soon(setup, a.lock().acquire());
  members.stopLeader();
  let isReleased = false;
  void lock.release().then(() => (isReleased = true));
  await clock.advance(13_000);
  expect(isReleased).toBe(false);
  await clock.advance(500);
  expect(isReleased).toBe(true);
  expect(lock.signal.aborted).toBe(false);
});

test("run calls its function once, and resolves with the result after the release", async () => {
  const setup = start();
  const { a, b } = setup;
  let calls = 0;
  const result = await soon(
    setup,
    a.lock().run((lock) => {
      calls += 1;
      return lock.token;
    }),
  );
  expect(result).toBeGreaterThan(0);
  expect(calls).toBe(1);
  expect(await soon(setup, b.lock().tryAcquire())).toBeDefined();
});

test("run rejects with the error of the function, even if the lock is lost", async () => {
  const setup = start();
  const { clock, members, a } = setup;
  const isLost = a.lock().run(async ({ signal }) => {
    await new Promise((resolve) => signal.addEventListener("abort", resolve));
    throw new Error("disk full");
  });
  await clock.advance(10);
  members.stopLeader();
  await expect(soon(setup, isLost, 14_000)).rejects.toThrow("disk full");
  members.startLeader();
  const isHeld = a.lock().run(() => Promise.reject(new Error("disk full")));
  await expect(soon(setup, isHeld, 2_000)).rejects.toThrow("disk full");
  expect(await requestsOf(setup)).toEqual([]);
});

test("run rejects with RAFT_OWNERSHIP_LOST if the lock was lost and the function has no error", async () => {
  const setup = start();
  const { clock, a } = setup;
  const ending = new AbortController();
  const result = Promise.allSettled([
    a.lock().run(() => new Promise((resolve) => onAbort(ending.signal, () => resolve("done")))),
  ]);
  await clock.advance(10);
  a.clock.pause();
  await clock.advance(14_000);
  ending.abort();
  await clock.settle();
  a.clock.resume();
  expect(await result).toMatchObject([
    { reason: { code: "RAFT_OWNERSHIP_LOST", outcome: undefined } },
  ]);
});

test("a holder keeps its lock when the leader is killed (consul#1162)", async () => {
  const setup = start();
  const { clock, members, a, b } = setup;
  const lock = await soon(setup, a.lock().acquire());
  const waiting = b.lock().acquire();
  for (let change = 0; change < 10; change += 1) {
    members.stopLeader();
    await clock.advance(5_000);
    members.startLeader();
    await clock.advance(2_000);
  }
  expect(lock.token).toBeGreaterThan(0);
  expect(await requestsOf(setup)).toEqual(["l held", "l waits"]);
  await soon(setup, lock.release());
  expect(tokenOf(await soon(setup, waiting))).toBeDefined();
});

test("a client keeps a new lock although the first renewal fails, however long it had no lock before", async () => {
  for (const idleMs of [0, 7_000, 8_000, 13_000, 13_400, 20_000]) {
    const setup = start();
    const { clock, a } = setup;
    await soon(setup, (await soon(setup, a.lock().acquire())).release());
    await clock.advance(idleMs);
    give(setup, "renew-lease", "refused");
    const lock = await soon(setup, a.lock().acquire());
    await clock.advance(60_000);
    expect([idleMs, lock.signal.aborted]).toEqual([idleMs, false]);
  }
});

test("all locks of a client are lost together, and later ones have a new lease", async () => {
  const setup = start();
  const { clock, members, a } = setup;
  const locks = await soon(setup, Promise.all([a.lock("1").acquire(), a.lock("2").acquire()]));
  members.fateOf = () => "lost";
  await clock.advance(13_600);
  expect(locks.map(({ signal }) => signal.aborted)).toEqual([true, true]);
  members.fateOf = () => "done";
  const next = await soon(setup, a.lock("3").acquire());
  await clock.advance(60_000);
  expect(next.signal.aborted).toBe(false);
  expect(await requestsOf(setup)).toEqual(["3 held"]);
});

test("a client that is closed loses its locks at once, and its calls reject with RAFT_STOPPED", async () => {
  const setup = start();
  const { clock, a, b } = setup;
  const lock = await soon(setup, a.lock().acquire());
  const waiting = a.lock().acquire();
  const other = b.lock().acquire();
  await clock.advance(10);
  const closed = a.close();
  expect(lock.signal.reason).toMatchObject({ code: "RAFT_OWNERSHIP_LOST" });
  await expect(soon(setup, waiting)).rejects.toMatchObject({ code: "RAFT_STOPPED" });
  await expect(a.lock().acquire()).rejects.toMatchObject({ code: "RAFT_STOPPED" });
  await closed;
  await lock.release();
  expect(tokenOf(await soon(setup, other))).toBeDefined();
  expect(a.clock.timers).toBe(0);
});

test("a client without locks sends nothing and has no timers", async () => {
  const setup = start();
  const { clock, members, a } = setup;
  await soon(setup, (await soon(setup, a.lock().acquire())).release());
  expect(a.clock.timers).toBe(0);
  const calls: string[] = [];
  members.fateOf = (call) => {
    calls.push(call);
    return "done";
  };
  await clock.advance(60_000);
  expect(calls).toEqual([]);
  expect(members.store.leases.deadlines.next).toBe(Infinity);
});

test("locks refuse invalid names and options", () => {
  const { a } = start();
  expect(() => a.lock("")).toThrow("the name of a lock must be a text of 1 to 1024 characters");
  expect(() => a.lock("l", { mod: "read" } as object)).toThrow("mod is not an option");
  expect(() => a.semaphore("l", 0)).toThrow("permits must be a whole number of at least 1, not 0");
});
