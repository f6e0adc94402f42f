/** Tests of the liveness phase with clusters that make no progress although all faults have ended. */

import { runApplication } from "../../../../sim/simulator/cluster/run.ts";
import { expect, test } from "vitest";
import type { StateMachine } from "../../../../src/raft/interfaces/state-machine.ts";
import type { Application } from "../../../../sim/simulator/cluster/application.ts";
import { runLiveness } from "../../../../sim/simulator/cluster/liveness.ts";
import { Simulation } from "../../../../sim/simulator/cluster/simulation.ts";
import { kvApplication } from "../../../../sim/simulator/store/application.ts";
import type { KeyOperation } from "../../../../sim/simulator/store/clients/operation.ts";
import { randomCommand } from "../../../../sim/simulator/store/clients/random-command.ts";
import { runSchedule } from "../../../../sim/simulator/store/run.ts";
import { Rng } from "../../../../sim/simulator/util/random.ts";
import { SCHEDULE } from "./liveness.support.ts";

function withMachine(
  change: (machine: StateMachine) => Partial<StateMachine>,
): Application<KeyOperation> {
  return {
    ...kvApplication,
    member: (place) => {
      const { stateMachine: machine, ...rest } = kvApplication.member(place);
      const original: StateMachine = {
        name: machine.name,
        apply: (commands) => machine.apply(commands),
        query: (query, index) => machine.query(query, index),
        snapshot: () => machine.snapshot(),
        restore: (chunks) => machine.restore(chunks),
      };
      return { ...rest, stateMachine: { ...original, ...change(original) } };
    },
  };
}

const never = (): Promise<never> => new Promise(() => undefined);

test("the liveness phase reports no violation for a correct cluster", async () => {
  expect(
    (
      await runApplication(
        withMachine(() => ({})),
        SCHEDULE,
      )
    ).violation,
  ).toBeUndefined();
});

test.each([
  ["reads are never answered", { query: never }],
  ["writes are never applied", { apply: never }],
])("the liveness phase reports calls-answered if %s", async (_, broken) => {
  const { violation } = await runApplication(
    withMachine(() => broken),
    SCHEDULE,
  );
  expect(violation).toMatchObject({
    property: "calls-answered",
    text: expect.stringContaining("RAFT_TIMEOUT"),
  });
});

// The id of an operation determines its random command.
const isSchedule = (id: number): boolean =>
  randomCommand(new Rng(SCHEDULE.seed, `command ${id}`), [], []).type === "set-schedule";

test("a leader that ignores schedules after a restart violates work-finishes", async () => {
  const started = new Set<number>();
  const forgetful: Application<KeyOperation> = {
    ...kvApplication,
    member: (place) => {
      const member = kvApplication.member(place);
      const isRestarted = started.has(place.slot);
      started.add(place.slot);
      return isRestarted ? { ...member, whileLeading: () => undefined } : member;
    },
  };
  let id = 0;
  while (!isSchedule(id)) id += 1;
  const schedule = {
    ...SCHEDULE,
    durationMs: 3000,
    operations: [{ id, atMs: 2000, client: 0, type: "command", key: 0, deadlineMs: 500 }] as const,
    faults: [
      {
        id: 0,
        when: { type: "at", atMs: 2999 },
        action: { type: "crash-many", target: 0, count: 3, downMs: 1000 },
      },
    ] as const,
  };
  expect((await runSchedule(schedule)).violation).toBeUndefined();
  const { violation } = await runApplication(forgetful, schedule);
  expect(violation?.property).toBe("work-finishes");
});

test.each([
  ["counts", undefined, undefined],
  ["does not count if it may have lost its state", 2, 2],
])("a whole copy on a voter that is down %s", async (_, fragile, rescues) => {
  const schedule = { ...SCHEDULE, stateOnDisk: { fragile } };
  const simulation = new Simulation(kvApplication, schedule, {});

  const { violation } = await simulation.run(() => {
    for (const { name, incarnation } of simulation.processes.slice(0, 2)) {
      Object.assign(incarnation ?? {}, { hasReadRot: true });
      simulation.safety.messages.rotten.add(name);
    }
    simulation.crash(2);
    return runLiveness(simulation);
  });

  expect([violation, simulation.excuses.used.damagedCopies]).toEqual([undefined, rescues]);
});

test("the restarts that begin the liveness phase damage no state", async () => {
  const schedule = { ...SCHEDULE, stateOnDisk: { fragile: 2 } };
  const put = { client: 0, type: "put", key: 0, deadlineMs: 500 } as const;
  const operations = [600, 700, 800].map((atMs, id) => ({ ...put, id, atMs }));
  const snapshot = { everyEntries: 2, keepEntries: 50 };
  const simulation = new Simulation(kvApplication, { ...schedule, operations, snapshot }, {});

  const { violation } = await simulation.run(() => {
    for (const { incarnation } of simulation.processes)
      Object.assign(incarnation ?? {}, { isHurt: true });
    return runLiveness(simulation);
  });

  expect([violation, simulation.safety.messages.rotten.size]).toEqual([undefined, 0]);
});
