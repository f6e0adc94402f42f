#!/bin/sh
# classic-level 3.0.0, Node 20.20.2, Linux: a chained batch keeps a native copy of its content after it was written and closed.
#
# Expected: `write` or `close` frees the memory of the batch.
# Reason: only the garbage collector frees it, and V8 does not know its size. So a program that allocates little in JavaScript keeps
# all its batches.
#
# Output:
#   after 30 batches of 8 MiB, a garbage collection frees more than 150 MiB: true
#
# Exits with 1 if the output is a different one.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-save --ignore-scripts classic-level@3.0.0

cat > batches.cjs <<'END'
const { setTimeout: sleep } = require("node:timers/promises");
const { ClassicLevel } = require("classic-level");

const MIB = 2 ** 20;

async function main() {
  const db = new ClassicLevel("db", { valueEncoding: "buffer" });
  await db.open();
  const value = Buffer.alloc(8 * MIB, 1);
  for (let n = 0; n < 30; n += 1) {
    const batch = db.batch().put("key", value);
    await batch.write();
    await batch.close();
  }
  await db.close();
  const before = process.memoryUsage.rss();
  gc();
  await sleep(500);
  const freed = before - process.memoryUsage.rss();
  console.log("after 30 batches of 8 MiB, a garbage collection frees more than 150 MiB:", freed > 150 * MIB);
}
main();
END

cat > expected <<'END'
after 30 batches of 8 MiB, a garbage collection frees more than 150 MiB: true
END
# With this setting, glibc returns freed memory to the system at once.
MALLOC_TRIM_THRESHOLD_=131072 node --expose-gc batches.cjs | tee seen
cmp -s expected seen || { echo "the behaviour has changed" >&2; exit 1; }
