#!/bin/sh
# zod 4.6.7, Node 20.20.2: `schema["~standard"].validate(value)` calls an asynchronous refinement twice. `safeParseAsync` calls it once.
# So a refinement with an effect, such as using up a one-time code, refuses valid input in every library that takes a Standard Schema.
#
# Expected: one call, and the same verdict as that of `safeParseAsync`.
# Reason: `validate` tries a synchronous parse first, gives it up at the first promise, and starts again.
#
# Output:
#   safeParseAsync: 1 call(s), accepted
#   ~standard.validate: 2 call(s), refused
#
# Exits with 1 if the output is a different one.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-save --ignore-scripts zod@4.6.7

cat > main.mjs <<'END'
import { z } from "zod";

async function show(name, accepts) {
  const unused = new Set(["1234"]);
  let calls = 0;
  const schema = z.string().refine(async (code) => {
    calls += 1;
    return unused.delete(code);
  });
  const verdict = (await accepts(schema, "1234")) ? "accepted" : "refused";
  console.log(`${name}: ${calls} call(s), ${verdict}`);
}
await show("safeParseAsync", async (schema, code) => (await schema.safeParseAsync(code)).success);
await show("~standard.validate", async (schema, code) => !(await schema["~standard"].validate(code)).issues);
END

cat > expected <<'END'
safeParseAsync: 1 call(s), accepted
~standard.validate: 2 call(s), refused
END
node main.mjs | tee seen
cmp -s expected seen || { echo "the behaviour has changed" >&2; exit 1; }
