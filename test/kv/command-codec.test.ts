/** Tests of the declarations of all commands and queries: their bytes, their rules, and their format versions. */

import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  commands,
  decodeCommand,
  encodeCommand,
  FORMAT_VERSION,
  versionIn,
} from "../../src/kv/protocol/commands.ts";
import type { CommandType, KvCommand } from "../../src/kv/protocol/commands.ts";
import { KvMachine } from "../../src/kv/machine/machine.ts";
import { machineQueryFrom } from "../../src/kv/protocol/queries.ts";
import { encode } from "../../src/codec/msgpack.ts";
import { command } from "./support/histories.ts";

const from = (hex: string): Uint8Array =>
  new Uint8Array(Buffer.from(hex.replaceAll(" ", ""), "hex"));

const put = { type: "put", key: "k", value: "v" } as const;
const get = { type: "get", key: "k" } as const;
const absent = { key: "k", expected: { type: "absent" } } as const;
const worker = { lease: 5, request: 2 };
const grant = { type: "grant-lease", ttlMs: 2_000, host: "h", process: 1, wallTime: 9 } as const;
const acquire = {
  type: "acquire",
  name: "l",
  ...worker,
  mode: "read",
  permits: 4,
  wait: true,
} as const;
const enqueue = { type: "enqueue", queue: "q", id: "i", data: "{}" } as const;
const finish = { type: "finish", ...worker } as const;
const settings = {
  maxAttempts: 5,
  baseMs: 1,
  maxMs: 2,
  maxRunning: 3,
  rateLimit: { max: 6, perMs: 7 },
  timeoutMs: 4,
};
const schedule = {
  cron: "c",
  timeZone: "z",
  queue: "q",
  data: "1",
  overlap: "skip",
  catchUpMs: 7,
} as const;

