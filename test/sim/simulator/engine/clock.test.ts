/** Tests of the simulated clocks and the scheduler. */

import { expect, test } from "vitest";
import { Oscillator, SimClock } from "../../../../sim/simulator/engine/clock.ts";
import { Rng } from "../../../../sim/simulator/util/random.ts";
import { Scheduler, type Actor } from "../../../../sim/simulator/engine/scheduler.ts";

function rig(offsetUs = 0, driftPpm = 0) {
  const scheduler = new Scheduler({
    onStep: () => undefined,
    onThrow: (error) => expect.fail(String(error)),
  });
  const actor: Actor = { slot: 0, isAlive: true, gateUs: 0 };
  const oscillator = new Oscillator(scheduler, offsetUs, driftPpm);
  const clock = new SimClock(scheduler, oscillator, actor, new Rng(1, "clock"));
  return { scheduler, actor, oscillator, clock };
}

test("a drifting clock runs its timers by its own time", async () => {
  const { scheduler, clock } = rig(5000, 100_000);
  let firedUs = 0;
  clock.setTimer(110, () => (firedUs = scheduler.nowUs));
  await scheduler.run(1_000_000);
  expect(firedUs).toBe(100_000);
  expect(clock.now()).toBe(5 + 1100);
});

test("a timer fires earlier if the clock jumps forward", async () => {
  const { scheduler, clock, oscillator } = rig();
  let firedUs = 0;
  clock.setTimer(100, () => (firedUs = scheduler.nowUs));
  await scheduler.run(10_000);
  oscillator.jump(80_000);
  await scheduler.run(1_000_000);
  expect(firedUs).toBe(20_000);
});

test("no clock of an oscillator runs a timer early after the oscillator has slowed down", async () => {
  const { scheduler, oscillator, clock, actor } = rig();
  const second = new SimClock(scheduler, oscillator, actor, new Rng(2, "clock"));
  const shown: number[] = [];
  for (const each of [clock, second]) each.setTimer(100, () => shown.push(each.now()));
  oscillator.drift(-500_000);
  await scheduler.run(1_000_000);
  expect(shown).toEqual([100, 100]);
});

test("a cancelled timer never runs", async () => {
  const { scheduler, clock } = rig();
  clock.setTimer(100, () => expect.fail("the cancelled timer has run")).cancel();
  await scheduler.run(1_000_000);
  expect(clock.timers).toBe(0);
});

test("the clock of a paused process goes on, and its due timers run in order after the pause", async () => {
  const { scheduler, clock, actor } = rig();
  const ran: string[] = [];
  clock.setTimer(10, () => ran.push(`10 at ${clock.now()}`));
  clock.setTimer(20, () => ran.push(`20 at ${clock.now()}`));
  actor.gateUs = 50_000;
  await scheduler.run(100_000);
  expect(ran).toEqual(["10 at 50", "20 at 50"]);
});

test("a process that is resumed early runs at once what it has missed, in order", async () => {
  const { scheduler, clock, actor } = rig();
  const ran: string[] = [];
  for (const ms of [10, 20, 60]) clock.setTimer(ms, () => ran.push(`${ms} at ${clock.now()}`));
  actor.gateUs = 50_000;
  await scheduler.run(30_000);
  scheduler.resume(actor);
  await scheduler.run(100_000);
  expect(ran).toEqual(["10 at 30", "20 at 30", "60 at 60"]);
});

test("a process with a turn cost runs its next turn only after that time", async () => {
  const { scheduler, clock } = rig();
  clock.turnCostUs = 1000;
  const ranUs: number[] = [];
  for (let n = 0; n < 3; n += 1) clock.defer(() => ranUs.push(scheduler.nowUs));
  await scheduler.run(100_000);
  const [first = 0, second = 0, third = 0] = ranUs;
  expect(second - first).toBeGreaterThanOrEqual(1000);
  expect(third - second).toBeGreaterThanOrEqual(1000);
});

test("timers and deferred callbacks of a dead process never run", async () => {
  const { scheduler, clock, actor } = rig();
  clock.setTimer(1, () => expect.fail("the process is dead"));
  clock.defer(() => expect.fail("the process is dead"));
  actor.isAlive = false;
  await scheduler.run(100_000);
});

test("events run in the order of their times, then in the order of scheduling", async () => {
  const { scheduler } = rig();
  const rng = new Rng(3, "order");
  const planned = Array.from({ length: 500 }, (_, order) => ({ us: rng.below(50), order }));
  const ran: typeof planned = [];
  for (const each of planned) scheduler.after(each.us, 1, undefined, () => ran.push(each));
  await scheduler.run(100);
  expect(ran).toEqual(planned.toSorted((a, b) => a.us - b.us || a.order - b.order));
});

test("the wall clock jumps forward and back while the clock of a process goes on", async () => {
  const { scheduler, clock } = rig();
  const realNow = Date.now;
  const steps: { readonly wallMs: number; readonly ownMs: number }[] = [];
  let last = { wallMs: 0, ownMs: 0 };
  for (let second = 0; second < 20; second += 1) {
    clock.setTimer(1000 * second, () => {
      const next = { wallMs: clock.wallTime(), ownMs: clock.now() };
      expect(next.wallMs).toBe(Date.now());
      steps.push({ wallMs: next.wallMs - last.wallMs, ownMs: next.ownMs - last.ownMs });
      last = next;
    });
  }
  await scheduler.run(20_000_000);
  const later = steps.slice(1);
  expect(later).toHaveLength(19);
  expect(later.every(({ ownMs }) => Math.round(ownMs) === 1000)).toBe(true);
  expect(later.some(({ wallMs }) => wallMs < -60_000)).toBe(true);
  expect(later.some(({ wallMs }) => wallMs > 60_000)).toBe(true);
  expect(Date.now).toBe(realNow);
});
