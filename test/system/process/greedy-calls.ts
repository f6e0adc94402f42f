/** Calls of `greedy-module.mjs` that need much memory. */

import assert from "node:assert/strict";
import { encodeCommand } from "../../../src/store/protocol/commands.ts";
import type { StoreCommand, StoreResult } from "../../../src/store/protocol/commands.ts";
import type { CallAnswer } from "../../../src/store/modules/protocol/module-calls.ts";
import { proposal, times, type Clients } from "./small-heap.ts";

export const target = (name: string, ...all: number[]) =>
  ({ type: "call", module: "greedy", name, arguments: all }) as const;

export const call = (name: string, ...all: number[]): StoreCommand => ({
  ...target(name, ...all),
  id: "i",
});

function expectOutcome(result: unknown, type: string): void {
  const { outcome } = result as CallAnswer;
  assert.equal(outcome.type, type, JSON.stringify(outcome).slice(0, 300));
}

/** Sends the same calls on many connections at once. Each has a session, because a call does not run without one. */
async function callOnMany(clients: Clients, connections: number, calls: readonly StoreCommand[]) {
  const payloads = new Map([...new Set(calls)].map((each) => [each, encodeCommand(each)]));
  const starts: (() => Promise<void>)[] = [];
  const statuses = new Set<unknown>();
  for (let n = 0; n < connections; n += 1) {
    const rude = await clients.connect();
    const session = { sessionId: 0, sessionKey: 1n, lowestOutstanding: 1 };
    await rude.ask([proposal({ type: "open", sessionKey: 1n })], (response) => {
      if (response.type === "done") session.sessionId = response.index;
    });
    const requests = calls.map((each, at) => {
      const payload = payloads.get(each) as Uint8Array;
      return proposal({ type: "command", ...session, sequence: at + 1, payload });
    });
    starts.push(() =>
      rude.ask(requests, (response) => {
        if (response.type === "done")
          statuses.add((response.value as [number, StoreResult])[1].status);
      }),
    );
  }
  await Promise.all(starts.map((start) => start()));
  // A crash also ends the requests, and its error says more.
  await clients.kv.get("state");
  assert.deepEqual([...statuses], ["ended"]);
}

/** Sends 100,000 slow queries with `count` arguments each. */
export async function manyQueries(clients: Clients, count: number): Promise<void> {
  const query = { ...target("scanLater"), arguments: times(count, () => new Uint8Array()) };
  expectOutcome((await clients.raw.read(query)).answer, "returned");
  await clients.flood(
    100,
    times(1000, () => ({ type: "read", query })),
  );
}

/** Sends 16 to 20 MB of calls that end a job with `count` writes each. */
export async function manyParts(clients: Clients, count: number): Promise<void> {
  const empty = new Uint8Array();
  const operations = times(count, () => ({ type: "put", key: "k", value: empty }) as const);
  const command: StoreCommand = {
    ...target("unknown"),
    type: "finish-call",
    id: "i",
    lease: 1,
    request: 1,
    end: { type: "done", claim: 1, operations },
    arguments: times(64, () => empty),
  };
  expectOutcome(await clients.send(command), "not-yet");
  // Slow commands make the calls wait.
  await callOnMany(clients, 20, [
    ...times(10, () => call("fill", 0, 3)),
    ...times(80_000 / count, () => command),
  ]);
}
