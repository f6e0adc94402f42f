/** Tests of the interruptions with which `simulate` kills and pauses a user's code. */

import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import { watchAwaits, within, type Interruption } from "../../../sim/user-code/service/awaits.ts";
import type { Task } from "../../../sim/user-code/service/journal.ts";

test.each<[string, (promise: Promise<number>) => Promise<unknown>]>([
  ["await", async (promise) => await promise],
  ["return", async (promise) => promise],
  ["then", (promise) => promise.then((value) => value)],
  ["catch", (promise) => promise.catch(() => 0)],
  ["finally", (promise) => promise.finally(() => undefined)],
  ["Promise.race", (promise) => Promise.race([promise, new Promise(() => undefined)])],
])("an interruption holds up code that waits with %s, and no other code", async (_, wait) => {
  onTestFinished(watchAwaits());
  const shared = Promise.resolve(7);
  const seen: unknown[] = [];
  let resume: (() => void) | undefined;
  const interruptions: Interruption[] = [(given) => (resume = given)];

  const waiting = within({ task: {} as Task, onAwait: () => interruptions.pop() }, () =>
    wait(shared),
  );
  void waiting.then((value) => seen.push(value));
  await nextTurn();
  void shared.then(() => seen.push("other code"));
  await nextTurn();

  expect(seen).toEqual(["other code"]);
  resume?.();
  await nextTurn();
  expect(seen).toEqual(["other code", 7]);
});

test("a subclass of Promise keeps its class in a process that dies", () => {
  onTestFinished(watchAwaits());
  class Reply extends Promise<void> {}
  const dying = { task: {} as Task, onAwait: () => () => undefined };

  expect(within(dying, () => Reply.resolve().then(() => 1))).toBeInstanceOf(Reply);
});
