/** Tests of the queries for locks, and of those that wait. */

import { expect, test } from "vitest";
import { StoreMachine } from "../../../src/store/member/state-machine.ts";
import type { LockQuery, RequestId } from "../../../src/store/locks/protocol.ts";
import { answerOf } from "../../support/waits.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { TestStore } from "../support/test-store.ts";

class Locked {
  readonly clock = new ManualClock();
  readonly store = new TestStore(new StoreMachine());
  holder: RequestId = { name: "l", lease: 0, request: 1 };
  waiting: RequestId = { name: "l", lease: 0, request: 2 };

  /** Returns a store in which one request holds a lock and another one waits for it. */
  static async create(): Promise<Locked> {
    const locked = new Locked();
    const { store } = locked;
    await store.apply({
      type: "grant-lease",
      ttlMs: 10_000,
      host: "host",
      process: 7,
    });
    locked.holder = { ...locked.holder, lease: store.index };
    locked.waiting = { ...locked.waiting, lease: store.index };
    for (const id of [locked.holder, locked.waiting])
      await store.apply({ type: "acquire", ...id, mode: "write", permits: undefined, wait: true });
    return locked;
  }

  /** Asks for the state of the waiting request. The list contains the answer as soon as there is one. */
  ask = (): unknown[] => {
    const answers: unknown[] = [];
    const asked = answerOf(() => this.store.machine.query({ type: "request", ...this.waiting }));
    void asked.then((answer) => answers.push("state" in answer ? answer.state : answer));
    return answers;
  };
}

test("the answer for a waiting request arrives when the request gets its lock", async () => {
  const { clock, store, holder, ask } = await Locked.create();
  const [first, second] = [ask(), ask()];
  await store.apply({ type: "put", key: "k", value: 1 });
  await clock.settle();
  expect(first).toEqual([]);
  await store.apply({ type: "release", ...holder });
  await clock.settle();
  expect([first, second]).toEqual([
    [{ status: "granted", token: store.index }],
    [{ status: "granted", token: store.index }],
  ]);
  const later = ask();
  await clock.settle();
  expect(later).toEqual(first);
});

test("the answer for a waiting request arrives when the request is removed", async () => {
  const { clock, store, waiting, ask } = await Locked.create();
  const answers = ask();
  await store.apply({ type: "release", ...waiting });
  await clock.settle();
  expect(answers).toEqual([{ status: "gone" }]);
});

test("the answer says what is left after a batch that grants a lock and removes the request", async () => {
  const { clock, store, holder, waiting, ask } = await Locked.create();
  const answers = ask();
  await store.applyAll([
    [0, { type: "release", ...holder }],
    [0, { type: "release", ...waiting }],
  ]);
  await clock.settle();
  expect(answers).toEqual([{ status: "gone" }]);
});

test("the list of locks has the holder and the waiting requests, and can be continued", async () => {
  const { store, holder, waiting } = await Locked.create();
  const list = async (query: Partial<LockQuery>) => {
    const answer = await answerOf(() =>
      store.machine.query({ type: "locks", limit: 10, ...query }),
    );
    if (answer.type !== "locks") throw new TypeError("expected a list of locks");
    return answer;
  };
  const entry = { mode: "write", since: 0, host: "host", process: 7 };
  const all = [
    { ...entry, ...holder, index: store.index - 1, token: store.index - 1 },
    { ...entry, ...waiting, index: store.index, token: undefined },
  ];
  store.time = 5;
  await store.apply({ type: "tick" });
  const { time, entries } = await list({});
  expect(time).toBeGreaterThanOrEqual(5);
  expect(entries).toEqual(all);
  expect((await list({ name: "l" })).entries).toEqual(all);
  expect((await list({ name: "other" })).entries).toEqual([]);
  expect((await list({ limit: 1 })).entries).toEqual(all.slice(0, 1));
  expect((await list({ after: holder })).entries).toEqual(all.slice(1));
});
