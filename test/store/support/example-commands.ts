/** Examples of each command of the store, with their bytes. */

import type { CommandType, StoreCommand } from "../../../src/store/protocol/commands.ts";

const TRACE = `00-${"a".repeat(32)}-${"b".repeat(16)}-01 0 `;

export const put = { type: "put", key: "k", value: "v" } as const;
export const get = { type: "get", key: "k" } as const;
export const absent = { key: "k", expected: { type: "absent" } } as const;
export const worker = { lease: 5, request: 2 };
export const grant = {
  type: "grant-lease",
  ttlMs: 2_000,
  host: "h",
  process: 1,
} as const;
export const acquire = {
  type: "acquire",
  name: "l",
  ...worker,
  mode: "read",
  permits: 4,
  wait: true,
} as const;
export const enqueue = { type: "enqueue", queue: "q", id: "i", data: "{}" } as const;
export const finish = { type: "finish", ...worker } as const;
export const settings = {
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
export const EXAMPLES: {
  readonly [Type in CommandType]: readonly (readonly [StoreCommand<Type>, bytes: string])[];
} = {
  format: [[{ type: "format", version: 2 }, "00 92 a6666f726d6174 02"]],
  get: [[get, "00 92 a3676574 a16b"]],
  put: [
    [put, "02 0001 6b 00000001 76"],
    [{ ...put, migration: "a" }, "0a 0001 61 02 0001 6b 00000001 76"],
    [{ ...put, key: "ü", value: Uint8Array.of(7) }, "03 0002 c3bc 00000001 07"],
    [
      { ...put, value: -1.5, ttlMs: 300 },
      "09 000000000000012c 06 0001 6b 00000008 bff8000000000000",
    ],
    [{ ...put, previous: true, lease: { id: 7 } }, "00 96 a3707574 a16ba176c3d400009107"],
    [{ ...put, keepTtl: true }, "00 97 a3707574 a16ba176d40000d40000d40000c3"],
    [{ ...put, value: { json: "[]" } }, "05 0001 6b 00000002 5b5d"],
    [{ ...put, value: -1.5 }, "06 0001 6b 00000008 bff8000000000000"],
  ],
  batch: [
    [
      { type: "batch", puts: [put, { ...put, key: "l", value: { json: "{}" } }] },
      "07 0002 02 0001 6b 00000001 76 05 0001 6c 00000002 7b7d",
    ],
  ],
  delete: [[{ type: "delete", key: "k", previous: true }, "00 93 a664656c657465 a16bc3"]],
  "compare-and-set": [
    [
      { type: "compare-and-set", ...absent, value: "", ttlMs: 1 },
      "00 96 af636f6d706172652d616e642d736574 a16b91a6616273656e74a0d4000001",
    ],
    [
      { type: "compare-and-set", key: "k", expected: { type: "index", modifiedIndex: 9 } },
      "00 93 af636f6d706172652d616e642d736574 a16b92a5696e64657809",
    ],
    [
      { type: "compare-and-set", key: "k", expected: { type: "value", value: 1 }, value: 2 },
      "00 94 af636f6d706172652d616e642d736574 a16b92a576616c75650102",
    ],
  ],
  append: [[{ type: "append", key: "k", value: "v" }, "00 93 a6617070656e64 a16ba176"]],
  increment: [
    [{ type: "increment", key: "k", by: -1, ttlMs: 5 }, "00 94 a9696e6372656d656e74 a16bff05"],
  ],
  transaction: [
    [
      { type: "transaction", when: [absent], then: [put], else: [get] },
      "00 94 ab7472616e73616374696f6e 9192a16b91a6616273656e749193a3707574a16ba1769192a3676574a16b",
    ],
  ],
  "grant-lease": [[grant, "00 94 ab6772616e742d6c65617365 cd07d0a16801"]],
  "renew-lease": [
    [{ type: "renew-lease", lease: 7, lowestRequest: 2 }, "01 93 ab72656e65772d6c65617365 0702"],
  ],
  "end-lease": [[{ type: "end-lease", lease: 7 }, "00 92 a9656e642d6c65617365 07"]],
  "revoke-lease": [[{ type: "revoke-lease", lease: 7 }, "00 92 ac7265766f6b652d6c65617365 07"]],
  "raise-tokens": [[{ type: "raise-tokens", above: 7 }, "00 92 ac72616973652d746f6b656e73 07"]],
  tick: [
    [{ type: "tick", limit: 5, wallTime: 7, keys: ["k"] }, "00 94 a47469636b 05 07 91a16b"],
    [
      { type: "tick", limit: 5, wallTime: 7, keys: ["k"], reloadsWatches: true },
      "00 95 a47469636b 05 07 91a16b c3",
    ],
  ],
  acquire: [[acquire, "00 97 a761637175697265 a16c0502a47265616404c3"]],
  release: [[{ type: "release", name: "l", ...worker }, "00 94 a772656c65617365 a16c0502"]],
  enqueue: [
    [
      { ...enqueue, nonce: "n" },
      "00 9a a7656e7175657565 a171a169a27b7dd40000d40000d40000d40000d40000a16e",
    ],
    [
      { ...enqueue, key: "k", priority: "high", delayMs: 300, group: "g", replace: true },
      "00 9c a7656e7175657565 a171a169a27b7da16ba468696768cd012cd40000 a167d40000d40000c3",
    ],
    [
      {
        ...enqueue,
        at: 5,
        nonce: "n",
        limits: { maxAttempts: 1, baseMs: 2, maxMs: 3, timeoutMs: 4 },
      },
      "00 9b a7656e7175657565 a171a169a27b7dd40000d40000d4000005d40000a16e9401020304",
    ],
  ],
  "job-batch": [
    [
      { type: "job-batch", jobs: [undefined, enqueue] },
      "08 0002 00000000000000110094a7656e7175657565a171a169a27b7d",
    ],
  ],
  publish: [
    [
      { type: "publish", topic: "t", id: "i", data: "1", nonce: "n" },
      "00 95 a77075626c697368 a174a169a131a16e",
    ],
  ],
  send: [
    [
      { type: "send", queue: "q", job: "j", name: "n", data: "1", id: "i", ifExists: true },
      "00 97 a473656e64 a171a16aa16ea131a169c3",
    ],
  ],
  "configure-queue": [
    [
      {
        type: "configure-queue",
        queue: "q",
        ...settings,
        maxWaiting: 8,
        maxDeadLetters: 9,
        maxTotalDeadLetters: null,
      },
      "00 9e af636f6e6669677572652d7175657565 a1710501020392060704d40000d40000d400000809c0",
    ],
  ],
  "pause-jobs": [[{ type: "pause-jobs", isPaused: true }, "00 92 aa70617573652d6a6f6273 c3"]],
  "pause-queue": [
    [{ type: "pause-queue", queue: "q", isPaused: true }, "00 93 ab70617573652d7175657565 a171c3"],
  ],
  work: [[{ type: "work", ...worker, queue: "q", concurrency: 10 }, "00 95 a4776f726b 0502a1710a"]],
  report: [
    [
      { type: "report", ...worker, reports: [{ claim: 7, report: "1" }] },
      "00 94 a67265706f7274 0502919207a131",
    ],
  ],
  "report-stacks": [
    [
      { type: "report-stacks", ...worker, reports: [{ claim: 7, report: "1" }] },
      "00 94 ad7265706f72742d737461636b73 0502919207a131",
    ],
  ],
  finish: [
    [
      { ...finish, ends: [{ type: "restarted", claim: 7, data: "1", seen: 2, unread: [1] }] },
      "00 94 a666696e697368 05029195a9726573746172746564 07a131029101",
    ],
    [
      {
        ...finish,
        ends: [
          {
            type: "suspended",
            claim: 7,
            seen: 1,
            until: 2,
            at: 3,
            reason: "r",
            waits: [{ kind: "step", name: "s", since: 4 }],
          },
        ],
      },
      "00 94 a666696e697368 05029197a973757370656e646564 07010203a172 9193a473746570a17304",
    ],
    [
      {
        ...finish,
        ends: [
          {
            type: "record",
            claim: 7,
            after: 1,
            entries: [
              {
                kind: "step",
                name: "s",
                type: "done",
                value: "1",
                delayMs: 2,
                at: 3,
                signals: ["g"],
                error: { name: "n", message: "m", fields: "1", isChosen: true },
                tookMs: 4,
              },
            ],
            isProgress: true,
            operations: [get],
          },
        ],
      },
      "00 94 a666696e697368 05029196a67265636f7264 0701 9199a473746570a173a4646f6e65a1310203 91a167 94a16ea16da131c3 04 c3 9192a3676574a16b",
    ],
    [
      { ...finish, ends: [{ type: "done", claim: 7, operations: [get], result: "1" }] },
      "00 94 a666696e697368 05029194a4646f6e65079192a3676574a16ba131",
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
          { type: "undone", claim: 7, cause: "r" },
          { type: "returned", claim: 8 },
        ],
      },
      "00 94 a666696e697368 05029293a6756e646f6e6507a17292a872657475726e656408",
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
      "00 94 aa72657363686564756c65 a171a16901",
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
      "00 98 ac7365742d7363686564756c65 a173a163a17aa171a131a4736b697007",
    ],
  ],
  "delete-schedule": [
    [{ type: "delete-schedule", name: "s" }, "00 92 af64656c6574652d7363686564756c65 a173"],
  ],
  expire: [[{ type: "expire", key: "k", ttlMs: 5 }, "00 93 a6657870697265 a16b05"]],
  "finish-call": [
    [
      {
        type: "finish-call",
        lease: 1,
        request: 2,
        end: { type: "done", claim: 3, operations: [] },
        module: "m",
        name: "n",
        arguments: [],
        id: "i",
      },
      "04 98 ab66696e6973682d63616c6c 010293a4646f6e650390a16da16e90a169",
    ],
  ],
  broadcast: [
    [
      {
        type: "broadcast",
        channel: "c",
        lines: "1",
        after: { stream: "s", offset: 2 },
        confirmation: { id: "b", term: 3 },
      },
      "00 95 a962726f616463617374 a163 a131 92a17302 92a16203",
    ],
  ],
  call: [
    [
      { type: "call", module: "m", name: "n", arguments: [1, undefined], id: "i" },
      "04 95 a463616c6c a16d a16e 9201d40000 a169",
    ],
    [
      { type: "call", module: "m", name: "n", arguments: [], id: "i", trace: TRACE },
      `04 96 a463616c6c a16d a16e 90 a169 d93a${Buffer.from(TRACE).toString("hex")}`,
    ],
    [
      { type: "call", module: "m", name: "n", arguments: [], id: "i", isUntyped: true },
      "04 97 a463616c6c a16d a16e 90 a169 d40000 c3",
    ],
  ],
  effects: [
    [
      {
        type: "effects",
        release: "r",
        parts: [
          {
            reads: [{ key: "k", value: 1 }],
            entries: [{ key: "e", value: 1 }],
            operations: [],
            outcome: { type: "not-yet", reason: "index", message: "m" },
          },
        ],
      },
      "00 93 a765666665637473 91949192a16b019093a76e6f742d796574a5696e646578a16d9192a16501a172",
    ],
    [
      {
        type: "effects",
        parts: [
          {
            reads: [{ key: "k", index: 7 }],
            operations: [{ type: "put", key: "k", value: 1 }],
            outcome: { type: "returned", value: 2 },
          },
          { reads: [], operations: [], outcome: { type: "thrown", name: "E", message: "m" } },
        ],
      },
      "00 92 a765666665637473 92939194a16bd40000d40000079193a3707574a16b0192a872657475726e65640293909093a67468726f776ea145a16d",
    ],
  ],
  "declare-indexes": [
    [
      {
        type: "declare-indexes",
        indexes: [
          {
            module: "m",
            table: "t",
            name: "n",
            kind: "unique",
            fields: ["f"],
            isEnforced: true,
            awaitsMigration: false,
          },
        ],
        release: "r",
      },
      "00 93 af6465636c6172652d696e6465786573 9197a16da174a16ea6756e6971756591a166c3c2a172",
    ],
  ],
  "build-index": [
    [{ type: "build-index", id: "m/#1/" }, "00 92 ab6275696c642d696e646578 a56d2f23312f"],
  ],
  "drop-index": [
    [{ type: "drop-index", id: "m/#1/" }, "00 92 aa64726f702d696e646578 a56d2f23312f"],
  ],
  "begin-release": [
    [
      {
        type: "begin-release",
        release: {
          id: "r",
          modules: [{ name: "m", version: "2" }],
          commands: ["m/c"],
          queries: [],
          tables: [{ prefix: "m/t/", migrations: ["a"] }],
          indexes: [],
        },
        indexes: [],
        after: "q",
        isLost: true,
      },
      "00 95 ad626567696e2d72656c65617365 96a1729192a16da13291a36d2f63909192a46d2f742f91a1619090a171c3",
    ],
  ],
  "migrate-rows": [
    [
      {
        type: "migrate-rows",
        prefix: "m/t/",
        name: "a",
        term: 1,
        start: "k",
        rows: [{ key: "k", index: 2, value: 3 }],
        next: "l",
      },
      "00 97 ac6d6967726174652d726f7773 a46d2f742f a161 01 a16b 9193a16b0203 a16c",
    ],
  ],
  "take-over": [[{ type: "take-over", term: 2 }, "00 92 a974616b652d6f766572 02"]],
  "steer-release": [
    [
      { type: "steer-release", action: "promote", id: "r" },
      "00 93 ad73746565722d72656c65617365 a770726f6d6f7465a172",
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
