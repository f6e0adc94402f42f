/** Tests that the transport conformance suite detects mistakes in connections between clients and members. */

import { describe, expect, test } from "vitest";
import { MemoryTransport } from "../../../src/raft/transport/memory.ts";
import type {
  ClientLink,
  Connection,
  ConnectionHandler,
  TransportHandler,
} from "../../../src/raft/interfaces/transport.ts";
import { failuresWith, type Implementation } from "./wrong-transport.ts";

/** Returns a transport class that replaces the `onClient` of its handler. */
function withOnClient(
  onClient: (connection: Connection, handler: TransportHandler) => ConnectionHandler | undefined,
): Implementation {
  return class extends MemoryTransport {
    override get handler(): TransportHandler {
      const { handler } = { handler: super.handler };
      return {
        onMessage: (message) => handler.onMessage(message),
        introduce: () => handler.introduce(),
        admitPeer: (peer) => handler.admitPeer(peer),
        onRefused: (peer, refusal) => handler.onRefused(peer, refusal),
        onClient: (connection) => onClient(connection, handler),
      };
    }
  };
}

/** Returns the handler with some of its methods replaced. */
function replaceInHandler(
  handler: ConnectionHandler | undefined,
  other: Partial<ConnectionHandler>,
): ConnectionHandler | undefined {
  if (handler === undefined) return undefined;
  return {
    onFrame: (frame) => handler.onFrame(frame),
    onDrained: () => handler.onDrained?.(),
    onClose: (error) => handler.onClose(error),
    ...other,
  };
}

/** Returns the connection with some of its properties replaced. */
function replaceInConnection(connection: Connection, other: Partial<Connection>): Connection {
  return {
    remote: connection.remote,
    caller: connection.caller,
    get bufferedBytes() {
      return connection.bufferedBytes;
    },
    send: (frame) => connection.send(frame),
    close: () => connection.close(),
    ...other,
  };
}

const FRAMES = "transport: frames between a client and a member arrive complete and in order";
const DRAINS = "transport: onDrained is called on each side when all its frames have left";
const CLOSES = "transport: onClose is called exactly once on each side of a client connection";

const MISTAKES: readonly (readonly [
  mistake: string,
  caseName: string,
  Transport: Implementation,
])[] = [
  [
    "swaps pairs of frames",
    FRAMES,
    withOnClient((connection, handler) => {
      let kept: Uint8Array | undefined;
      const correct = handler.onClient(connection);
      return replaceInHandler(correct, {
        onFrame: (frame) => {
          if (kept === undefined) kept = frame;
          else {
            correct?.onFrame(frame);
            correct?.onFrame(kept);
            kept = undefined;
          }
        },
      });
    }),
  ],
  [
    "splits frames",
    FRAMES,
    withOnClient((connection, handler) => {
      const correct = handler.onClient(connection);
      return replaceInHandler(correct, {
        onFrame: (frame) => {
          for (let at = 0; at < frame.length; at += 4096)
            correct?.onFrame(frame.subarray(at, at + 4096));
        },
      });
    }),
  ],
  [
    "uses the same buffer for all frames",
    FRAMES,
    withOnClient((connection, handler) => {
      const buffer = Buffer.alloc(1024 * 1024);
      const correct = handler.onClient(connection);
      return replaceInHandler(correct, {
        onFrame: (frame) => {
          buffer.set(frame);
          correct?.onFrame(buffer.subarray(0, frame.length));
        },
      });
    }),
  ],
  [
    "never calls onDrained",
    DRAINS,
    withOnClient((connection, handler) => {
      return replaceInHandler(handler.onClient(connection), { onDrained: () => undefined });
    }),
  ],
  [
    "calls onDrained before send returns",
    DRAINS,
    withOnClient((connection, handler) => {
      const correct = handler.onClient(
        replaceInConnection(connection, {
          bufferedBytes: 0,
          send: (frame) => {
            connection.send(frame);
            correct?.onDrained?.();
          },
        }),
      );
      return replaceInHandler(correct, { onDrained: () => undefined });
    }),
  ],
  [
    "calls onClose twice",
    CLOSES,
    withOnClient((connection, handler) => {
      const correct = handler.onClient(connection);
      return replaceInHandler(correct, {
        onClose: (error) => {
          correct?.onClose(error);
          correct?.onClose(error);
        },
      });
    }),
  ],
  [
    "does not call onClose on the side that closes",
    CLOSES,
    withOnClient((connection, handler) => {
      let isOver = false;
      const correct = handler.onClient(
        replaceInConnection(connection, {
          close: () => {
            isOver = true;
            connection.close();
          },
        }),
      );
      return replaceInHandler(correct, {
        onClose: (error) => {
          if (!isOver) correct?.onClose(error);
        },
      });
    }),
  ],
  [
    "does not call onClose for its clients when it closes",
    "transport: a transport that closes also closes its client connections",
    withOnClient((connection, handler) => {
      return replaceInHandler(handler.onClient(connection), { onClose: () => undefined });
    }),
  ],
  [
    "keeps a connection after an exception in onFrame",
    "transport: an exception in onFrame closes that connection and no other",
    withOnClient((connection, handler) => {
      const correct = handler.onClient(connection);
      return replaceInHandler(correct, {
        onFrame: (frame) => {
          try {
            correct?.onFrame(frame);
          } catch {}
        },
      });
    }),
  ],
  [
    "keeps a client connection for which onClient returns no handler",
    "transport: a client is disconnected if onClient returns no handler",
    withOnClient((connection, handler) => {
      return handler.onClient(connection) ?? { onFrame: () => undefined, onClose: () => undefined };
    }),
  ],
];

const WRONG_LINKS: readonly (readonly [
  mistake: string,
  caseName: string,
  wrap: (link: ClientLink) => ClientLink,
])[] = [
  [
    "resolves for an address without a listener",
    "transport: connecting to an address without a listener rejects",
    (link) => ({
      connect: (address, handler, signal) =>
        link.connect(address, handler, signal).catch(() => ({
          remote: address,
          caller: { name: address, role: "member" },
          bufferedBytes: 0,
          send: () => undefined,
          close: () => undefined,
        })),
      close: () => link.close(),
    }),
  ],
  [
    "ignores the abort signal",
    "transport: connecting can be aborted",
    (link) => ({
      connect: (address, handler) => link.connect(address, handler, new AbortController().signal),
      close: () => link.close(),
    }),
  ],
  [
    "keeps its connections when it closes",
    "transport: a client link that closes also closes its connections",
    (link) => ({
      connect: (address, handler, signal) => link.connect(address, handler, signal),
      close: () => Promise.resolve(),
    }),
  ],
];

describe("wrong transports", () => {
  test.each(MISTAKES)(
    "the transport suite detects a transport that %s",
    async (_, caseName, Transport) => {
      const failures = await failuresWith(caseName, Transport);
      expect(failures).toEqual({ correct: [], wrong: [caseName] });
    },
  );
});

describe("wrong client links", () => {
  test.each(WRONG_LINKS)(
    "the transport suite detects a client link that %s",
    async (_, caseName, wrap) => {
      const failures = await failuresWith(caseName, MemoryTransport, wrap);
      expect(failures).toEqual({ correct: [], wrong: [caseName] });
    },
  );
});