/** The compiler asks for an example of each new type of command. */
const EXAMPLES: {
  readonly [Type in CommandType]: readonly (readonly [KvCommand<Type>, bytes: string])[];
} = {
  format: [[{ type: "format", version: 2 }, "00 92 a6666f726d6174 02"]],
  get: [[get, "00 92 a3676574 a16b"]],
  put: [
    [put, "02 0001 6b 00000001 76"],
    [{ ...put, key: "ü", value: Uint8Array.of(7) }, "03 0002 c3bc 00000001 07"],
    [
      { ...put, value: -1.5, ttlMs: 300 },
      "00 96 a3707574 a16bcbbff8000000000000d40000cd012cd40000",
    ],
    [{ ...put, previous: true, lease: { id: 7 } }, "00 96 a3707574 a16ba176c3d400009107"],
    [{ ...put, value: { json: "[]" } }, "05 0001 6b 00000002 5b5d"],
    [{ ...put, value: -1.5 }, "06 0001 6b 00000008 bff8000000000000"],
  ],
  pack: [
    [
      { type: "pack", puts: [put, { ...put, key: "l", value: { json: "{}" } }] },
      "07 0002 02 0001 6b 00000001 76 05 0001 6c 00000002 7b7d",
    ],
  ],
  delete: [[{ type: "delete", key: "k", previous: true }, "00 93 a664656c657465 a16bc3"]],
  "compare-and-set": [
    [
      { type: "compare-and-set", ...absent, value: "", ttlMs: 1 },
      "00 97 af636f6d706172652d616e642d736574 a16b91a6616273656e74a0d4000001d40000",
    ],
    [
      { type: "compare-and-set", key: "k", expected: { type: "index", index: 9 } },
      "00 97 af636f6d706172652d616e642d736574 a16b92a5696e64657809d40000d40000d40000d40000",
    ],
    [
      { type: "compare-and-set", key: "k", expected: { type: "value", value: 1 }, value: 2 },
      "00 97 af636f6d706172652d616e642d736574 a16b92a576616c75650102d40000d40000d40000",
    ],
  ],
  append: [[{ type: "append", key: "k", value: "v" }, "00 94 a6617070656e64 a16ba176d40000"]],
  increment: [
    [{ type: "increment", key: "k", by: -1, ttlMs: 5 }, "00 94 a9696e6372656d656e74 a16bff05"],
  ],
  transaction: [
    [
      { type: "transaction", when: [absent], then: [put], else: [get] },
      "00 94 ab7472616e73616374696f6e 9192a16b91a6616273656e749196a3707574a16ba176d40000d40000d400009192a3676574a16b",
    ],
  ],
  "grant-lease": [[grant, "00 95 ab6772616e742d6c65617365 cd07d0a1680109"]],
  "renew-lease": [
    [{ type: "renew-lease", lease: 7, lowestRequest: 2 }, "01 93 ab72656e65772d6c65617365 0702"],
  ],
  "end-lease": [[{ type: "end-lease", lease: 7 }, "00 92 a9656e642d6c65617365 07"]],
  tick: [[{ type: "tick" }, "00 91 a47469636b"]],
  acquire: [[acquire, "00 97 a761637175697265 a16c0502a47265616404c3"]],
  release: [[{ type: "release", name: "l", ...worker }, "00 94 a772656c65617365 a16c0502"]],
  enqueue: [
    [
      { ...enqueue, key: "k", priority: "high", delayMs: 300, group: "g" },
      "00 9b a7656e7175657565 a171a169a27b7da16ba468696768cd012cd40000 a167d40000d40000",
    ],
    [
      {
        ...enqueue,
        at: 5,
        nonce: "n",
        limits: { maxAttempts: 1, baseMs: 2, maxMs: 3, timeoutMs: 4 },
      },
      "00 9b a7656e7175657565 a171a169a27b7dd40000d40000d4000005 d40000a16e9401020304",
    ],
  ],
  "job-pack": [
    [
      { type: "job-pack", jobs: [undefined, enqueue] },
      "08 0002 00000000 00000026 00 9b a7656e7175657565 a171a169a27b7d d40000d40000d40000d40000d40000d40000d40000",
    ],
  ],
  publish: [
    [
      { type: "publish", topic: "t", id: "i", data: "1", nonce: "n" },
      "00 95 a77075626c697368 a174a169a131a16e",
    ],
  ],
  "configure-queue": [
    [
      { type: "configure-queue", queue: "q", ...settings },
      "00 9b af636f6e6669677572652d7175657565 a1710501020392060704 d40000d40000d40000",
    ],
  ],
  "pause-queue": [
    [{ type: "pause-queue", queue: "q", isPaused: true }, "00 93 ab70617573652d7175657565 a171c3"],
  ],
  work: [[{ type: "work", ...worker, queue: "q", concurrency: 10 }, "00 95 a4776f726b 0502a1710a"]],
  record: [
    [
      { type: "record", ...worker, claim: 7, progress: "[]", step: "s" },
      "00 96 a67265636f7264 050207a25b5da173",
    ],
  ],
  report: [
    [
      { type: "report", ...worker, reports: [{ claim: 7, report: "1" }] },
      "00 94 a67265706f7274 0502919207a131",
    ],
  ],
  finish: [
    [
      { ...finish, ends: [{ type: "done", claim: 7, operations: [get], result: "1" }] },
      "00 94 a666696e697368 05029195a4646f6e65079192a3676574a16b a131d40000",
    ],
    [
      { ...finish, ends: [{ type: "failed", claim: 7, reason: "r" }] },
      "00 94 a666696e697368 05029193a66661696c656407a172",
    ],
    [
      { ...finish, ends: [{ type: "dead", claim: 7, reason: "r", isFinal: true }] },
      "00 94 a666696e697368 05029194a46465616407a172c3",
    ],
    [
      {
        ...finish,
        ends: [
          { type: "undone", claim: 7 },
          { type: "returned", claim: 8 },
        ],
      },
      "00 94 a666696e697368 05029292a6756e646f6e650792a872657475726e656408",
    ],
  ],
  attendance: [
    [
      { type: "attendance", workers: [{ ...worker, awayAfter: 7 }] },
      "00 92 aa617474656e64616e6365 9193050207",
    ],
  ],
  leave: [[{ type: "leave", ...worker }, "00 93 a56c65617665 0502"]],
  redrive: [
    [
      { type: "redrive", queue: "q", id: "i", after: 7, until: 9 },
      "00 95 a772656472697665 a171a1690709",
    ],
  ],
  "cancel-job": [
    [{ type: "cancel-job", queue: "q", id: "i" }, "00 93 aa63616e63656c2d6a6f62 a171a169"],
  ],
  reschedule: [
    [
      { type: "reschedule", queue: "q", id: "i", delayMs: 1 },
      "00 95 aa72657363686564756c65 a171a16901d40000",
    ],
  ],
  "delete-job": [
    [{ type: "delete-job", queue: "q", id: "i" }, "00 93 aa64656c6574652d6a6f62 a171a169"],
  ],
  "empty-queue": [
    [
      { type: "empty-queue", queue: "q", withBegun: true, after: "a", until: "b" },
      "00 95 ab656d7074792d7175657565 a171c3a161a162",
    ],
  ],
  "remove-queue": [[{ type: "remove-queue", queue: "q" }, "00 92 ac72656d6f76652d7175657565 a171"]],
  "delete-dead-letters": [
    [
      { type: "delete-dead-letters", queue: "q", withProgress: false, after: 7, until: 9 },
      "00 95 b364656c6574652d646561642d6c657474657273 a171c20709",
    ],
  ],
  subscribe: [
    [
      { type: "subscribe", topic: "t", queue: "q", isSubscribed: true },
      "00 94 a9737562736372696265 a174a171c3",
    ],
  ],
  "set-schedule": [
    [
      { type: "set-schedule", name: "s", ...schedule },
      "00 99 ac7365742d7363686564756c65 a173a163a17aa171a131a4736b697007d40000",
    ],
  ],
  "delete-schedule": [
    [{ type: "delete-schedule", name: "s" }, "00 92 af64656c6574652d7363686564756c65 a173"],
  ],
  call: [
    [
      { type: "call", machine: "m", name: "n", arguments: [1, undefined], id: "i" },
      "04 95 a463616c6c a16d a16e 9201d40000 a169",
    ],
  ],
  effects: [
    [
      {
        type: "effects",
        reads: [{ key: "k", value: 1 }],
        operations: [],
        outcome: { type: "returned", value: 2 },
      },
      "00 94 a765666665637473 9193a16b01d40000 90 92a872657475726e656402",
    ],
  ],
  clock: [
    [
      {
        type: "clock",
        time: 1,
        steps: [{ name: "s", revision: 2, occurrence: 3, next: 4, missed: 1 }],
      },
      "00 93 a5636c6f636b 019195a17302030401",
    ],
  ],
};
const examples = Object.values<readonly (readonly [KvCommand, string])[]>(EXAMPLES).flat();

