/** Tests of the declarations of all commands and queries: their bytes, their rules, and their format versions. */

import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  commands,
  decodeCommand,
  encodeCommand,
  FORMAT_VERSION,
  isPlain,
  itemsIn,
  versionIn,
  type StoreCommand,
} from "../../../src/store/protocol/commands.ts";
import { command as declared, commandIn } from "../../../src/store/protocol/declarations.ts";
import { keyOperations } from "../../../src/store/keys/protocol/keys.ts";
import { MAX_DEPTH } from "../../../src/raft/codec/msgpack-reader.ts";
import type { Rule } from "../../../src/raft/util/check-options.ts";
import { StoreMachine } from "../../../src/store/member/state-machine.ts";
import { machineQueryFrom } from "../../../src/store/protocol/queries.ts";
import { encode } from "../../../src/raft/codec/msgpack.ts";
import {
  put,
  get,
  absent,
  worker,
  grant,
  acquire,
  enqueue,
  finish,
  settings,
  EXAMPLES,
} from "../support/example-commands.ts";
import { command } from "../support/histories.ts";

const from = (hex: string): Uint8Array =>
  new Uint8Array(Buffer.from(hex.replaceAll(" ", ""), "hex"));

const examples = Object.values<readonly (readonly [StoreCommand, string])[]>(EXAMPLES).flat();

test.each(examples)("the encoding of a command never changes: %j", (example, bytes) => {
  expect(new Uint8Array(encodeCommand(example))).toEqual(from(bytes));
  expect(decodeCommand(from(bytes), FORMAT_VERSION)).toEqual(example);
});

test.each([
  "0000000000000000",
  "000fffffffffffff",
  "ffffffffffffffff",
  "0000000000000001 09 0000000000000001",
])("a plain put with the lifetime %s is invalid", (lifetime) => {
  expect(decodeCommand(from(`09 ${lifetime} 02 0001 6b 00000001 76`), 1)).toBeUndefined();
});

test("the layout of a plain put drops no declared option", () => {
  const plainFields = Object.keys(commands.put.fields).filter((name) =>
    isPlain({ ...put, [name]: 1 }),
  );
  expect(plainFields).toEqual(["key", "value", "ttlMs", "migration"]);
});

test("a declaration does not compile without its role, its writes, or whether it is data", () => {
  const { role, writes, isData, ...rest } = commands.put;
  // @ts-expect-error -- The role is missing.
  declared({ ...rest, writes, isData });
  // @ts-expect-error -- The writes are missing.
  declared({ ...rest, role, isData });
  // @ts-expect-error -- isData is missing.
  declared({ ...rest, role, writes });
  expect(declared({ ...rest, role, writes, isData })).toEqual(commands.put);
});

test.each(Object.keys(keyOperations))(
  "the operation %s declares that it reads or writes its key",
  (type) => {
    expect(itemsIn({ type, key: "k" } as StoreCommand)).toMatchObject([{ key: "k" }]);
  },
);

test("the decoder reads the deepest command that the declarations allow", () => {
  expect(depthOf(commandIn(commands))).toBeLessThanOrEqual(MAX_DEPTH);
});

function depthOf({ parts }: Rule): number {
  if (parts === undefined) return 0;
  if ("item" in parts) return 1 + depthOf(parts.item);
  const all = "fields" in parts ? [parts.fields] : Object.values(parts.types);
  return 1 + Math.max(...all.flatMap((rules) => Object.values(rules).map(depthOf)));
}

test("each put of a batch keeps its own lifetime", () => {
  const batch = {
    type: "batch",
    puts: [
      { ...put, ttlMs: 7 },
      { ...put, key: "j" },
    ],
  } as const;
  expect(decodeCommand(encodeCommand(batch), 1)).toEqual(batch);
});

/** Commands do not distinguish -0 from 0, and neither does JSON. */
function plain(value: unknown): unknown {
  return JSON.parse(
    JSON.stringify(value, (_, each: unknown) => (each instanceof Uint8Array ? [...each] : each)),
  );
}

test("a command is decoded to the same value from a part of a larger array, unless it is cut or extended", async () => {
  const any = fc.oneof(command, fc.constantFrom(...examples.map(([example]) => example)));
  await fc.assert(
    fc.property(any, fc.nat(20), (given, offset) => {
      const around = new Uint8Array([...new Uint8Array(offset), ...encodeCommand(given), 0]);
      const decoded = (end: number) => decodeCommand(around.subarray(offset, end), FORMAT_VERSION);
      expect(plain(decoded(around.length - 1))).toEqual(plain(given));
      expect(decoded(around.length)).toBeUndefined();
      for (let end = offset; end < around.length - 1; end += 1)
        expect(decoded(end)).toBeUndefined();
    }),
    { numRuns: 300 },
  );
});

test("a command does not keep the sign of zero, because a snapshot would lose it", () => {
  expect(decodeCommand(encodeCommand({ ...put, value: -0 }), 1)).toEqual({ ...put, value: 0 });
});

