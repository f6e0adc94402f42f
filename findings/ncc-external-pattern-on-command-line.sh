#!/bin/sh
# ncc 0.45.0: the option "externals" of its API takes a pattern such as /^shop(\/.*)?$/, but --external on the command line does not. The
# package then ends up in the bundle without a warning. A plain name keeps only that entry point out, and not the others of the package.
#
# Expected: the same pattern keeps the whole package out in both ways.
#
# Output:
#   API with the pattern bundles: nothing
#   command with the pattern bundles: MAIN_ENTRY OTHER_ENTRY
#   command with the name bundles: OTHER_ENTRY
#
# Exits with 1 if the output is a different one.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
echo '{}' > package.json
npm install --silent --no-save --ignore-scripts @vercel/ncc@0.45.0

mkdir node_modules/shop
echo 'module.exports = "MAIN_ENTRY";' > node_modules/shop/index.js
echo 'module.exports = "OTHER_ENTRY";' > node_modules/shop/other.js
echo 'console.log(require("shop"), require("shop/other"));' > app.js
export PATTERN='/^shop(\/.*)?$/'

node -e '
  require("@vercel/ncc")(path.resolve("app.js"), { externals: { [process.env.PATTERN]: "shop$1" }, quiet: true, cache: false })
    .then(({ code }) => fs.writeFileSync("api.js", code));
'
npx ncc build app.js --quiet --no-cache --out pattern --external "$PATTERN"
npx ncc build app.js --quiet --no-cache --out name --external shop

bundled() {
  found=$(grep -o '[A-Z]*_ENTRY' "$1" | sort -u | xargs)
  echo "${found:-nothing}"
}
output="API with the pattern bundles: $(bundled api.js)
command with the pattern bundles: $(bundled pattern/index.js)
command with the name bundles: $(bundled name/index.js)"
echo "$output"
[ "$output" = "API with the pattern bundles: nothing
command with the pattern bundles: MAIN_ENTRY OTHER_ENTRY
command with the name bundles: OTHER_ENTRY" ]