test.each(examples)("the encoding of a command never changes: %j", (example, bytes) => {
  expect(new Uint8Array(encodeCommand(example))).toEqual(from(bytes));
  expect(decodeCommand(from(bytes), FORMAT_VERSION)).toEqual(example);
});

/** Commands do not distinguish -0 from 0, and neither does JSON. */
function plain(value: unknown): unknown {
  return JSON.parse(
    JSON.stringify(value, (_, each: unknown) => (each instanceof Uint8Array ? [...each] : each)),
  );
}

test("a command is decoded to the same value from a part of a larger array, unless it is cut or extended", () => {
  const any = fc.oneof(command, fc.constantFrom(...examples.map(([example]) => example)));
  fc.assert(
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
const fullPut = { ...put, previous: undefined, ttlMs: undefined, lease: undefined };
const fullSet = {
  type: "compare-and-set",
  ...absent,
  value: 1,
  previous: undefined,
  ttlMs: undefined,
  lease: undefined,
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
  return isNested ? Object.values(value).map(packed) : value;
}

const entryOf = (given: object): Uint8Array =>
  Buffer.concat([Uint8Array.of(0), encode(packed(given))]);

async function resultOf(payload: Uint8Array): Promise<string | undefined> {
  const [result] = await new KvMachine().apply([{ index: 1, term: 1, time: 1, payload }]);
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
  ["ttlMs must be a whole number from 2000 to 86400000, not 1999", { ...grant, ttlMs: 1_999 }],
  ["ttlMs must be", { ...grant, ttlMs: 86_400_001 }],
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
  expect(() => encodeCommand(given as KvCommand)).toThrow(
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
  ["a missing optional field", entryOf({ type: "delete", key: "k" })],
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
  const versionOf = (given: object): number => versionIn(next, given as KvCommand);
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
