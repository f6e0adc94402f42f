/** Tests that the validity of a command depends only on its bytes. */

import { describe, expect, test } from "vitest";
import { isStackOverflow } from "../../../src/raft/errors.ts";
import { StoreMachine } from "../../../src/store/member/state-machine.ts";
import {
  decodeCommand,
  encodeCommand,
  FORMAT_VERSION,
  type StoreCommand,
} from "../../../src/store/protocol/commands.ts";
import { copyOf } from "../../../src/store/protocol/values.ts";
import { decodeResult, encodeResult } from "../../../src/raft/protocol/encoded-result.ts";
import { EXAMPLES, finish, put } from "../support/example-commands.ts";
import { PLAIN_VALUES, putOf, REFUSED_VALUES } from "../support/odd-commands.ts";
import { ODD_TEXTS } from "../support/odd-texts.ts";

function valueIn(payload: Uint8Array): unknown {
  const command = decodeCommand(payload, FORMAT_VERSION) as StoreCommand<"put"> | undefined;
  return command && copyOf(command.value);
}

function check(payload: Uint8Array): void {
  new StoreMachine().checkCommand(payload);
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

test.each(PLAIN_VALUES)("a put of %s has a fixed verdict", (_, value, stored) => {
  expect(valueIn(putOf(value))).toEqual(stored);
});

test.each(REFUSED_VALUES)("a put with %s is invalid, and the leader refuses it", (_, value) => {
  expect(valueIn(putOf(value))).toBeUndefined();
  expect(() => check(putOf(value))).toThrow(REFUSED);
});

test.each([
  ["a plain put", encodeCommand(put)],
  ["a transaction", encodeCommand({ type: "transaction", when: [], then: [put], else: [] })],
])("a full stack never makes %s invalid", (_, payload) => {
  const expected = decodeCommand(payload, FORMAT_VERSION);

  const results = withLittleStack(() => decodeCommand(payload, FORMAT_VERSION));

  expect(expected).toBeDefined();
  expect(results).toEqual(results.map(() => expected));
});

describe("the result of a user's state machine", () => {
  const nested = (depth: number): unknown => (depth === 0 ? 1 : [nested(depth - 1)]);

  test("a result can have 500 levels, but not 501 or a cycle", () => {
    const cycle: unknown[] = [];
    cycle.push(cycle);
    expect(decodeResult(encodeResult(nested(500)))).toEqual({ value: nested(500) });
    expect([nested(501), cycle].map(encodeResult)).toEqual(Array(2).fill("it is not plain data"));
  });

  test("a full stack never becomes a result", () => {
    const value = nested(20);
    const results = withLittleStack(() => encodeResult(value));
    expect(results).toEqual(results.map(() => encodeResult(value)));
  });
});

test("the leader accepts each command of a client, and one that it does not know yet", () => {
  const examples = Object.values<readonly (readonly [StoreCommand, string])[]>(EXAMPLES).flat();
  for (const [command] of examples) expect(() => check(encodeCommand(command))).not.toThrow();
  expect(() => check(Uint8Array.of(0, 0x91, 0xa1, 0x78))).not.toThrow();
});

test.each(ODD_TEXTS)("the leader refuses a value that %s in each place", (_, json) => {
  const odd = { ...put, value: { json } };
  const expected = { type: "value", value: { json } } as const;
  const commands: readonly StoreCommand[] = [
    odd,
    { ...odd, ttlMs: 1 },
    { type: "batch", puts: [put, odd] },
    { type: "compare-and-set", key: "k", expected },
    { type: "transaction", when: [], then: [], else: [odd] },
    { ...finish, ends: [{ type: "done", claim: 1, operations: [odd] }] },
    { type: "call", module: "m", name: "n", arguments: [{ json }], id: "i" },
  ];
  for (const command of commands) expect(() => check(encodeCommand(command))).toThrow(REFUSED);
});
