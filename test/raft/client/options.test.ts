/**
 * Tests that a client checks its options and the arguments of its calls before it sends anything, and that the errors
 * name them with their values.
 */

import { describe, expect, test } from "vitest";
import { connect, type Client } from "../../../src/index.ts";
import type { RaftClientOptions } from "../../../src/raft/client/options.ts";
import { FakeCluster } from "../../store/support/fake-cluster.ts";
import { ManualClock } from "../../support/manual-clock.ts";

function connectWith(changes: object): { client: Client; cluster: FakeCluster } {
  const clock = new ManualClock();
  const cluster = new FakeCluster(clock);
  const endpoints = ["n1:1", "n2:1", "n3:1"];
  return { cluster, client: connect({ endpoints, link: cluster, clock, ...changes }) };
}

/** Invalid options, and texts that the error must contain. */
const REFUSED: readonly (readonly [changes: object, ...mentions: string[]])[] = [
  [{ link: {} }, "link must be an object with the methods connect, close", "{}, which lacks"],
  [{ endpoints: undefined }, "endpoints must be a list", "undefined"],
  [{ endpoints: "n1:1,n2" }, "endpoints", '"n2"'],
  [{ endpoints: [] }, "endpoints must be a list of one or more addresses"],
  [{ endpoints: ["n1:1", "n2:1", "n1:1"] }, 'endpoints contains "n1:1" twice'],
  [{ endpoints: [""] }, "endpoints", '""'],
  [{ endpoints: ["host"] }, "endpoints", '"host"'],
  [{ endpoints: ["host:99999"] }, "endpoints", '"host:99999"'],
  [{ endpoints: ["host:0"] }, "endpoints", '"host:0"'],
  [{ endpoints: ["a b:1"] }, "endpoints", '"a b:1"'],
  [{ endpoints: ["n1:1", 7] }, "endpoints", "7"],
  [
    { clock: 5 },
    "clock must be an object with the methods now, wallTime, setTimer, defer",
    "not 5",
  ],
  [{ random: 5 }, "random must be a function", "5"],
  [{ timeoutMs: 0 }, "timeoutMs", "0"],
  [{ timeoutMs: "500" }, "timeoutMs", '"500"'],
  [{ attemptTimeoutMs: Infinity }, "attemptTimeoutMs", "Infinity"],
  [{ retryBaseMs: Symbol("soon") }, "retryBaseMs", "Symbol(soon)"],
  [{ retryMaxMs: null }, "retryMaxMs", "null"],
  [{ maxPending: Number.NaN }, "maxPending", "NaN"],
  [{ maxInFlight: 0.5 }, "maxInFlight", "0.5"],
  [{ deadline: 500 }, "deadline is not an option: there are endpoints, link"],
];

describe("invalid options of connect", () => {
  test.each(
    REFUSED.map(([changes, ...mentions]) => [mentions.join(", "), changes, mentions] as const),
  )("the error for invalid options contains: %s", (_, changes, mentions) => {
    const call = (): unknown => connectWith(changes);
    expect(call).toThrow(expect.objectContaining({ code: "RAFT_INVALID_OPTION" }));
    for (const mention of mentions) expect(call).toThrow(mention);
  });

  test.each([{ secret: "a-secret-that-is-long" }, "a-secret-that-is-long"])(
    "the error for a wrong link does not repeat %j",
    (link) => {
      expect(() => connectWith({ link })).toThrow(/^link must be an object (?!.*a-secret)/);
    },
  );

  test("connect accepts an address, several ones separated by commas, or a list", async () => {
    const text = "127.0.0.1:1, 127.0.0.1:2";
    for (const endpoints of ["127.0.0.1:1", text, ["127.0.0.1:1", "127.0.0.1:2"]]) {
      await expect(connect(endpoints).close()).resolves.toBeUndefined();
      await expect(connect({ endpoints }).close()).resolves.toBeUndefined();
    }
  });

  test("connect throws if the options are missing, empty or no address", () => {
    for (const options of [undefined, null, "n1", "", [], {}, 7000]) {
      const call = (): unknown => connect(options as RaftClientOptions);
      expect(call).toThrow(expect.objectContaining({ code: "RAFT_INVALID_OPTION" }));
    }
  });

  test("the error for invalid options lists all problems", () => {
    expect(() => connectWith({ endpoints: [], maxPending: 0, retryMaxMs: -1 })).toThrow(
      /endpoints.*retryMaxMs.*maxPending/,
    );
  });
});

/** The client without type checks, as a program in plain JavaScript uses it. */
type Untyped = Record<keyof Client & string, (...args: unknown[]) => Promise<unknown>>;

type Call = (client: Untyped) => Promise<unknown>;

