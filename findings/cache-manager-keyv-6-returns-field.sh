#!/bin/sh
# cache-manager 7.2.9, Keyv 6.2.0, Node 20.20.2: for a cached result, `wrap` returns the field `value` of the result, without an error.
# `npm install cache-manager keyv` installs these versions.
#
# Expected: the result, or an error about the version of Keyv.
# Reason: cache-manager calls `get(key, { raw: true })` and unwraps the answer. Keyv 6 ignores this option.
#
# Output:
#   Keyv 5: {"value":7,"currency":"EUR"}
#   Keyv 6: 7
#
# Exits with 1 if the output is a different one.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-save --ignore-scripts cache-manager@7.2.9 keyv-5@npm:keyv@5.6.0 keyv-6@npm:keyv@6.2.0

cat > main.mjs <<'END'
import { createCache } from "cache-manager";

for (const version of [5, 6]) {
  const { Keyv } = await import(`keyv-${version}`);
  const cache = createCache({ stores: [new Keyv()] });
  const price = () => cache.wrap("price", () => ({ value: 7, currency: "EUR" }));
  await price();
  console.log(`Keyv ${version}: ${JSON.stringify(await price())}`);
}
END

cat > expected <<'END'
Keyv 5: {"value":7,"currency":"EUR"}
Keyv 6: 7
END
node main.mjs | tee seen
cmp -s expected seen || { echo "the behaviour has changed" >&2; exit 1; }
