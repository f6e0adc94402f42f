#!/bin/sh
# Node 20.20.2, Linux: on the side that has dialled, `getPeerX509Certificate` of a TLS socket returns the certificate only at the first call,
# and `undefined` at later ones. On the side that has accepted, it returns the certificate each time.
#
# Expected: the certificate at each call, because the documentation names `undefined` only for a missing certificate or a destroyed socket.
#
# Output:
#   v20.20.2 client: true false false
#   v20.20.2 server: true true true
#
# Needs micromamba and openssl. Exits with 1 if the output is a different one.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --yes --quiet --prefix "$folder/node" --channel conda-forge nodejs=20.20.2 > /dev/null
openssl req -x509 -newkey ed25519 -nodes -days 1 -subj /CN=localhost -keyout key.pem -out cert.pem 2> /dev/null

cat > main.mjs <<'END'
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { connect, createServer } from "node:tls";

const cert = readFileSync("cert.pem");
const options = { cert, ca: cert, key: readFileSync("key.pem") };
const server = createServer({ ...options, requestCert: true }).listen(0, "127.0.0.1");
await once(server, "listening");
const client = connect({ ...options, host: "127.0.0.1", port: server.address().port, servername: "localhost" });
const [, [accepted]] = await Promise.all([once(client, "secureConnect"), once(server, "secureConnection")]);
for (const [side, socket] of Object.entries({ client, server: accepted }))
  console.log(`${process.version} ${side}:`, [1, 2, 3].map(() => socket.getPeerX509Certificate() !== undefined).join(" "));
process.exit();
END
node/bin/node main.mjs | tee seen

cat > expected <<'END'
v20.20.2 client: true false false
v20.20.2 server: true true true
END
cmp -s expected seen || { echo "the behaviour has changed" >&2; exit 1; }
