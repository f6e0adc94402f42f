#!/bin/sh
# tsx 4.23.16, Linux: whether a worker thread can import TypeScript depends on the version of Node. With Node 24.16.0 it can. With
# Node 20.20.2, the same program fails in the thread, although its main thread has imported the same module.
#
# Expected: the same result with both versions, because a thread inherits the flags with which tsx has started Node.
# See also privatenumber/tsx #354.
#
# Output:
#   v20.20.2 main: loaded, thread: ERR_MODULE_NOT_FOUND
#   v24.16.0 main: loaded, thread: loaded
#
# Needs micromamba. Exits with 1 if the output is a different one.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
echo '{ "type": "module" }' > package.json
npm install --silent --no-save --ignore-scripts tsx@4.23.16

# Node's own type stripping cannot run an enum.
echo 'export enum State { loaded }' > shop.ts
echo 'await import("./shop.js");' > thread.js
cat > main.ts <<'END'
import { once } from "node:events";
import { Worker } from "node:worker_threads";
import { State } from "./shop.js";

const thread = new Worker(new URL("./thread.js", import.meta.url));
const outcome = await once(thread, "exit").then(() => "loaded", (error) => error.code);
console.log(`${process.version} main: ${State[0]}, thread: ${outcome}`);
END

for version in 20.20.2 24.16.0; do
  micromamba create --yes --quiet --prefix "$folder/$version" --channel conda-forge "nodejs=$version" > /dev/null
  "$version/bin/node" node_modules/tsx/dist/cli.mjs main.ts
done | tee seen

cat > expected <<'END'
v20.20.2 main: loaded, thread: ERR_MODULE_NOT_FOUND
v24.16.0 main: loaded, thread: loaded
END
cmp -s expected seen || { echo "the behaviour has changed" >&2; exit 1; }
