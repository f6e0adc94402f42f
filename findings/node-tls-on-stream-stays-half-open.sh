#!/bin/sh
# Node 24.24.0 and ws 8.23.4: a TLS server with `allowHalfOpen: false` closes a TCP connection whose client is gone. If it got the connection
# as a WebSocket stream, its socket emits "end" and stays open for writes, because it takes `allowHalfOpen` from that stream.
#
# Expected: the server's option holds for both, so a listener for "close" hears of every lost client.
#
# Output:
#   tcp: allowHalfOpen false, events end close
#   websocket: allowHalfOpen true, events end
#
# Exits with 1 if the output is a different one.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --prefix . ws@8.23.4 "node-linux-$(node -p process.arch)@24.24.0"

cat > main.mjs <<'END'
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import net from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import tls from "node:tls";
import { createWebSocketStream, WebSocket, WebSocketServer } from "ws";

const [psk, ciphers, host] = [randomBytes(32), "TLS_AES_128_GCM_SHA256", "127.0.0.1"];
const server = tls.createServer({ ciphers, pskCallback: () => psk, allowHalfOpen: false }).listen(0, host);
const web = new WebSocketServer({ port: 0, host });
web.on("connection", (socket) => server.emit("connection", createWebSocketStream(socket)));
await Promise.all([server, web].map((each) => once(each, "listening")));

for (const kind of ["tcp", "websocket"]) {
  const socket = kind === "tcp" ? net.connect(server.address().port, host) : createWebSocketStream(new WebSocket(`ws://${host}:${web.address().port}`));
  tls.connect({ socket, ciphers, pskCallback: () => ({ psk, identity: "a" }), checkServerIdentity() {} }).resume();
  const [accepted] = await once(server, "secureConnection");
  const events = [];
  for (const name of ["end", "close"]) accepted.resume().on(name, () => events.push(name));
  await sleep(300);
  socket.destroy();
  await sleep(1000);
  console.log(`${kind}: allowHalfOpen ${accepted.allowHalfOpen}, events ${events.join(" ")}`);
}
process.exit();
END
node_modules/node-linux-*/bin/node main.mjs | tee seen

cat > expected <<'END'
tcp: allowHalfOpen false, events end close
websocket: allowHalfOpen true, events end
END
cmp -s expected seen || { echo "the behaviour has changed" >&2; exit 1; }
