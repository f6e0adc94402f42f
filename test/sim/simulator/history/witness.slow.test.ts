/** Tests of the check by log index, with and without a golden log. */

import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import type { GoldenCommand } from "../../../../sim/simulator/history/golden-log.ts";
import type { Call, Operation } from "../../../../sim/simulator/history/history.ts";
import { checkWitness } from "../../../../sim/simulator/history/witness.ts";
import {
  answered,
  hasSomeOrder,
  nothing,
  someBrokenHistory,
  someTrueHistory,
  unanswered,
} from "../../support/histories.ts";
import { longHistory } from "../../support/long-histories.ts";
import { wrongHistories } from "../../support/wrong-histories.ts";

const key = "k";
const put = (value: string): Call => ({ op: "put", key, value });
const get: Call = { op: "get", key };
const local: Call = { op: "get", key, consistency: "local" };
const a = { value: "a", index: 1 };
const b = { value: "b", index: 2 };
const written = answered("c1", put("a"), [1, 2], { previous: nothing, index: 1 });

function cas(value: string, expected: "absent" | "x" | "y"): Call {
  const expectation =
    expected === "absent"
      ? ({ type: "absent" } as const)
      : ({ type: "value", value: expected } as const);
  return { op: "cas", key, value, expected: expectation };
}

/** A local read that takes two units of time. */
function goldenOf(...calls: Call[]): GoldenCommand[] {
  return calls.map((call, at) => ({ index: at + 1, call }));
}

describe("checkWitness refuses", () => {
  test.each(wrongHistories)("$name", ({ history }) => {
    // Without a golden log, keys with unknown writes are undecided, but never accepted.
    const hasUnknown = history.some(({ end }) => end === undefined);
    expect(checkWitness(history).type).toBe(hasUnknown ? "undecided" : "violation");
  });

  test("an operation that ended before one with a lower index began", () => {
    const later = answered("c2", put("b"), [5, 6], { index: 2 });
    const early = answered("c3", { op: "delete", key: "other" }, [1, 4], { index: 3 });
    expect(checkWitness([later, early])).toEqual({
      type: "violation",
      violation: { type: "order", earlier: later, operation: early },
    });
    expect(checkWitness([later, { ...early, end: 5 }]).type).toBe("linearizable");
  });

  test("a result that differs from the replay", () => {
    const read = answered("c2", get, [3, 4], { previous: b, index: 1 });
    expect(checkWitness([read, written])).toEqual({
      type: "violation",
      violation: { type: "answer", operation: read, state: a },
    });
  });

  test.each([put("b"), { op: "delete", key: "other" } as const])(
    "two writes with the same index, unless they are puts of different keys: %j",
    (call) => {
      const packed = answered("c2", { op: "put", key: "other", value: "b" }, [1, 2], { index: 1 });
      expect(checkWitness([written, packed]).type).toBe("linearizable");
      const other = answered("c2", call, [1, 2], { index: 1 });
      expect(checkWitness([written, other])).toEqual({
        type: "violation",
        violation: { type: "shared-index", earlier: written, operation: other },
      });
    },
  );
});

describe("checkWitness with reads at the same index", () => {
  test("reads at the index of a write come after it, in any order", () => {
    const late = answered("c2", get, [8, 9], { previous: a, index: 1 });
    const early = answered("c3", get, [3, 4], { previous: a, index: 1 });
    expect(checkWitness([late, early, written]).type).toBe("linearizable");
  });

  test("reads at one index come before those at the next index", () => {
    const read = answered("c2", get, [8, 9], { previous: a, index: 1 });
    const next = answered("c1", put("b"), [3, 4], { previous: a, index: 2 });
    expect(checkWitness([written, read, next])).toMatchObject({ violation: { type: "order" } });
  });
});

describe("checkWitness with local reads", () => {
  const next = answered("c1", put("b"), [3, 4], { previous: a, index: 2 });

  test("a local read may be stale, but must be correct for its index", () => {
    const old = answered("c2", local, [8, 9], { previous: a, index: 1 });
    const untrue = answered("c2", local, [8, 9], { previous: nothing, index: 1 });
    expect(checkWitness([written, next, old]).type).toBe("linearizable");
    expect(checkWitness([written, next, untrue])).toMatchObject({ violation: { type: "answer" } });
  });

  test("a local read must not see a later write", () => {
    const early = answered("c2", local, [1, 2], { previous: b, index: 2 });
    expect(checkWitness([written, next, early])).toMatchObject({ violation: { type: "order" } });
  });
});

describe("checkWitness with unknown outcomes", () => {
  const lost = unanswered("c3", put("b"), 3);
  const seen = answered("c2", get, [4, 5], { previous: b, index: 2 });
  const gone = answered("c2", get, [6, 7], { previous: a, index: 2 });

  test("without a golden log, a key is undecided only if its results need an unknown write", () => {
    const elsewhere = answered("c2", { op: "get", key: "other" }, [8, 9], {
      previous: nothing,
      index: 2,
    });
    expect(checkWitness([written, lost, seen, elsewhere])).toEqual({
      type: "undecided",
      keys: [key],
    });
    expect(checkWitness([written, lost, { ...gone, start: 4 }]).type).toBe("linearizable");
  });

  test("an unknown write takes effect at its index in the golden log", () => {
    const golden = goldenOf(put("a"), put("b"));
    expect(checkWitness([written, lost, seen], { golden }).type).toBe("linearizable");
    expect(checkWitness([written, lost, gone], { golden })).toMatchObject({
      violation: { type: "answer", operation: gone },
    });
  });

  test("an unknown write that is not in the golden log has no effect", () => {
    const golden = goldenOf(put("a"));
    expect(checkWitness([written, lost, seen], { golden })).toMatchObject({
      violation: { type: "answer", operation: seen },
    });
  });

  test("an unknown write is not executed before it began", () => {
    const golden = goldenOf(put("a"), put("b"));
    const early = answered("c2", get, [1, 2], { previous: b, index: 2 });
    expect(checkWitness([written, lost, early], { golden })).toMatchObject({
      violation: { type: "order", earlier: lost, operation: early },
    });
  });

  test("equal unknown writes are matched in the order of their start", () => {
    const append: Call = { op: "append", key, value: "x" };
    const [second, first] = [unanswered("c2", append, 9), unanswered("c1", append, 1)];
    const read = answered("c3", get, [4, 5], { previous: { value: "x", index: 1 }, index: 1 });
    expect(checkWitness([second, first, read], { golden: goldenOf(append) }).type).toBe(
      "linearizable",
    );
    const golden = goldenOf(append, append, append);
    expect(checkWitness([second, first, read], { golden })).toMatchObject({
      violation: { type: "stray-command", command: golden[2] },
    });
  });
});

