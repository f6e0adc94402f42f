#!/bin/sh
# classic-level 3.0.0, Node 20.20.2, Linux: `getSync` can miss a stored key with non-ASCII characters, although `get` finds it. The result
# depends on the keys that were read before.
#
# Expected: `getSync` and `get` find the same keys.
# Reason: `getSync` writes the key into a buffer that it reuses. If this buffer ends within a character, the key is cut off before this
# character, and taken as complete.
#
# Output:
#   get: found, getSync: missing
#   getSync after a longer key: found
#
# Exits with 1 if the output is a different one.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-save --ignore-scripts classic-level@3.0.0

cat > main.mjs <<'END'
import { ClassicLevel } from "classic-level";

const database = new ClassicLevel("data");
const key = "€".repeat(50);
const result = (value) => (value === undefined ? "missing" : "found");
await database.put(key, "value");
database.getSync("a");
console.log(`get: ${result(await database.get(key))}, getSync: ${result(database.getSync(key))}`);
database.getSync("a".repeat(200));
console.log(`getSync after a longer key: ${result(database.getSync(key))}`);
END
node main.mjs | tee seen

cat > expected <<'END'
get: found, getSync: missing
getSync after a longer key: found
END
cmp -s expected seen || { echo "the behaviour has changed" >&2; exit 1; }
