#!/bin/sh
# TypeDoc 0.28.20 with TypeScript 6.0.3: if it takes the entry points from the "exports" of package.json, and there are several, the one
# for "." gets an empty name. The folder "modules" then has no page for it, and TypeDoc does not warn.
#
# Expected: a page for each entry point.
#
# Output:
#   modules: ["","extra"]
#   pages: extra.html
#
# Exits with 1 if the output is a different one.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
cat > package.json <<'END'
{ "name": "shop", "type": "module", "exports": { ".": "./dist/index.js", "./extra": "./dist/extra.js" } }
END
npm install --silent --no-save --ignore-scripts typedoc@0.28.20 typescript@6.0.3

mkdir src
echo '{ "compilerOptions": { "module": "nodenext", "rootDir": "src", "outDir": "dist" } }' > tsconfig.json
echo 'export const main = 1;' > src/index.ts
echo 'export const extra = 2;' > src/extra.ts
node_modules/.bin/typedoc --out pages --json model.json --readme none --disableSources --treatWarningsAsErrors --logLevel Warn

{
  echo "modules: $(node -p 'JSON.stringify(require("./model.json").children.map(({ name }) => name))')"
  echo "pages:" $(ls pages/modules)
} | tee seen

cat > expected <<'END'
modules: ["","extra"]
pages: extra.html
END
cmp -s expected seen || { echo "the behaviour has changed" >&2; exit 1; }
