#!/bin/sh
# Node 24.16.0: `JSON.parse` can return a wrong field name, depending on what the process has parsed before. After an object whose second
# field is named by one backslash, a later object of the same shape gets that name instead of a line feed. Node 22.22.3 is right.
#
# Expected: the same text always gives the same fields.
#
# Output:
#   v22.22.3 before: ["a","\n"], after: ["b","\n"]
#   v24.16.0 before: ["a","\n"], after: ["b","\\"]
#
# Needs micromamba. Exits with 1 if the output is a different one.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"

cat > main.mjs <<'END'
const fieldsOf = (text) => JSON.stringify(Object.keys(JSON.parse(text)));

const before = fieldsOf(String.raw`{"a":1,"\n":2}`);
JSON.parse(String.raw`{"b":1,"\\":2}`);
const after = fieldsOf(String.raw`{"b":1,"\n":2}`);
console.log(`${process.version} before: ${before}, after: ${after}`);
END
for version in 22.22.3 24.16.0; do
  micromamba create --yes --quiet --prefix "$folder/$version" --channel conda-forge "nodejs=$version" > /dev/null
  "$version/bin/node" main.mjs
done | tee seen

cat > expected <<'END'
v22.22.3 before: ["a","\n"], after: ["b","\n"]
v24.16.0 before: ["a","\n"], after: ["b","\\"]
END
cmp -s expected seen || { echo "the behaviour has changed" >&2; exit 1; }