describe("checkWitness with a golden log", () => {
  test("the golden log must contain each acknowledged command at its index", () => {
    const golden = goldenOf(put("other"));
    expect(checkWitness([written], { golden })).toEqual({
      type: "violation",
      violation: { type: "false-answer", operation: written, executed: put("other") },
    });
    expect(checkWitness([written], { golden: [] })).toMatchObject({
      violation: { type: "false-answer", executed: undefined },
    });
  });

  test("the golden log may contain reads, but not skip an acknowledged index", () => {
    const read = { index: 1, call: get };
    const next = { index: 3, call: put("b") };
    const second = answered("c1", put("a"), [1, 2], { previous: nothing, index: 2 });
    const golden = [read, { index: 2, call: put("a") }, next];
    const lost = unanswered("c2", put("b"), 1);
    expect(checkWitness([second, lost], { golden }).type).toBe("linearizable");
    expect(checkWitness([second, lost], { golden: [read, next] })).toEqual({
      type: "violation",
      violation: { type: "false-answer", operation: second, executed: undefined },
    });
  });

  test("unknown calls with different expectations are distinguished", () => {
    const [early, late] = [unanswered("c1", cas("v", "y"), 1), unanswered("c2", cas("v", "x"), 9)];
    const golden = goldenOf(put("x"), cas("v", "x"));
    const first = answered("c3", put("x"), [1, 2], { previous: nothing, index: 1 });
    const seen = answered("c3", get, [4, 5], { previous: { value: "v", index: 2 }, index: 2 });
    expect(checkWitness([first, early, late, seen], { golden })).toMatchObject({
      violation: { type: "order", earlier: late, operation: seen },
    });
  });

  test("the result of each write needs an index if there is a golden log", () => {
    const mute = answered("c1", put("a"), [1, 2]);
    expect(() => checkWitness([mute], { golden: [] })).toThrow("names its index");
    expect(checkWitness([mute])).toEqual({ type: "undecided", keys: [key] });
  });

  test("a rejected command in the golden log is a violation, even if no read sees it", () => {
    const rejected = answered("c2", put("b"), [3, 4], { status: "rejected" });
    const golden = goldenOf(put("a"), put("b"));
    expect(checkWitness([written, rejected], { golden })).toEqual({
      type: "violation",
      violation: { type: "stray-command", command: golden[1], rejected },
    });
  });

  test("an acknowledged call must match the golden log in all its fields", () => {
    const executed = answered("c1", cas("v", "absent"), [1, 2], { previous: nothing, index: 1 });
    expect(checkWitness([executed], { golden: goldenOf(cas("v", "absent")) }).type).toBe(
      "linearizable",
    );
    for (const other of [
      cas("w", "absent"),
      cas("v", "x"),
      { ...cas("v", "absent"), key: "other" },
      put("v"),
      get,
    ]) {
      expect(checkWitness([executed], { golden: goldenOf(other) }).type).toBe("violation");
    }
  });
});

describe("checkWitness compared with a check of all orders", () => {
  test("correct histories are accepted with and without a golden log", async () => {
    await fc.assert(
      fc.property(someTrueHistory({ maxLength: 40, keys: ["k", "l"] }), (drawn) => {
        const { history } = drawn;
        expect(checkWitness(history, { golden: drawn.golden }).type).toBe("linearizable");
        expect(checkWitness(history).type).not.toBe("violation");
      }),
      { numRuns: 1000 },
    );
  });

  test("every accepted history is linearizable", async () => {
    const verdicts = { linearizable: 0, violation: 0, undecided: 0 };
    await fc.assert(
      fc.property(someBrokenHistory({ maxLength: 6, keys: [key] }), (history) => {
        const { type } = checkWitness(history);
        verdicts[type]++;
        expect(type !== "linearizable" || hasSomeOrder(history)).toBe(true);
      }),
      { numRuns: 4000 },
    );
    expect(Math.min(...Object.values(verdicts))).toBeGreaterThan(100);
  });

  test("a long history with a single wrong result is refused", () => {
    const { history, golden } = longHistory({ seed: 1, operations: 300, clients: 5, keys: 3 });
    for (const [at, { result }] of history.entries()) {
      if (result?.previous === undefined) continue;
      const previous = { value: "never written", index: undefined };
      const wrong = history.with(at, {
        ...history[at],
        result: { ...result, previous },
      } as Operation);
      expect(checkWitness(wrong, { golden }).type).toBe("violation");
    }
  });
});

test("200,000 operations with unknown outcomes are checked with the golden log", () => {
  const options = { operations: 200_000, clients: 50, keys: 1000, unknownPercent: 1 };
  const { history, golden } = longHistory({ seed: 5, ...options });
  expect(checkWitness(history, { golden }).type).toBe("linearizable");
});
