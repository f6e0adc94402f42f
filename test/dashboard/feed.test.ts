import { expect, test } from "vitest";
import { Feed } from "../../src/tools/dashboard/collector.ts";
import type { DashboardState } from "../../src/tools/dashboard/state.ts";

const STATE: DashboardState = {
  now: 0,
  timelineMs: 60_000,
  allowsChanges: false,
  members: [],
  check: undefined,
  spans: {},
  notes: [],
  load: [],
  locks: undefined,
  queues: undefined,
  twoPhase: undefined,
  counter: undefined,
  stateMachine: undefined,
};

/** A page that reads nothing until the test says so. */
class Follower {
  readonly received: string[] = [];
  writableLength = 0;
  isDestroyed = false;

  write(text: string): boolean {
    this.received.push(text);
    return true;
  }

  destroy(): this {
    this.isDestroyed = true;
    return this;
  }

  end(): this {
    return this;
  }

  on(): this {
    return this;
  }
}

const point = (at: number) => ({
  at,
  writesPerSecond: 1,
  writeMs: 1,
  readsPerSecond: 0,
  readMs: undefined,
});

test("a new page receives the whole state, and then only what has changed", () => {
  const feed = new Feed();
  const [first, second] = [new Follower(), new Follower()];
  feed.publish({ ...STATE, load: [point(1), point(2)] });
  feed.add(first);
  feed.publish({ ...STATE, now: 3, load: [point(1), point(2), point(3)] });
  feed.add(second);

  const events = first.received.map((text) => JSON.parse(text.slice("data: ".length)));
  expect(events).toEqual([
    JSON.parse(JSON.stringify({ ...STATE, load: [point(1), point(2)] })),
    { now: 3, load: [JSON.parse(JSON.stringify(point(3)))] },
  ]);
  expect(second.received.join()).toContain('"at":1');
});

test("a page that does not read its events is disconnected before they fill the memory", () => {
  const feed = new Feed();
  const [slow, other] = [new Follower(), new Follower()];
  feed.add(slow);
  feed.add(other);
  slow.writableLength = 2 ** 20 + 1;
  feed.publish(STATE);

  expect([slow, other].map(({ isDestroyed }) => isDestroyed)).toEqual([true, false]);
  expect([slow, other].map(({ received }) => received.length)).toEqual([0, 1]);
});
