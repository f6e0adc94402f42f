/** Tests of the recorder and of the file format of histories. */

import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { toJsonLines } from "../../../../sim/simulator/history/history-file.ts";
import { HistoryRecorder } from "../../../../sim/simulator/history/history.ts";
import { historyOf } from "../../../../sim/simulator/store/checks/to-history.ts";
import type { Call, OpenOperation, Result } from "../../../../sim/simulator/history/history.ts";
import type { KeyOperation } from "../../../../sim/simulator/store/clients/operation.ts";
import { answered, nothing, someBrokenHistory, unanswered } from "../../support/histories.ts";

const key = "k";
const put: Call = { op: "put", key, value: "a" };
const done: Result = { status: "ok", previous: nothing, index: 1 };

describe("HistoryRecorder", () => {
  test("each start and each end of an operation gets a new time", () => {
    const recorder = new HistoryRecorder();
    const first = recorder.start("c1", put);
    const second = recorder.start("c2", { op: "get", key });
    second.complete(done);
    first.reject();

    expect(recorder.operations).toMatchObject([
      { client: "c1", call: put, start: 1, end: 4, result: { status: "rejected" } },
      { client: "c2", start: 2, end: 3, result: done },
    ]);
  });

  test("the times come from the given counter", () => {
    let time = 100;
    const recorder = new HistoryRecorder(() => (time += 10));
    recorder.start("c1", put).complete(done);
    expect(recorder.operations).toMatchObject([{ start: 110, end: 120 }]);
  });

  test("after an unknown outcome, the client continues under a new name", () => {
    const recorder = new HistoryRecorder();
    recorder.start("c1", put).unknown();
    recorder.start("c1", put).unknown();
    recorder.start("c1", put).complete(done);
    recorder.start("c2", put);

    expect(recorder.operations).toMatchObject([
      { client: "c1", end: undefined, result: undefined },
      { client: "c1/2", end: undefined },
      { client: "c1/3", result: done },
      { client: "c2", end: undefined, result: undefined },
    ]);
  });

  test("a client that gives up several calls at once gets only one new name", () => {
    const recorder = new HistoryRecorder();
    const pipelined = [recorder.start("c1", put), recorder.start("c1", put)];
    for (const operation of pipelined) operation.unknown();
    recorder.start("c1", put);
    expect(recorder.operations.map(({ client }) => client)).toEqual(["c1", "c1", "c1/2"]);
  });

  test("a late result is recorded, but a second one is an error", () => {
    const recorder = new HistoryRecorder();
    const operation = recorder.start("c1", put);
    operation.unknown();
    operation.complete(done);
    expect(recorder.operations).toMatchObject([{ client: "c1", start: 1, end: 2, result: done }]);
    expect(() => operation.complete(done)).toThrow("one outcome");
    expect(() => operation.reject()).toThrow("one outcome");
    expect(() => operation.unknown()).toThrow("one outcome");
  });
});

describe("historyOf", () => {
  const calls = [
    { client: 0, startStep: 1, endStep: 5, outcome: "unknown" },
    { client: 0, startStep: 2, endStep: 7, outcome: "unknown" },
    { client: 1, startStep: 3, endStep: 4, outcome: "ok" },
    { client: 0, startStep: 6, endStep: 9, outcome: "unknown" },
    { client: 0, startStep: 8, endStep: 10, outcome: "ok" },
    { client: 0, startStep: 9, endStep: undefined, outcome: undefined },
    { client: 1, startStep: 11, endStep: 12, outcome: "rejected" },
  ] as const;

  test("historyOf names clients like the recorder after an unknown outcome", () => {
    const operations = calls.map((call, id): KeyOperation => ({
      id,
      ...call,
      type: "put",
      key,
      value: "a",
      expected: undefined,
      call: "",
      startUs: 0,
      error: undefined,
      index: call.outcome === "ok" ? id : undefined,
      status: undefined,
      found: undefined,
      foundIndex: undefined,
      answer: undefined,
    }));
    const recorder = new HistoryRecorder();
    const open = new Map<number, OpenOperation>();
    for (let step = 1; step <= 12; step += 1) {
      for (const [at, { endStep, outcome }] of calls.entries()) {
        if (endStep !== step) continue;
        if (outcome === "unknown") open.get(at)?.unknown();
        else open.get(at)?.complete(done);
      }
      for (const [at, { client, startStep }] of calls.entries())
        if (startStep === step) open.set(at, recorder.start(`c${client + 1}`, put));
    }
    const names = historyOf(operations).map(({ client }) => client);
    expect(names).toEqual(["c1", "c1", "c2", "c1/2", "c1/2", "c1/3", "c2"]);
    expect(names).toEqual(recorder.operations.map(({ client }) => client));
  });
});

describe("history files", () => {
  test("a file has one line per operation with all fields", () => {
    const expected = { type: "value", value: 1 } as const;
    const history = [
      answered("c1", { op: "cas", key, expected, value: undefined }, [1, 5], {
        status: "mismatch",
        previous: { value: "a", index: 3 },
        index: 4,
      }),
      answered("c2", { op: "get", key, consistency: "local" }, [2, 3], { previous: nothing }),
      unanswered("c1/2", put, 6),
    ];
    expect(toJsonLines(history)).toBe(
      [
        '{"client":"c1","op":"cas","key":"k","value":null,"expected":{"type":"value","value":1},"start":1,"end":5,"result":{"status":"mismatch","previous":{"value":"a","index":3},"index":4}}',
        '{"client":"c2","op":"get","key":"k","value":null,"expected":null,"start":2,"end":3,"result":{"status":"ok","previous":{"value":null,"index":null},"index":null},"consistency":"local"}',
        '{"client":"c1/2","op":"put","key":"k","value":"a","expected":null,"start":6,"end":null,"result":null}',
        "",
      ].join("\n"),
    );
  });

  test("each operation is one line of JSON, whatever its key", async () => {
    await fc.assert(
      fc.property(
        someBrokenHistory({ maxLength: 20, keys: [key, '\n\u2028"', "é"] }),
        (history) => {
          const lines = toJsonLines(history).split("\n").slice(0, -1);
          expect(lines.map((line) => JSON.parse(line) as unknown)).toMatchObject(
            history.map(({ client, call, start }) => ({
              client,
              op: call.op,
              key: call.key,
              start,
            })),
          );
        },
      ),
    );
  });
});
