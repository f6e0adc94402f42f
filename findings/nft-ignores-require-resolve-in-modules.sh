#!/bin/sh
# @vercel/nft 1.11.23 with its default options: in an ES module, it follows the `require` of `createRequire`, but not `require.resolve`.
# Nitro 2.14.0, which builds Nuxt, traces in this way.
#
# Expected: all three forms are traced.
#
# Output:
#   require: true
#   require.resolve: false
#   import.meta.resolve: true
#
# Exits with 1 if the output is a different one.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
echo '{}' > package.json
npm install --silent --no-save --ignore-scripts @vercel/nft@1.11.23
touch other.cjs

output=$(for form in require require.resolve import.meta.resolve; do
  echo "import { createRequire } from 'node:module'; const require = createRequire(import.meta.url); $form('./other.cjs');" > app.mjs
  node -e "require('@vercel/nft').nodeFileTrace(['app.mjs']).then(({ fileList }) => console.log('$form: ' + fileList.has('other.cjs')))"
done)
echo "$output"
[ "$output" = "require: true
require.resolve: false
import.meta.resolve: true" ]
