/** Tests the time limits of a client's connection to a node. */

import { expect, test } from "vitest";
import { ClientConnection } from "../../../../src/raft/client/connection.ts";
import { encodeResponses } from "../../../../src/raft/protocol/responses.ts";
import type { ClientResponse, ClusterInfo } from "../../../../src/raft/protocol/responses.ts";
import type { RaftError } from "../../../../src/raft/errors.ts";
import type { ClientLink, ConnectionHandler } from "../../../../src/raft/interfaces/transport.ts";
import { ManualClock } from "../../../support/manual-clock.ts";

const ATTEMPT_TIMEOUT_MS = 100;
const ROUTE = { address: "n1:1", firstStepMs: ATTEMPT_TIMEOUT_MS, stepMs: ATTEMPT_TIMEOUT_MS };

test("an attempt to connect is aborted if it makes no progress for attemptTimeoutMs", async () => {
  const clock = new ManualClock();
  const handlers: ConnectionHandler[] = [];
  const link: ClientLink = {
    connect: (_address, handler, signal) => {
      handlers.push(handler);
      return new Promise((_, reject) => {
        signal.addEventListener("abort", () => reject(new Error("given up")), { once: true });
      });
    },
    close: () => Promise.resolve(),
  };
  const events = {
    onCluster: () => undefined,
    onResponse: () => undefined,
    onFrameEnd: () => undefined,
    onLost: () => undefined,
  };
  const connection = new ClientConnection(events, clock, ATTEMPT_TIMEOUT_MS);
  let failure: unknown;
  connection.open(link, ROUTE).catch((error: unknown) => (failure = error));

  for (let step = 0; step < 3; step += 1) {
    await clock.advance(ATTEMPT_TIMEOUT_MS - 1);
    handlers[0]?.onProgress?.();
  }
  await clock.advance(ATTEMPT_TIMEOUT_MS - 1);
  expect(failure).toBeUndefined();
  await clock.advance(1);
  expect(failure).toMatchObject({ message: "no connection to n1:1 within 100 ms" });
  expect(clock.timers).toBe(0);
});

/** Opens a connection to a node that the test plays. */
async function openConnection(clock: ManualClock): Promise<{
  readonly connection: ClientConnection<string>;
  readonly answers: readonly ClientResponse[];
  readonly lost: readonly RaftError[];
  readonly receive: (message: ClientResponse | ClusterInfo) => void;
}> {
  const answers: ClientResponse[] = [];
  const lost: RaftError[] = [];
  const handlers: ConnectionHandler[] = [];
  const link: ClientLink = {
    connect: async (_address, handler) => {
      handlers.push(handler);
      const sender = { id: "n1", address: "n1:1", term: 1, spreadMs: 0 };
      receive({
        type: "cluster",
        clusterUid: "uid",
        addresses: [],
        stateMachine: "quorate/kv",
        sender,
      });
      return {
        remote: "n1:1",
        caller: { name: "n1", role: "member" },
        bufferedBytes: 0,
        send: () => undefined,
        close: () => undefined,
      };
    },
    close: () => Promise.resolve(),
  };
  const receive = (message: ClientResponse | ClusterInfo): void => {
    for (const frame of encodeResponses([message])) handlers[0]?.onFrame(frame);
  };
  const events = {
    onCluster: () => undefined,
    onResponse: (_: string, response: ClientResponse) => void answers.push(response),
    onFrameEnd: () => undefined,
    onLost: (_: readonly string[], error: RaftError) => void lost.push(error),
  };
  const connection = new ClientConnection<string>(events, clock, ATTEMPT_TIMEOUT_MS);
  await connection.open(link, ROUTE);
  return { connection, answers, lost, receive };
}

test("an answer counts if it has arrived in time, although the client was too busy to read it", async () => {
  const clock = new ManualClock();
  const { connection, answers, lost, receive } = await openConnection(clock);

  connection.send([{ owner: "call", body: { type: "status" } }]);
  const defer = clock.defer.bind(clock);
  // After a pause, Node first runs timers, then reads from sockets, and then runs deferred callbacks.
  clock.defer = (callback) => {
    receive({ type: "done", id: 0, index: 1, value: undefined });
    defer(callback);
  };
  await clock.advance(ATTEMPT_TIMEOUT_MS);

  expect(answers).toHaveLength(1);
  expect(lost).toEqual([]);
  expect(clock.timers).toBe(0);
});

test("a request of 8 MiB has 8 more seconds, because it may be on its way for that long", async () => {
  const clock = new ManualClock();
  const { connection, lost } = await openConnection(clock);
  const payload = new Uint8Array(8 * 1024 * 1024);
  const place = { sessionKey: 1n, sessionId: 1, sequence: 1, lowestOutstanding: 1 };

  const command = { type: "command", ...place, payload } as const;
  connection.send([{ owner: "large", body: { type: "propose", command } }]);
  await clock.advance(8000 + ATTEMPT_TIMEOUT_MS);
  expect(lost).toEqual([]);

  await clock.advance(1000);
  expect(lost).toHaveLength(1);
});

test("a connection stays open while parts of a large answer arrive", async () => {
  const clock = new ManualClock();
  const { connection, lost } = await openConnection(clock);

  connection.send([{ owner: "call", body: { type: "status" } }]);
  for (let part = 0; part < 5; part += 1) {
    await clock.advance(ATTEMPT_TIMEOUT_MS - 1);
    connection.onProgress();
  }
  await clock.advance(ATTEMPT_TIMEOUT_MS - 1);
  expect(lost).toEqual([]);

  await clock.advance(1);
  expect(lost).toHaveLength(1);
});
