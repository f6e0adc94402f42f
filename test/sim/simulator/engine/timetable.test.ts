/** Tests of `onTime`. */

import { expect, test } from "vitest";
import { Scheduler } from "../../../../sim/simulator/engine/scheduler.ts";
import { onTime } from "../../../../sim/simulator/engine/timetable.ts";

test("onTime runs each action at its time, in the given order, with only the next one in the queue", async () => {
  const scheduler = new Scheduler({
    onStep: () => undefined,
    onThrow: (error) => expect.fail(String(error)),
  });
  const done: string[] = [];
  const planned = [
    { atMs: 30, name: "c" },
    { atMs: 10, name: "a" },
    { atMs: 30, name: "d" },
    { atMs: 20, name: "b" },
  ];
  onTime(scheduler, planned, ({ name }) => {
    done.push(`${name} ${scheduler.nowUs}, ${scheduler.size} in the queue`);
  });
  expect(scheduler.size).toBe(1);
  await scheduler.run(100_000);
  expect(done).toEqual([
    "a 10000, 1 in the queue",
    "b 20000, 1 in the queue",
    "c 30000, 1 in the queue",
    "d 30000, 0 in the queue",
  ]);
});
