#!/bin/sh
# express-session 1.19.0, Node 20.20.2: `session.touch()`, which runs at the end of each request, sometimes lowers `cookie.originalMaxAge`.
# So a store cannot tell by the JSON text that a session is unchanged, and the lifetime of a session that is saved often gets shorter.
#
# Expected: `originalMaxAge` stays the configured `maxAge`.
# Reason: the setter of `expires` computes it again from the clock, which can have moved on since `expires` was computed.
#
# Output:
#   before: 3600000
#   after 1,000,000 calls of touch: lower
#
# Exits with 1 if the output is a different one.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-save --ignore-scripts express-session@1.19.0

cat > main.mjs <<'END'
import session from "express-session";

const request = { sessionID: "id" };
const cookie = { originalMaxAge: 3_600_000, expires: new Date(Date.now() + 3_600_000).toJSON() };
const loaded = new session.MemoryStore().createSession(request, { cookie });
console.log(`before: ${loaded.cookie.originalMaxAge}`);
for (let n = 0; n < 1_000_000; n += 1) loaded.touch();
const verdict = loaded.cookie.originalMaxAge < 3_600_000 ? "lower" : "the same";
console.log(`after 1,000,000 calls of touch: ${verdict}`);
END

cat > expected <<'END'
before: 3600000
after 1,000,000 calls of touch: lower
END
node main.mjs | tee seen
cmp -s expected seen || { echo "the behaviour has changed" >&2; exit 1; }
