/** The duties that are rarely needed sleep while a cluster only replicates. */

import { expect, onTestFinished, test, vi } from "vitest";
import { Bootstrapper } from "../../../src/raft/cluster/bootstrap.ts";
import { BUSY, JUMP_MS, Sleep } from "../../../src/raft/cluster/sleep.ts";
import { Verifier } from "../../../src/raft/cluster/verification/verifier.ts";
import { Repairs } from "../../../src/raft/node/repair.ts";
import { Snapshots } from "../../../src/raft/node/snapshots/snapshots.ts";
import { Ledgers } from "../node/support/ledger.ts";

/** Returns a sleep that has just begun. `turn` returns whether the sleeper was called. */
function asleep(idleUntil = Infinity) {
  const core = { role: "follower", currentTerm: 1, leader: "n1", configurations: [], snapshot: {} };
  const state = { ...core, now: 0, options: { invariants: "all" } };
  const [sleeper, wall] = [{ idleUntil }, { offset: 5000 }];
  const sleep = new Sleep(state as never, { wallTime: () => state.now + wall.offset });
  sleep.add({ idleUntil: Infinity }, sleeper);
  const turn = (now = state.now + 1): boolean => {
    state.now = now;
    sleep.onSteps();
    const { isOver } = sleep;
    sleep.onTurnEnded();
    return isOver;
  };
  expect([turn(), turn()]).toEqual([true, false]);
  return { sleep, sleeper, state, wall, turn };
}

test("the sleep ends at the earliest deadline", () => {
  const { turn } = asleep(100);

  expect([turn(99), turn(100)]).toEqual([false, true]);
});

test.each([
  { role: "leader" },
  { currentTerm: 2 },
  { leader: undefined },
  { configurations: [] },
  { snapshot: {} },
  { graceMs: 1 },
])("the change %o ends the sleep for one turn", (change) => {
  const { state, turn } = asleep();
  Object.assign(state, change);

  expect([turn(), turn()]).toEqual([true, false]);
});

test.each([JUMP_MS, -JUMP_MS])("a jump of the wall clock by %i ms ends the sleep", (ms) => {
  const { wall, turn } = asleep();
  wall.offset += ms / 2;
  expect(turn()).toBe(false);
  wall.offset += ms / 2;

  expect([turn(), turn()]).toEqual([true, false]);
});

test("an event in the middle of a turn counts for the rest of it, and for the next turn", () => {
  const { sleep, turn } = asleep();
  sleep.onSteps();
  sleep.wake();
  expect(sleep.isOver).toBe(true);
  sleep.onTurnEnded();

  expect([turn(), turn()]).toEqual([true, false]);
});

test("a busy duty gets each turn, until it is idle again", () => {
  const { sleep, sleeper, turn } = asleep();
  sleeper.idleUntil = BUSY;
  sleep.wake();
  expect([turn(), turn(), turn()]).toEqual([true, true, true]);
  sleeper.idleUntil = Infinity;

  expect([turn(), turn()]).toEqual([true, false]);
});

test("a duty that gets work without an event violates an invariant", () => {
  const { sleeper, turn } = asleep();
  sleeper.idleUntil = BUSY;

  expect(() => turn()).toThrow("an event wakes a duty that has work");
});

test("commands do not wake bootstrap, verification, repair or the transfers", async () => {
  const { cluster } = await Ledgers.start({ inMemory: true });
  const leader = await cluster.leader();
  await cluster.clock.advance(2000);
  onTestFinished(() => void vi.restoreAllMocks());
  const eachTurn = vi.spyOn(Snapshots.prototype, "onTurn");
  const duties = [
    vi.spyOn(Bootstrapper.prototype, "onTurn"),
    vi.spyOn(Verifier.prototype, "onTurn"),
    vi.spyOn(Repairs.prototype, "onTurn"),
    vi.spyOn(Snapshots.prototype, "settle"),
  ];

  for (let count = 0; count < 10; count += 1)
    await cluster.clock.settle(leader.propose(Buffer.from(`k${count}`)));

  const turns = eachTurn.mock.calls.length;
  expect(turns).toBeGreaterThan(50);
  // Timers still wake them.
  for (const { mock } of duties) expect(mock.calls.length).toBeLessThan(turns / 5);
  expect(await cluster.clock.settle(leader.verify())).toMatchObject({ outcome: "equal" });
});