/** The order of the fields is that of the declaration, and none is left out, so that `packed` can encode them without the rules. */
const fullPut = {
  ...put,
  previous: undefined,
  ttlMs: undefined,
  lease: undefined,
  keepTtl: undefined,
};
const fullSet = {
  type: "compare-and-set",
  ...absent,
  value: 1,
  previous: undefined,
  ttlMs: undefined,
  lease: undefined,
  keepTtl: undefined,
};
const fullEnqueue = {
  ...enqueue,
  key: undefined,
  priority: undefined,
  delayMs: undefined,
  at: undefined,
  group: undefined,
  nonce: undefined,
  limits: undefined,
  replace: undefined,
};
const transaction = { type: "transaction", when: [], then: [], else: [] };
const done = (count: number) => ({
  type: "done",
  claim: 1,
  operations: Array.from({ length: count }, () => get),
  result: undefined,
  resultProblem: undefined,
});

function packed(value: unknown): unknown {
  const isNested = typeof value === "object" && value !== null && !(value instanceof Uint8Array);
  if (!isNested) return value;
  const list = Object.values(value).map(packed);
  return list.slice(0, list.findLastIndex((each) => each !== undefined) + 1);
}

const entryOf = (given: object): Uint8Array =>
  Buffer.concat([Uint8Array.of(0), encode(packed(given))]);

async function resultOf(payload: Uint8Array): Promise<string | undefined> {
  const [result] = await new StoreMachine().apply([{ index: 1, term: 1, time: 1, payload }]);
  return result?.status;
}

test("the commands from which the invalid ones are derived are valid", () => {
  for (const valid of [
    fullPut,
    fullSet,
    fullEnqueue,
    transaction,
    grant,
    acquire,
    { ...finish, ends: [done(1)] },
  ])
    expect(decodeCommand(entryOf(valid), FORMAT_VERSION)).toEqual(valid);
});

test.each<[problem: string, command: object]>([
  ["the type of the command must be one of format, get, put", { type: "put-it", key: "k" }],
  ["a key must be a non-empty string, not undefined", { type: "get" }],
  ['a key must be a non-empty string, not ""', { ...get, key: "" }],
  ["a key must have at most 1024 characters, not 1025", { ...get, key: "k".repeat(1_025) }],
  [
    "a value must be a string, a number, bytes or JSON, not undefined",
    { ...fullPut, value: undefined },
  ],
  ["a value must be a string, a number, bytes or JSON, not true", { ...fullPut, value: true }],
  ["a value must have at most 1048576 bytes", { ...fullPut, value: new Uint8Array(2 ** 20 + 1) }],
  ["a number must be finite, not NaN", { ...fullPut, value: NaN }],
  ["a number must be finite, not Infinity", { ...fullPut, value: Infinity }],
  ["ttlMs must be a whole number from 1 to 3153600000000, not 0", { ...fullPut, ttlMs: 0 }],
  ["ttlMs must be", { ...fullPut, ttlMs: 2 ** 42 }],
  ["ttlMs must be", { ...fullPut, ttlMs: "1" }],
  ["ttlMs must be", { ...fullPut, ttlMs: null }],
  ["the id of the lease must be", { ...fullPut, lease: {} }],
  ["either ttlMs or a lease", { ...fullPut, ttlMs: 1, lease: { id: 1 } }],
  ["the type of expected must be one of absent, value, index", { ...fullSet, expected: {} }],
  ["a key without a value cannot expire", { ...fullSet, value: undefined, ttlMs: 1 }],
  [
    "only a string or bytes can be appended",
    { type: "append", key: "k", value: 1, previous: true },
  ],
  ["by must be a safe integer", { type: "increment", key: "k", by: 0.5 }],
  ['version must be a whole number of at least 1, not "2"', { type: "format", version: "2" }],
  ["then[0]: the type of the item must be", { ...transaction, then: [transaction] }],
  [
    "else[1]: a key can have either",
    { ...transaction, else: [get, { ...fullPut, ttlMs: 1, lease: { id: 1 } }] },
  ],
  ["then must have at most 1024 items", { ...transaction, then: done(1_025).operations }],
  [
    "at most 1024 conditions and operations, not 1025",
    { ...transaction, when: [absent], then: done(1_024).operations },
  ],
  ["ttlMs must be a whole number from 2000 to 2073600000, not 1999", { ...grant, ttlMs: 1_999 }],
  ["ttlMs must be", { ...grant, ttlMs: 2_073_600_001 }],
  ["host must be", { ...grant, host: "h".repeat(256) }],
  ["process must be", { ...grant, process: -1 }],
  ["lease must be", { type: "renew-lease", lease: 0, lowestRequest: 3 }],
  ["lowestRequest must be", { type: "renew-lease", lease: 5, lowestRequest: 0 }],
  ["name must be a text of 1 to 1024 characters", { ...acquire, name: "" }],
  ["name must be", { ...acquire, name: "l".repeat(1_025) }],
  ["request must be", { ...acquire, request: 0 }],
  ["request must be", { ...acquire, request: Number.MAX_SAFE_INTEGER }],
  ['mode must be "read" or "write", not "rw"', { ...acquire, mode: "rw" }],
  ["permits must be", { ...acquire, permits: 0 }],
  ["wait must be", { ...acquire, wait: 1 }],
  ["queue must be", { ...fullEnqueue, queue: "\0" }],
  ["id must be", { ...fullEnqueue, id: "" }],
  ["data must be JSON text of at most 16384 bytes", { ...fullEnqueue, data: "ü".repeat(8_193) }],
  ["priority must be", { ...fullEnqueue, priority: "urgent" }],
  ["delayMs must be", { ...fullEnqueue, delayMs: 2 ** 42 }],
  ["at must be", { ...fullEnqueue, at: 0.5 }],
  ["either delayMs or at", { ...fullEnqueue, delayMs: 1, at: 1 }],
  ["topic must be", { type: "publish", topic: "\0", id: "i", data: "1" }],
  ["maxRunning must be", { type: "configure-queue", queue: "q", ...settings, maxRunning: 0 }],
  ["concurrency must be", { type: "work", ...worker, queue: "q", concurrency: 1_001 }],
  ["ends[0]: the type of the item must be", { ...finish, ends: [{ type: "over", claim: 1 }] }],
  [
    "ends[0]: reason must be",
    { ...finish, ends: [{ type: "failed", claim: 1, reason: "r".repeat(1_001) }] },
  ],
  ["ends must have at most 1000 items", { ...finish, ends: Array<unknown>(1_001).fill(done(0)) }],
  ["at most 1024 conditions and operations, not 1025", { ...finish, ends: [done(1_024), done(1)] }],
])("clients and members refuse the invalid command %#: %s", async (problem, given) => {
  expect(() => encodeCommand(given as StoreCommand)).toThrow(
    expect.objectContaining({
      code: "RAFT_INVALID_COMMAND",
      outcome: "rejected",
      message: expect.stringContaining(problem),
    }),
  );
  expect(await resultOf(entryOf(given))).toBe("invalid-command");
});

