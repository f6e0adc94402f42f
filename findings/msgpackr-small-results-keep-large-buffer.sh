#!/bin/sh
# msgpackr 2.1.4, Node 20.20.2, Linux x64: after one large value, each later result is a view of a buffer that is twelve times as large
# as that value. This also holds for a new `Packr`, and after the buffer has filled up. `structuredClone` copies all of it for each result.
#
# Expected: the buffer is collected with the large result, or at least belongs to its `Packr`.
# Reason: all instances share one buffer, and a full one is replaced by one of the same size. `useBuffer` with a small one is the remedy.
#
# Output:
#   at first: 1 byte in 8 KiB
#   after a text of 2 MiB: 1 byte in 24580 KiB
#   after 100,000 small values: 1 byte in 24580 KiB
#   after useBuffer: 1 byte in 8 KiB
#
# Exits with 1 if the output is a different one.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-save --ignore-scripts msgpackr@2.1.4

cat > main.mjs <<'END'
import { Packr, pack } from "msgpackr";

function show(when) {
  const { length, buffer } = structuredClone(new Packr().pack(1));
  console.log(`${when}: ${length} byte in ${buffer.byteLength / 1024} KiB`);
}

show("at first");
pack("x".repeat(2 * 2 ** 20));
show("after a text of 2 MiB");
for (let count = 0; count < 100_000; count++) pack("x".repeat(500));
show("after 100,000 small values");
new Packr().useBuffer(Buffer.alloc(8192));
show("after useBuffer");
END

cat > expected <<'END'
at first: 1 byte in 8 KiB
after a text of 2 MiB: 1 byte in 24580 KiB
after 100,000 small values: 1 byte in 24580 KiB
after useBuffer: 1 byte in 8 KiB
END
node main.mjs | tee seen
cmp -s expected seen || { echo "the behaviour has changed" >&2; exit 1; }
