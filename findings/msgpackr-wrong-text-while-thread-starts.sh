#!/bin/sh
# msgpackr 2.1.3 with msgpackr-extract 3.0.7, Node 24.24.0, Linux: `unpack` can return wrong texts for valid bytes, without an error, while
# another thread of the process loads msgpackr. Needs two cores.
#
# Expected: threads do not affect each other. The maintainer calls the package safe with worker threads (kriszyp/msgpackr#121).
# Reason: all threads share the table with which the native decoder skips numbers and bytes. Each load clears this table and fills it
# again (`setupTokenTable` in src/extract.cpp).
#
# Output:
#   msgpackr returns a wrong text within 500 starts of a thread: true
#   msgpackr/index-no-eval returns a wrong text within 500 starts of a thread: false
#
# Exits with 1 if the output is a different one.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-save --ignore-scripts msgpackr@2.1.3 msgpackr-extract@3.0.7

cat > texts.cjs <<'END'
const { setImmediate: nextTurn } = require("node:timers/promises");
const { Worker } = require("node:worker_threads");

const name = process.argv[2];
const { pack, unpack } = require(name);
const rows = Array.from({ length: 50 }, (_, n) => ({
  name: `customer ${n}${" é".repeat(n % 3)}`,
  price: n * 1.37 + 0.1,
  data: Buffer.from(Array.from({ length: 40 }, (_, at) => at * 37 + n * 11)),
}));
const bytes = Buffer.from(pack(rows));

async function main() {
  let isWrong = false;
  for (let starts = 0; starts < 500 && !isWrong; starts += 1) {
    let hasEnded = false;
    new Worker('require("msgpackr")', { eval: true }).once("exit", () => (hasEnded = true));
    for (; !hasEnded; await nextTurn())
      for (let n = 0; n < 100; n += 1)
        isWrong ||= unpack(bytes).some((row, at) => row.name !== rows[at].name);
  }
  console.log(`${name} returns a wrong text within 500 starts of a thread:`, isWrong);
}
main();
END

cat > expected <<'END'
msgpackr returns a wrong text within 500 starts of a thread: true
msgpackr/index-no-eval returns a wrong text within 500 starts of a thread: false
END
for name in msgpackr msgpackr/index-no-eval; do node texts.cjs "$name"; done | tee seen
cmp -s expected seen || { echo "the behaviour has changed" >&2; exit 1; }
