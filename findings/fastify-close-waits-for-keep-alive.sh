#!/bin/sh
# fastify 5.12.10, Node 20.20.2: if a request is in flight when `close` is called, the `onClose` hooks run only after `keepAliveTimeout`,
# which is 72 seconds by default. pm2 and Kubernetes kill the process before, so whatever these hooks should close stays open.
#
# Expected: the hooks run when the last request has been answered. The documentation says that `close` waits for the requests in flight.
# Reason: idle connections are closed only once, at the call. The late answer says "keep-alive", so its connection stays open.
# examples/fastify/server.ts sets the header `connection: close` on such answers.
#
# Output:
#   default: keep-alive, onClose ran after more than 2 s
#   with the header: close, onClose ran at once
#
# Exits with 1 if the output is a different one.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-save --ignore-scripts fastify@5.12.10 light-my-request@6.6.0

cat > main.mjs <<'END'
import { Agent, get } from "node:http";
import { setTimeout as delay } from "node:timers/promises";
import Fastify from "fastify";

for (const name of ["default", "with the header"]) {
  const app = Fastify({ keepAliveTimeout: 3000 });
  const closed = new Promise((resolve) => app.addHook("onClose", async () => resolve()));
  app.get("/", async (request, reply) => {
    void app.close();
    await delay(100);
    if (name !== "default") reply.header("connection", "close");
    return "ok";
  });
  const url = await app.listen({ host: "127.0.0.1", port: 0 });
  const response = await new Promise((resolve) => get(url, { agent: new Agent({ keepAlive: true }) }, resolve));
  response.resume();
  const answeredAt = performance.now();
  await closed;
  const when = performance.now() - answeredAt > 2000 ? "after more than 2 s" : "at once";
  console.log(`${name}: ${response.headers.connection}, onClose ran ${when}`);
}
END

cat > expected <<'END'
default: keep-alive, onClose ran after more than 2 s
with the header: close, onClose ran at once
END
node main.mjs | tee seen
cmp -s expected seen || { echo "the behaviour has changed" >&2; exit 1; }
