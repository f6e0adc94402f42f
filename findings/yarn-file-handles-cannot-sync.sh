#!/bin/sh
# Yarn 4.19.0 with its default, Plug'n'Play: `sync` and `datasync` of each file handle throw, also for an ordinary file outside of any
# archive. So a program that makes its files durable with `node:fs/promises` fails under `yarn node`.
#
# Expected: both work as in Node. Reason: `.pnp.cjs` replaces `open`, and returns its own handles. We call `fs.fsync` with their `fd`.
#
# Output:
#   file.sync(): Method not implemented.
#   file.datasync(): Method not implemented.
#   fs.fsyncSync(file.fd): ok
#
# Exits with 1 if the output is a different one.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-save --ignore-scripts @yarnpkg/cli-dist@4.19.0
export YARN_ENABLE_TELEMETRY=0 YARN_ENABLE_IMMUTABLE_INSTALLS=0 YARN_GLOBAL_FOLDER="$folder/global"
mkdir app
cd app
echo '{}' > package.json
touch yarn.lock
../node_modules/.bin/yarn install > /dev/null

cat > main.cjs <<'END'
const fs = require("node:fs");

fs.promises.open("log", "w").then(async (file) => {
  for (const call of [async () => file.sync(), async () => file.datasync(), async () => fs.fsyncSync(file.fd)])
    console.log(`${String(call).split("=> ")[1]}: ${await call().then(() => "ok", (error) => error.message)}`);
});
END

cat > expected <<'END'
file.sync(): Method not implemented.
file.datasync(): Method not implemented.
fs.fsyncSync(file.fd): ok
END
../node_modules/.bin/yarn node main.cjs | tee seen
cmp -s expected seen || { echo "the behaviour has changed" >&2; exit 1; }
