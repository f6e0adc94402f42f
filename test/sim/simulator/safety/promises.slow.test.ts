/** The checks of limits, errors, results and times. Each test of a violation plants a bug, because a correct run cannot show that they work. */

import { afterEach, expect, test, vi } from "vitest";
import { runSchedule } from "../../../../sim/simulator/store/run.ts";
import { generate } from "../../../../sim/simulator/profiles/generate.ts";
import { problemIn } from "../../../../sim/simulator/schedule/schedule-file.ts";
import type { PlannedOperation, Schedule } from "../../../../sim/simulator/schedule/schedule.ts";
import { Operation } from "../../../../src/raft/client/operation.ts";
import { RaftError, rejection } from "../../../../src/raft/errors.ts";
import { Client } from "../../../../src/store/client/client.ts";
import { Table } from "../../../../src/store/keys/client/table.ts";

afterEach(() => vi.restoreAllMocks());

/** Returns a calm run of three nodes, in which the first client makes these operations after the election. */
function calm(...operations: readonly Partial<PlannedOperation>[]): Schedule {
  const usual = { atMs: 2000, client: 0, type: "put", key: 0, deadlineMs: 2000 } as const;
  return {
    ...generate(1, { profile: "calm", nodes: 3, durationMs: 6000 }),
    liveness: false,
    operations: operations.map((each, id) => ({ ...usual, id, ...each })),
  };
}

const TOURS = Array.from({ length: 11 }, (_, key) => ({ type: "tour", key }) as const);

test("all tours reach their end in a calm cluster with small parts and caches", async () => {
  const limits = { itemsPerPart: 2, jobsPerCommand: 1, historyBytes: 1024, draftBytes: 0 };

  const { violation, history } = await runSchedule({ ...calm(...TOURS), durationMs: 9000, limits });

  expect(violation).toBeUndefined();
  expect(history.filter(({ answer }) => answer?.startsWith("has made the tour"))).toHaveLength(11);
});

test("a tour notices a wrong result (documented-results)", async () => {
  vi.spyOn(Table.prototype, "deletePrefix").mockResolvedValue(3);

  const { violation } = await runSchedule(calm({ type: "tour", key: 1 }));

  expect(violation).toMatchObject({
    property: "documented-results",
    text: expect.stringContaining("expected 4"),
  });
});

test.each([
  ["a code that no client gets", new RaftError("RAFT_NOT_LEADER", "", { outcome: "rejected" })],
  ["a timeout before the time limit", new RaftError("RAFT_TIMEOUT", "", { outcome: "rejected" })],
  ["a full disk without a quota", new RaftError("RAFT_NO_SPACE", "", { outcome: "rejected" })],
  [
    "the error of a step outside of a workflow",
    rejection(
      "RAFT_VERSION_MISMATCH",
      'the step "a" has read the table depot/rows0 with 0 migrations, and this write has 1: write the row in a command that converts it',
    ),
  ],
])("%s violates explained-errors", async (_, error) => {
  vi.spyOn(Client.prototype, "put").mockRejectedValue(error);

  const { violation } = await runSchedule(calm({}));

  expect(violation?.property).toBe("explained-errors");
});

test("the refusal of an increment that the model has not refused violates explained-errors", async () => {
  const error = rejection("RAFT_INVALID_COMMAND", 'cannot increment "depot/rows0/a"');
  vi.spyOn(Client.prototype, "increment").mockRejectedValue(error);

  const { violation } = await runSchedule(calm({ type: "increment" }));

  expect(violation?.property).toBe("explained-errors");
});

test('"rejected" for a write without an answer violates rejected-has-no-effect, even if the write is lost', async () => {
  const action = { type: "crash-many", target: 0, count: 3, downMs: 10_000 } as const;
  const schedule: Schedule = {
    ...calm({}, { atMs: 3000, deadlineMs: 100 }),
    faults: [{ id: 1, when: { type: "at", atMs: 3001 }, action }],
  };
  expect((await runSchedule(schedule)).violation).toBeUndefined();
  vi.spyOn(Operation.prototype, "maybeApplied", "get").mockReturnValue(false);

  const { violation } = await runSchedule(schedule);

  expect(violation?.property).toBe("rejected-has-no-effect");
});

test("a member that may keep only one session drops the others, as the model does", async () => {
  const writes = [0, 1, 0, 1].map((client, at) => ({ client, atMs: 2000 + 100 * at }));
  const indexesWith = async (limits: Schedule["limits"]): Promise<number> => {
    const { violation, history } = await runSchedule({ ...calm(...writes), limits });
    expect(violation).toBeUndefined();
    return history.at(-1)?.index ?? 0;
  };

  // Two writes are refused, and sent again in a new session.
  expect(await indexesWith({ maxSessions: 1 })).toBe((await indexesWith({})) + 4);
});

test("a failover that takes longer than promised violates promised-times", async () => {
  const drill: Schedule = { ...generate(1, { profile: "stopwatch" }), drills: ["frozen-leader"] };

  const usual = await runSchedule({ ...drill, raft: {} });
  const slow = await runSchedule({ ...drill, raft: { electionTimeoutMs: 800 } });

  expect([usual.violation, slow.violation?.property]).toEqual([undefined, "promised-times"]);
});

test.each([
  [{ limits: { sessions: 3 } }, "limits must have whole numbers"],
  [{ limits: { maxSessions: -1 } }, "limits must have whole numbers"],
  [{ drills: ["nap"] }, "drills must be a list"],
])("a schedule with %j is invalid", (fields, problem) => {
  expect(problemIn({ ...calm(), ...fields }, [])).toContain(problem);
});