test.each([
  { ...put, key: "\ud800" },
  { ...put, value: "\ud800" },
  { ...acquire, name: "\ud800" },
  { ...enqueue, key: "\ud800" },
])("a client refuses the lone surrogate in %j, because the log would change it", (given) => {
  expect(() => encodeCommand(given)).toThrow("lone surrogate");
});

test.each<[string, Uint8Array]>([
  ["no bytes", from("")],
  ["an unknown kind", from("04 92 a3676574 a16b")],
  ["an additional field", entryOf({ ...get, more: 1 })],
  ["a missing field", entryOf({ type: "delete" })],
  ["an empty field at the end", from("00 93 a664656c657465 a16b d40000")],
  ["a map instead of the array", Buffer.concat([Uint8Array.of(0), encode(get)])],
  ["a type that every object has", entryOf({ type: "constructor" })],
  ["a plain put with an empty key", from("02 0000 00000001 76")],
  [
    "a plain put with a value that is too long",
    from(`03 0001 6b 00100001 ${"00".repeat(2 ** 20 + 1)}`),
  ],
])("a log entry with %s gets the result invalid-command", async (_, payload) => {
  expect(await resultOf(payload)).toBe("invalid-command");
});

test("a command is invalid before its format version", () => {
  expect(decodeCommand(encodeCommand(get), 0)).toBeUndefined();
});

test("a new operation needs its format version, also in a transaction and at the end of a job", () => {
  const next = { ...commands, touch: { ...commands.get, since: 2 } };
  const versionOf = (given: object): number => versionIn(next, given as StoreCommand);
  const touch = { type: "touch", key: "k" };
  expect(versionOf({ ...transaction, then: [get] })).toBe(1);
  expect(versionOf(touch)).toBe(2);
  expect(versionOf({ ...transaction, else: [touch, get] })).toBe(2);
  expect(versionOf({ ...finish, ends: [{ ...done(0), operations: [touch] }] })).toBe(2);
});

test.each([
  ["k"],
  [{ type: "keys" }],
  [{ type: "get", key: "" }],
  [{ type: "range", start: 1, limit: 1, reverse: false }],
  [{ type: "range", limit: 0, reverse: false }],
  [{ type: "changes", after: -1, isPrefix: true, text: "", wait: true }],
  [{ type: "locks", limit: 0 }],
  [{ type: "locks", after: { name: "l" }, limit: 1 }],
  [{ type: "request", name: "", ...worker }],
  [{ type: "worker", lease: 5, request: 0, after: 0 }],
  [{ type: "dead-letters", queue: "q\0", after: 0, wait: true }],
  [{ type: "queues", limit: 1_001 }],
  [{ type: "jobs", queue: "q" }],
  [{ type: "schedules", after: "", limit: 1 }],
])("a member refuses the invalid query %j", (query) => {
  expect(() => machineQueryFrom(query)).toThrow(
    expect.objectContaining({ code: "RAFT_INVALID_COMMAND" }),
  );
});
