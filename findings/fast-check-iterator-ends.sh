#!/bin/sh
# fast-check 5.0.1, Node 26.15.1: `iterator` replaces `infiniteStream` of version 4, but most of its iterators end after a few values.
# So a test that only follows the new name, and reads `next().value ?? 0`, still passes but has lost most of its random choices.
#
# Expected: the new name of `infiniteStream` gives endless iterators.
# Reason: `iterator` also generates finite ones, unless `minLength` is `Infinity`.
#
# Output:
#   default: most end before 60 values
#   minLength Infinity: none end before 60 values
#
# Exits with 1 if the output is a different one.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-save --ignore-scripts fast-check@5.0.1

cat > main.mjs <<'END'
import * as fc from "fast-check";

async function show(name, constraints) {
  const all = await fc.sample(fc.iterator(fc.nat(100), constraints), { seed: 1, numRuns: 500 });
  const short = all.filter((each) => each.take(60).toArray().length < 60).length;
  console.log(`${name}: ${short === 0 ? "none" : short > 250 ? "most" : "some"} end before 60 values`);
}
await show("default", {});
await show("minLength Infinity", { minLength: Infinity });
END

cat > expected <<'END'
default: most end before 60 values
minLength Infinity: none end before 60 values
END
node main.mjs | tee seen
cmp -s expected seen || { echo "the behaviour has changed" >&2; exit 1; }
