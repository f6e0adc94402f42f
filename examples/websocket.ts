// Runs a cluster through the WebSocket upgrade of each service's own HTTP port.
// Run it: npm install ws && node examples/websocket.ts

import { createServer, type IncomingMessage, type Server } from "node:http";
import type { Socket } from "node:net";
import { createSecret, memoryStorage, replicate, streamTransport } from "quorate/raft";
import type { Dial, Listen } from "quorate/raft";
import { createWebSocketStream, WebSocket, WebSocketServer } from "ws";

// Strangers can connect, too, and ws keeps each message in memory until it is complete. Quorate writes at most 64 KiB at once.
const limits = { maxPayload: 64 * 1024, perMessageDeflate: false };

export const dial: Dial = (address) => createWebSocketStream(new WebSocket(`ws://${address}/raft`, limits));

export const listenOn = (server: Server): Listen => (accept) => {
  const sockets = new WebSocketServer({ noServer: true, ...limits });
  const onUpgrade = (request: IncomingMessage, socket: Socket, head: Buffer) => {
    if (request.url === "/raft") sockets.handleUpgrade(request, socket, head, (opened) => accept(createWebSocketStream(opened), socket.remoteAddress));
    else if (server.listenerCount("upgrade") === 1) socket.destroy();
  };
  server.on("upgrade", onUpgrade);
  return () => server.off("upgrade", onUpgrade);
};

if (process.argv[1] === import.meta.filename) {
  const secret = createSecret();    // in production, set QUORATE_SECRET on all members
  const servers = [7331, 7332, 7333].map((port) => createServer((_, response) => response.end("hello\n")).listen(port, "127.0.0.1"));
  const members = await Promise.all(servers.map((server, at) => replicate({
    name: "counter",
    initial: { total: 0 },
    commands: { add: (state, amount: number) => (state.total += amount) },
    id: `n${at + 1}`,
    peers: "n1=127.0.0.1:7331,n2=127.0.0.1:7332,n3=127.0.0.1:7333",
    storage: memoryStorage(),
    transport: streamTransport({ secret, dial, listen: listenOn(server) }),
  })));

  await members[1].propose("add", 5);
  console.log(`n3 reads ${await members[2].read((state) => state.total)}`);

  await Promise.all(members.map((member) => member.close()));
  for (const server of servers) server.close();
}
