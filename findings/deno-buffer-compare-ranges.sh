#!/bin/sh
# Deno 2.9.6, Linux: `Buffer#compare` of node:buffer refuses valid ranges if the target is longer than the source.
#
# Expected: 0, as in Node. `source.compare(target, 8, 12, 0, 4)` compares bytes 8 to 12 of the target with bytes 0 to 4 of the source.
# Seen: the error names `sourceEnd` and the length of the source, but the value of `targetEnd`.
#
# Output:
#   node: 0
#   deno: The value of "sourceEnd" is out of range. It must be >= 0 && <= 4. Received 12
#
# Exits with 1 if the output is a different one.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-save deno@2.9.6

cat > compare.mjs <<'END'
import { Buffer } from "node:buffer";
try {
  console.log(String(Buffer.alloc(4).compare(Buffer.alloc(16), 8, 12, 0, 4)));
} catch (error) {
  console.log(error.message);
}
END

cat > expected <<'END'
node: 0
deno: The value of "sourceEnd" is out of range. It must be >= 0 && <= 4. Received 12
END
{
  echo "node: $(node compare.mjs)"
  echo "deno: $(DENO_NO_UPDATE_CHECK=1 node_modules/.bin/deno run compare.mjs)"
} | tee seen
cmp -s expected seen || { echo "the behaviour has changed" >&2; exit 1; }
