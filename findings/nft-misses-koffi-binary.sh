#!/bin/sh
# @vercel/nft 1.11.23 with koffi 3.3.4 on Linux x64: the trace of a program that requires koffi has the JavaScript of its platform package,
# but not the binary that this loads, and no warning names the binary. "next build --webpack" collects its standalone output with nft.
#
# Expected: a program that runs also runs from a copy of its traced files.
#
# Output:
#   original: runs
#   traced binaries: 0, warnings about one: 0
#   copy: fails
#
# Exits with 1 if the output is a different one.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
mkdir "$folder/app"
cd "$folder/app"
echo '{}' > package.json
npm install --silent --no-save --ignore-scripts @vercel/nft@1.11.23 koffi@3.3.4
echo 'require("koffi");' > app.js

traced=$(node -e '
  require("@vercel/nft").nodeFileTrace(["app.js"]).then(({ fileList, warnings }) => {
    for (const file of fileList) fs.cpSync(file, path.join("../copy", file));
    const count = (all) => [...all].filter((each) => String(each).includes("koffi.node")).length;
    console.log(`traced binaries: ${count(fileList)}, warnings about one: ${count(warnings)}`);
  });
')
outcome() { if node "$1" 2>/dev/null; then echo runs; else echo fails; fi; }
output="original: $(outcome app.js)
$traced
copy: $(outcome ../copy/app.js)"
echo "$output"
[ "$output" = "original: runs
traced binaries: 0, warnings about one: 0
copy: fails" ]
