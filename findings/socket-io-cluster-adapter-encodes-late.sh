#!/bin/sh
# socket.io 4.8.4, socket.io-adapter 2.5.9, Node 20.20.2: with an adapter that extends `ClusterAdapter`, the own clients of a server get the
# changes that the caller makes to an object after `io.emit`.
#
# Expected: the data at the time of the call, as with the default adapter.
# Reason: `broadcast` awaits `doPublish` before it encodes the packet for its own clients.
#
# Output:
#   Adapter: 1
#   Cluster: 2
#
# Exits with 1 if the output is a different one.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-save --ignore-scripts socket.io@4.8.4 socket.io-adapter@2.5.9 socket.io-client@4.8.4

cat > main.mjs <<'END'
import { once } from "node:events";
import { createServer } from "node:http";
import { Server } from "socket.io";
import { Adapter, ClusterAdapter } from "socket.io-adapter";
import { io as connect } from "socket.io-client";

class Cluster extends ClusterAdapter {
  async doPublish() {}
  async doPublishResponse() {}
}

for (const adapter of [Adapter, Cluster]) {
  const server = createServer();
  const io = new Server(server, { adapter });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const client = connect(`http://127.0.0.1:${server.address().port}`, { transports: ["websocket"] });
  await new Promise((resolve) => client.on("connect", resolve));
  const state = { n: 1 };
  io.emit("state", state);
  state.n = 2;
  console.log(`${adapter.name}: ${(await new Promise((resolve) => client.on("state", resolve))).n}`);
  client.close();
  await io.close();
}
END

cat > expected <<'END'
Adapter: 1
Cluster: 2
END
node main.mjs | tee seen
cmp -s expected seen || { echo "the behaviour has changed" >&2; exit 1; }
