#!/bin/sh
# Keyv 6.2.0, Node 20.20.2: a store that is valid for Keyv 5 no longer learns its namespace. So `clear()` without a namespace also deletes
# the entries of all namespaces.
#
# Expected: as the README says, "existing third-party adapters keep working unchanged".
# Reason: Keyv 6 sets `namespace` only if the store also has `has`, `hasMany`, `setMany` and `deleteMany`, which are optional in Keyv 5.
#
# Output:
#   Keyv 5: 1
#   Keyv 6: undefined
#
# Exits with 1 if the output is a different one.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-save --ignore-scripts keyv-5@npm:keyv@5.6.0 keyv-6@npm:keyv@6.2.0

cat > main.mjs <<'END'
for (const version of [5, 6]) {
  const { Keyv } = await import(`keyv-${version}`);
  const tables = {};
  const newStore = () => ({
    namespace: undefined,
    table() { return (tables[this.namespace] ??= new Map()); },
    async get(key) { return this.table().get(key); },
    async set(key, value) { this.table().set(key, value); },
    async delete(key) { return this.table().delete(key); },
    async clear() { this.table().clear(); },
  });
  const users = new Keyv({ store: newStore(), namespace: "users" });
  await users.set("ann", 1);
  await new Keyv({ store: newStore() }).clear();
  console.log(`Keyv ${version}: ${await users.get("ann")}`);
}
END

cat > expected <<'END'
Keyv 5: 1
Keyv 6: undefined
END
node main.mjs | tee seen
cmp -s expected seen || { echo "the behaviour has changed" >&2; exit 1; }
