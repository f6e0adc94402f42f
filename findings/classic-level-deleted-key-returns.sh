#!/bin/sh
# classic-level 3.0.0 with its LevelDB 1.20, Node 20.20.2, Linux: a deleted key can come back with an old value, if an iterator was open
# during a compaction.
#
# Expected: an open iterator does not change what later reads return.
# Reason: each iterator holds a snapshot, so a compaction keeps several versions of a key and can put them into different files. A later
# compaction of only the first file then drops the deletion, and the old value remains (google/leveldb#320).
#
# Output:
#   without an iterator: deleted
#   with an iterator: first
#
# Exits with 1 if the output is a different one.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-save --ignore-scripts classic-level@3.0.0

cat > main.mjs <<'END'
import { randomBytes } from "node:crypto";
import { ClassicLevel } from "classic-level";

for (const kind of ["without", "with"]) {
  const database = new ClassicLevel(kind, { valueEncoding: "buffer" });
  const remove = async (key) => {
    await database.del(key);
    await database.compactRange(key, key);
  };
  for (const key of ["a", "b", "c", "k"]) await database.put(key, Buffer.from("first"));
  const iterator = kind === "with" ? database.iterator() : undefined;
  // A file ends after this value.
  await database.put("k", randomBytes(2.5 * 2 ** 20));
  await database.del("k");
  await remove("a");
  await remove("b");
  await iterator?.close();
  await remove("c");
  console.log(`${kind} an iterator: ${(await database.get("k")) ?? "deleted"}`);
  await database.close();
}
END
node main.mjs | tee seen

cat > expected <<'END'
without an iterator: deleted
with an iterator: first
END
cmp -s expected seen || { echo "the behaviour has changed" >&2; exit 1; }
