#!/bin/sh
# @fastify/session 11.2.2, Node 20.20.2: the plugin refuses the stores of express-session, which 11.1.3 accepts.
# So an application with the range ^11.1.3 and such a store no longer starts after an update.
#
# Expected: a minor version accepts the same stores.
# Reason: it requires the new method `compareAndSet`.
#
# Output:
#   11.1.3: accepted
#   11.2.2: the store must implement compareAndSet
#
# Exits with 1 if the output is a different one.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-save --ignore-scripts fastify@5.12.10 @fastify/cookie@11.0.2 express-session@1.19.0 \
  session-11.1.3@npm:@fastify/session@11.1.3 session-11.2.2@npm:@fastify/session@11.2.2

cat > main.mjs <<'END'
import cookies from "@fastify/cookie";
import session from "express-session";
import Fastify from "fastify";

for (const version of ["11.1.3", "11.2.2"]) {
  const options = { secret: "x".repeat(32), store: new session.MemoryStore() };
  const app = Fastify().register(cookies).register(import(`session-${version}`), options);
  console.log(`${version}: ${await app.ready().then(() => "accepted", (error) => error.message)}`);
}
END

cat > expected <<'END'
11.1.3: accepted
11.2.2: the store must implement compareAndSet
END
node main.mjs | tee seen
cmp -s expected seen || { echo "the behaviour has changed" >&2; exit 1; }
