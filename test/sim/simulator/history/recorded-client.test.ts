/** Tests of the client that records its operations. */

import { describe, expect, test } from "vitest";
import { HistoryRecorder } from "../../../../sim/simulator/history/history.ts";
import type { Operation } from "../../../../sim/simulator/history/history.ts";
import { RecordedClient } from "../../../../sim/simulator/history/recorded-client.ts";
import { RaftError } from "../../../../src/raft/errors.ts";
import type { Client } from "../../../../src/store/client/client.ts";

const key = "k";

/** Records the calls of `use` on a client with the given results. */
async function recorded(
  answers: Partial<Record<keyof Client, () => Promise<unknown>>>,
  use: (client: RecordedClient) => Promise<unknown>,
): Promise<readonly Operation[]> {
  const recorder = new HistoryRecorder();
  await use(new RecordedClient(answers as unknown as Client, "c1", recorder)).catch(() => {});
  return recorder.operations;
}

describe("RecordedClient", () => {
  const timedOut = new RaftError("RAFT_TIMEOUT", "no answer", { outcome: "unknown" });
  const refused = new RaftError("RAFT_OVERLOADED", "too many calls", { outcome: "rejected" });

  test("a result is recorded with the previous value and the index", async () => {
    const write = { status: "mismatch", previous: { value: "b", index: 3 }, index: 7 };
    const expected = { type: "absent" } as const;
    const history = await recorded(
      { compareAndSet: async () => ({ ...write, previous: { value: "b", modifiedIndex: 3 } }) },
      (client) => client.compareAndSet(key, expected, "a"),
    );
    expect(history).toMatchObject([
      { client: "c1", call: { op: "cas", key, expected, value: "a" }, end: 2, result: write },
    ]);
  });

  test("unknown and rejected outcomes are recorded differently", async () => {
    const unknown = await recorded({ put: () => Promise.reject(timedOut) }, (client) =>
      client.put(key, "a"),
    );
    expect(unknown).toMatchObject([{ end: undefined, result: undefined }]);
    const rejected = await recorded({ put: () => Promise.reject(refused) }, (client) =>
      client.put(key, "a"),
    );
    expect(rejected).toMatchObject([{ end: 2, result: { status: "rejected" } }]);
  });

  test("a read without an answer stays open", async () => {
    const history = await recorded({ get: () => Promise.reject(refused) }, (client) =>
      client.get(key, { consistency: "local" }),
    );
    expect(history).toMatchObject([
      { call: { op: "get", key, consistency: "local" }, end: undefined, result: undefined },
    ]);
  });

  test("a range is recorded as one get for each of its keys", async () => {
    const entries = [{ key: "b", value: 1, modifiedIndex: 4 }];
    const read = { index: 9, entries, more: true };
    const history = await recorded({ range: async () => read }, (client) =>
      client.range(["a", "b", "c"], {}),
    );
    expect(history).toMatchObject([
      { call: { key: "a" }, result: { previous: { value: undefined }, index: 9 } },
      { call: { key: "b" }, result: { previous: { value: 1, index: 4 }, index: 9 } },
      { call: { key: "c" }, end: undefined, result: undefined },
    ]);
    const backwards = await recorded({ range: async () => read }, (client) =>
      client.range(["a", "c"], { reverse: true }),
    );
    expect(backwards.map(({ end }) => end === undefined)).toEqual([true, false]);
  });
});
