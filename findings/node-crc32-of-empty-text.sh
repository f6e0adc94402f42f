#!/bin/sh
# Node 20.20.2 and 22.22.3: `zlib.crc32(data, value)` returns 0 instead of `value` if `data` is the result of `new TextEncoder().encode("")`.
# Other empty arrays give `value`. So a running checksum starts again at an empty piece, depending on how that piece was made.
#
# Expected: `value` for all empty data, because no bytes are added.
#
# Output:
#   v20.20.2 TextEncoder: 0, Uint8Array: 123, Buffer: 123
#   v22.22.3 TextEncoder: 0, Uint8Array: 123, Buffer: 123
#
# Needs micromamba. Exits with 1 if the output is a different one.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"

cat > main.mjs <<'END'
import { crc32 } from "node:zlib";

const empty = { TextEncoder: new TextEncoder().encode(""), Uint8Array: new Uint8Array(0), Buffer: Buffer.alloc(0) };
console.log(process.version, Object.entries(empty).map(([name, data]) => `${name}: ${crc32(data, 123)}`).join(", "));
END
for version in 20.20.2 22.22.3; do
  micromamba create --yes --quiet --prefix "$folder/$version" --channel conda-forge "nodejs=$version" > /dev/null
  "$version/bin/node" main.mjs
done | tee seen

cat > expected <<'END'
v20.20.2 TextEncoder: 0, Uint8Array: 123, Buffer: 123
v22.22.3 TextEncoder: 0, Uint8Array: 123, Buffer: 123
END
cmp -s expected seen || { echo "the behaviour has changed" >&2; exit 1; }