const BAD_COMMANDS: readonly (readonly [call: Call, ...mentions: string[]])[] = [
  [(client) => client.put("", "x"), "a key", '""'],
  [(client) => client.put(7, "x"), "a key", "7"],
  [(client) => client.get(), "a key", "undefined"],
  [(client) => client.get("k".repeat(1025)), "a key", "1025"],
  [(client) => client.put("k"), "value must be plain data", "undefined"],
  [(client) => client.put("k", { a: 1n }), "value.a must be plain data", "1n"],
  [(client) => client.put("k", Number.NaN), "NaN"],
  [(client) => client.put("k", "\ud800"), "surrogate"],
  [(client) => client.put("k", "x".repeat(2 ** 20 + 1)), "a value must have at most", "1048577"],
  [(client) => client.append("k", 5), "only a string or bytes can be appended", "5"],
  [(client) => client.increment("k", 0.5), "a safe integer", "0.5"],
  [(client) => client.increment("k", { timeoutMs: 5 }), "{ timeoutMs: 5 }"],
  [(client) => client.compareAndSet("k"), "expected must be an object whose type is", "undefined"],
  [
    (client) => client.compareAndSet("k", null, "v"),
    "expected must be an object whose type is",
    "null",
  ],
  [
    (client) => client.compareAndSet("k", "old", "new"),
    "expected must be an object whose type is",
    '"old"',
  ],
  [(client) => client.compareAndSet("k", { type: "index" }, "v"), "a safe integer", "undefined"],
  [
    (client) => client.compareAndSet("k", { type: "value" }, "v"),
    "value must be plain data",
    "undefined",
  ],
  [(client) => client.transaction(null), "transaction must be an object", "null"],
  [(client) => client.transaction({ when: [] }), "transaction.then must be an array", "undefined"],
  [(client) => client.transaction({ then: {} }), "transaction.then must be an array", "{}"],
  [(client) => client.transaction({ wehn: [], then: [] }), "wehn is not an option", "when, then"],
  [(client) => client.transaction({ then: [{ type: "get", key: "k" }, null] }), "then[1]", "null"],
  [(client) => client.transaction({ then: Array(2) }), "then[0]", "undefined"],
  [(client) => client.transaction({ then: [{ type: "set", key: "k" }] }), "then[0]", '"set"'],
  [
    (client) => client.transaction({ when: [null], then: [] }),
    "when[0]",
    "must be an object",
    "null",
  ],
  [(client) => client.transaction({ then: Array(1025) }), "at most 1024 items, not 1025"],
  [(client) => client.range(null), "range must be", "null"],
  [(client) => client.range("prefix"), "range must be", '"prefix"'],
  [(client) => client.range({ from: "a" }), "from is not an option", "start, end"],
  [(client) => client.range({ reverse: 1 }), "reverse", "1"],
  [(client) => client.range({ start: 5 }), "start", "5"],
  [(client) => client.range({ end: {} }), "end", "{}"],
  [(client) => client.range({ limit: 1001 }), "limit", "1001"],
  [(client) => client.range({ limit: Symbol("few") }), "limit", "Symbol(few)"],
  [(client) => client.put("k", "v", { previous: 1 }), "previous must be true or false", "1"],
];

const BAD_OPTIONS: readonly (readonly [call: Call, ...mentions: string[]])[] = [
  [(client) => client.put("k", "v", { signal: 5 }), "signal", "5"],
  [(client) => client.put("k", "v", { signal: null }), "signal", "null"],
  [(client) => client.get("k", { signal: {} }), "signal", "{}"],
  [(client) => client.get("k", { timeoutMs: -1 }), "timeoutMs", "-1"],
  [(client) => client.status({ timeoutMs: "5" }), "timeoutMs", '"5"'],
  [(client) => client.get("k", { consistency: "eventual" }), "consistency", '"eventual"'],
  [(client) => client.range({}, { consistency: null }), "consistency", "null"],
  [(client) => client.get("k", "local"), "options", '"local"'],
  [(client) => client.waitForLeader(500), "options", "500"],
  [(client) => client.put("k", "v", { deadlineMs: 5 }), "deadlineMs is not an option", "timeoutMs"],
  [(client) => client.get("k", { previous: true }), "previous is not an option", "consistency"],
  [
    (client) => client.transaction({ then: [] }, { previous: true }),
    "previous is not an option",
    "timeoutMs",
  ],
  [(client) => client.transaction(() => 0, { timeout: 5 }), "timeout is not an option"],
  [(client) => client.status({ timeout: 5 }), "timeout is not an option", "timeoutMs"],
];

describe.each([
  { code: "RAFT_INVALID_COMMAND", calls: BAD_COMMANDS },
  { code: "RAFT_INVALID_OPTION", calls: BAD_OPTIONS },
])("invalid calls that reject with $code", ({ code, calls }) => {
  test.each(calls.map(([call, ...mentions]) => [mentions.join(", "), call, mentions] as const))(
    `a call rejects with ${code} before it is sent, and the error contains: %s`,
    async (_, call, mentions) => {
      const { client, cluster } = connectWith({});
      const error: unknown = await call(client as unknown as Untyped).catch(
        (reason: unknown) => reason,
      );
      expect(error).toMatchObject({ code, outcome: "rejected" });
      for (const mention of mentions) expect(String(error)).toContain(mention);
      await client.close();
      expect(cluster.dialled).toEqual([]);
    },
  );
});
