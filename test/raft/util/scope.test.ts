/** Tests of `onAbort`, with which many calls share one listener of an `AbortSignal`. */

import { getEventListeners } from "node:events";
import { expect, test } from "vitest";
import { onAbort, Scope } from "../../../src/raft/util/scope.ts";
import { ManualClock } from "../../support/manual-clock.ts";

function listeners(signal: AbortSignal): number {
  return getEventListeners(signal, "abort").length;
}

test("callbacks that share a signal run once and in order, with a single listener on the signal", () => {
  const controller = new AbortController();
  const called: number[] = [];
  for (let n = 0; n < 100; n += 1) {
    const remove = onAbort(controller.signal, () => {
      called.push(n);
      remove();
    });
  }
  expect(listeners(controller.signal)).toBe(1);
  controller.abort();

  expect(called).toEqual(Array.from({ length: 100 }, (_, n) => n));
  expect(listeners(controller.signal)).toBe(0);
});

test("a removed callback does not run, and removing the last one removes the listener", () => {
  const controller = new AbortController();
  const called: string[] = [];
  const removeFirst = onAbort(controller.signal, () => called.push("first"));
  const removeSecond = onAbort(controller.signal, () => called.push("second"));
  removeFirst();
  expect(listeners(controller.signal)).toBe(1);
  removeSecond();
  removeSecond();
  expect(listeners(controller.signal)).toBe(0);

  onAbort(controller.signal, () => called.push("third"));
  controller.abort();
  expect(called).toEqual(["third"]);
});

test("a scope ends for the first reason: its time limit or a parent", async () => {
  const clock = new ManualClock();
  const parent = new AbortController();
  const scopes = [100, 1000].map((ms) =>
    new Scope(clock, parent.signal).endAfter(ms, () => "late"),
  );

  await clock.advance(100);
  parent.abort("stopped");

  expect(scopes.map(({ signal }): unknown => signal.reason)).toEqual(["late", "stopped"]);
});

test("a new time limit of a scope replaces the earlier one", async () => {
  const clock = new ManualClock();
  const scope = new Scope(clock).endAfter(100);
  await clock.advance(99);

  scope.endAfter(100);
  await clock.settle(scope.ended());

  expect(clock.now()).toBe(199);
});

test("the end of a scope ends its sleep and rejects its race, and dispose leaves no timer", async () => {
  const clock = new ManualClock();
  const scope = new Scope(clock).endAfter(1000);
  const [sleep, race] = [scope.sleep(500), scope.race(new Promise(() => undefined))];

  scope.end(new Error("over"));
  scope.dispose();

  await expect(race).rejects.toThrow("over");
  await sleep;
  expect(clock.timers).toBe(0);
});

test("a scope ends its children and races with its reason, unless they were disposed", async () => {
  const clock = new ManualClock();
  const parent = new Scope(clock);
  const [child, disposed] = [new Scope(clock, parent), new Scope(clock, parent)];
  const race = child.race(new Promise(() => undefined));
  disposed.dispose();

  parent.end("closed");

  await expect(race).rejects.toBe("closed");
  expect(child.signal.reason).toBe("closed");
  expect(new Scope(clock, parent).signal.reason).toBe("closed");
  expect(disposed.hasEnded).toBe(false);
});
