#!/bin/sh
# dd-trace 6.24.0 next to @opentelemetry/api 1.10.0: after `register`, the spans of the application and its libraries are not recorded.
# Neither the installation nor `register` reports a problem.
#
# Expected: the spans are recorded, or a warning. Reason: dd-trace depends on a version below 1.10, so npm gives it a copy of its own, and
# the API ignores a provider that an older copy has registered. docs/guides/monitoring.md says which version to install.
#
# Output:
#   1.9.0: recorded
#   1.10.0: not recorded
#
# Exits with 1 if the output is a different one.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
export DD_INSTRUMENTATION_TELEMETRY_ENABLED=false DD_REMOTE_CONFIGURATION_ENABLED=false DD_CRASHTRACKING_ENABLED=false DD_TRACE_STARTUP_LOGS=false

cat > main.cjs <<'END'
const { TracerProvider } = require("dd-trace").init({ url: "http://127.0.0.1:1" });
new TracerProvider().register();
const span = require("@opentelemetry/api").trace.getTracer("jobs").startSpan("run");
console.log(`${process.argv[2]}: ${span.isRecording() ? "recorded" : "not recorded"}`);
END

cat > expected <<'END'
1.9.0: recorded
1.10.0: not recorded
END
for version in 1.9.0 1.10.0; do
  npm install --silent --no-save --ignore-scripts dd-trace@6.24.0 "@opentelemetry/api@$version"
  node main.cjs "$version"
done | tee seen
cmp -s expected seen || { echo "the behaviour has changed" >&2; exit 1; }
