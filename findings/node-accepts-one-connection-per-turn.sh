#!/bin/sh
# Node 24.16.0: a TCP server accepts one connection per turn of the event loop, however many are waiting. Node 18.15.0 accepts
# them all in one turn. So when the clients of a failed leader move to a busy one, the last of N clients waits for N turns.
#
# Expected: one turn for all connections that are waiting.
#
# Output:
#   v18.15.0, libuv 1.44.2: turns for 20 connections: 1
#   v24.16.0, libuv 1.52.1: turns for 20 connections: 20
#
# Needs Linux and micromamba. Exits with 1 if the output is a different one.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"

cat > main.mjs <<'END'
import { connect, createServer } from "node:net";

let turn = 0;
const count = () => setImmediate(count, (turn += 1));
const turns = [];
const server = createServer(() => {
  if (turns.push(turn) < 20) return;
  console.log(`${process.version}, libuv ${process.versions.uv}: turns for 20 connections: ${new Set(turns).size}`);
  process.exit();
});
server.listen(0, "127.0.0.1", () => {
  for (let n = 0; n < 20; n += 1) connect(server.address().port, "127.0.0.1");
  count();
});
END
for pair in 18.15.0/1.44.2 24.16.0/1.52.1; do
  micromamba create --yes --quiet --prefix "$folder/$pair" --channel conda-forge "nodejs=${pair%/*}" "libuv=${pair#*/}" > /dev/null
  "$pair/bin/node" main.mjs
done | tee seen

cat > expected <<'END'
v18.15.0, libuv 1.44.2: turns for 20 connections: 1
v24.16.0, libuv 1.52.1: turns for 20 connections: 20
END
cmp -s expected seen || { echo "the behaviour has changed" >&2; exit 1; }
