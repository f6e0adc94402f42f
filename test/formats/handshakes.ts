/** The first frames of TCP connections, as a real transport sends and answers them. */

import { once } from "node:events";
import { connect, createServer } from "node:net";
import type { AddressInfo, Socket } from "node:net";
import type { Connection } from "../../src/raft/interfaces/transport.ts";
import { FRAME_HEADER_BYTES } from "../../src/raft/transport/frame.ts";
import { TcpClientLink } from "../../src/raft/transport/tcp-client.ts";
import { Events, TestNode } from "../raft/transport/fixtures.ts";

/** Returns the fields of a frame of the handshake. */
export function fieldsIn(frame: Uint8Array): readonly string[] {
  return JSON.parse(Buffer.from(frame).toString("utf8", FRAME_HEADER_BYTES)) as string[];
}

/** Returns the fields that a later build must send in the same way: without random ids, ports, and the reason of a refusal. */
export function stableFieldsIn(frame: Uint8Array): readonly string[] {
  const fields = fieldsIn(frame).map((field) =>
    field.replace(/^[\da-f-]{36}$/, "UUID").replace(/:\d+$/, ":PORT"),
  );
  return fields[0] === "refused" ? fields.with(2, "REASON") : fields;
}

/** Resolves with the first frame, including its header. */
async function firstFrame(socket: Socket): Promise<Buffer> {
  let bytes = Buffer.alloc(0);
  for await (const chunk of socket) {
    bytes = Buffer.concat([bytes, chunk as Buffer]);
    const end = bytes.length < 4 ? Infinity : FRAME_HEADER_BYTES + bytes.readUInt32BE();
    if (bytes.length >= end) return bytes.subarray(0, end);
  }
  throw new Error("the connection has ended without a frame");
}

/** Sends a frame to a new member n2, and returns its answer. The caller must call `closeAll`. */
export async function answerTo(frame: Uint8Array, clusterName = "cluster"): Promise<Buffer> {
  const { port } = await TestNode.start("n2", { clusterName });
  const socket = connect(port, "127.0.0.1");
  socket.write(frame);
  return await firstFrame(socket);
}

/** Runs `work` with the address of a server that passes each connection to `serve`. */
export async function withServer<Result>(
  serve: (socket: Socket) => void,
  work: (address: string) => Promise<Result>,
): Promise<Result> {
  const server = createServer((socket) => serve(socket.on("error", () => undefined)));
  await once(server.listen(0, "127.0.0.1"), "listening");
  try {
    return await work(`127.0.0.1:${(server.address() as AddressInfo).port}`);
  } finally {
    server.close();
  }
}

/** Returns each kind of frame. The caller must call `closeAll`. */
export async function captureHandshakes(): Promise<readonly Buffer[]> {
  const frames = new Events<Buffer>();
  const node = await TestNode.start("n1");
  const handler = { onFrame: () => undefined, onClose: () => undefined };
  const { signal } = new AbortController();
  const client = new TcpClientLink();
  await client.connect(node.address, handler, signal);
  const served: Connection = await node.clients.until();
  const hellos = await withServer(
    (socket) => void firstFrame(socket).then(frames.add.bind(frames), () => undefined),
    async (address) => {
      node.join({ name: "n2", address });
      await Promise.allSettled([
        client.connect(address, handler, signal, "n3"),
        node.transport.identify(address, signal),
        node.transport.relay(served, "n2", handler, signal),
      ]);
      const kinds = ["peer", "identify", "client", "relay"];
      return await Promise.all(
        kinds.map((kind) => frames.until((each) => fieldsIn(each)[0] === kind)),
      );
    },
  );
  await client.close();
  const [hello = Buffer.alloc(0)] = hellos;
  return [...hellos, await answerTo(hello), await answerTo(hello, "another")];
}
