/** Tests that the validity of a command depends only on its bytes and the format version. */

import { describe, expect, test } from "vitest";
import { isStackOverflow } from "../../../src/raft/errors.ts";
import { KvMachine } from "../../../src/store/member/state-machine.ts";
import { decodeCommand, encodeCommand } from "../../../src/store/protocol/commands.ts";
import type { KvCommand } from "../../../src/store/protocol/commands.ts";
import { copyOf } from "../../../src/store/protocol/values.ts";
import { decodeResult, encodeResult } from "../../../src/raft/protocol/encoded-result.ts";
import { EXAMPLES, finish, put } from "../support/example-commands.ts";
import { LENIENT_VALUES, nestedArrays, PLAIN_VALUES } from "../support/odd-commands.ts";
import { putOf, withField } from "../support/odd-commands.ts";
import { ODD_TEXTS } from "../support/odd-texts.ts";

function valueIn(payload: Uint8Array, version: number): unknown {
  const command = decodeCommand(payload, version) as KvCommand<"put"> | undefined;
  return command && copyOf(command.value);
}

function check(payload: Uint8Array): void {
  new KvMachine().checkCommand(payload);
}

const REFUSED = expect.objectContaining({ code: "RAFT_INVALID_COMMAND" }) as Error;

/** Calls a function with almost no stack, and then with more and more. Returns the results of the calls that had enough. */
function withLittleStack<Value>(call: () => Value): readonly Value[] {
  const results: Value[] = [];
  const errors: unknown[] = [];
  const descend = (): void => {
    try {
      descend();
    } catch {
      // This is the end of the stack.
    }
    try {
      if (results.length < 20) results.push(call());
    } catch (error) {
      errors.push(error);
    }
  };
  descend();
  expect(errors.length).toBeGreaterThan(0);
  expect(errors.filter((error) => !isStackOverflow(error))).toEqual([]);
  return results;
}

test.each(PLAIN_VALUES)(
  "store rule 110: a put of %s has the verdict of 0.2.0 in both format versions",
  (_, value, stored) => {
    expect([valueIn(putOf(value), 1), valueIn(putOf(value), 2)]).toEqual([stored, stored]);
  },
);

describe.each(LENIENT_VALUES)("a put with %s", (_, value, stored) => {
  test("store rule 110: the put is valid in format version 1, as in 0.2.0, and invalid in version 2", () => {
    expect([valueIn(putOf(value), 1), valueIn(putOf(value), 2)]).toEqual([stored, undefined]);
  });

  test("store rule 112: the leader refuses the put", () => {
    expect(() => check(putOf(value))).toThrow(REFUSED);
  });
});

test.each([2000, 20_000, 1_000_000])(
  "store rule 110: a field with %i nested lists is skipped in format version 1, because some member may have acknowledged the put",
  (depth) => {
    const payload = putOf(withField(nestedArrays(depth)));
    expect([valueIn(payload, 1), valueIn(payload, 2)]).toEqual([{ json: "1" }, undefined]);
    expect(() => check(payload)).toThrow(REFUSED);
  },
);

test.each([
  ["a plain put", encodeCommand(put), 2],
  ["a transaction", encodeCommand({ type: "transaction", when: [], then: [put], else: [] }), 2],
  ["a put with a deep field", putOf(withField(nestedArrays(500))), 1],
  ["a put with an extension", putOf(withField(`d47300 ${nestedArrays(50)}`)), 1],
])("store rule 111: a full stack never makes %s invalid", (_, payload, version) => {
  const expected = decodeCommand(payload, version);

  const results = withLittleStack(() => decodeCommand(payload, version));

  expect(expected).toBeDefined();
  expect(results).toEqual(results.map(() => expected));
});

describe("the result of a user's state machine", () => {
  const nested = (depth: number): unknown => (depth === 0 ? 1 : [nested(depth - 1)]);

  test("store rule 111: a result can have 500 levels, but not 501 or a cycle", () => {
    const cycle: unknown[] = [];
    cycle.push(cycle);
    expect(decodeResult(encodeResult(nested(500)))).toEqual({ value: nested(500) });
    expect([nested(501), cycle].map(encodeResult)).toEqual(Array(2).fill("it is not plain data"));
  });

  test("store rule 111: a full stack never becomes a result", () => {
    const value = nested(20);
    const results = withLittleStack(() => encodeResult(value));
    expect(results).toEqual(results.map(() => encodeResult(value)));
  });
});

test("store rule 112: the leader accepts each command of a client, and one that it does not know yet", () => {
  const examples = Object.values<readonly (readonly [KvCommand, string])[]>(EXAMPLES).flat();
  for (const [command] of examples) expect(() => check(encodeCommand(command))).not.toThrow();
  expect(() => check(Uint8Array.of(0, 0x91, 0xa1, 0x78))).not.toThrow();
});

test.each(ODD_TEXTS)(
  "store rule 112: the leader refuses a value that %s in each place",
  (_, json) => {
    const odd = { ...put, value: { json } };
    const expected = { type: "value", value: { json } } as const;
    const commands: readonly KvCommand[] = [
      odd,
      { ...odd, ttlMs: 1 },
      { type: "pack", puts: [put, odd] },
      { type: "compare-and-set", key: "k", expected },
      { type: "transaction", when: [], then: [], else: [odd] },
      { ...finish, ends: [{ type: "done", claim: 1, operations: [odd] }] },
      { type: "call", machine: "m", name: "n", arguments: [{ json }], id: "i" },
    ];
    for (const command of commands) expect(() => check(encodeCommand(command))).toThrow(REFUSED);
  },
);
