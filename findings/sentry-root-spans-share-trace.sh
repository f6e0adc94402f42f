#!/bin/sh
# @sentry/node 11.27.0 as the tracer provider of OpenTelemetry: all spans that begin in `ROOT_CONTEXT` get the same trace id. So all runs
# of a cron job are one trace, for as long as the process lives.
#
# Expected: a span without a parent begins a new trace, as in the SDK of OpenTelemetry. `instrument` also passes `root: true`.
#
# Output:
#   traces of 3 spans with {}: 1
#   traces of 3 spans with {"root":true}: 3
#
# Exits with 1 if the output is a different one.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-save --ignore-scripts @sentry/node@11.27.0 @opentelemetry/api@1.10.0

cat > main.mjs <<'END'
import { ROOT_CONTEXT, trace } from "@opentelemetry/api";
import * as Sentry from "@sentry/node";

Sentry.init({ dsn: "http://key@127.0.0.1:1/1", tracesSampleRate: 1, enableOpenTelemetrySetup: true });
for (const options of [{}, { root: true }]) {
  const spans = [1, 2, 3].map(() => trace.getTracer("jobs").startSpan("run", options, ROOT_CONTEXT));
  console.log(`traces of 3 spans with ${JSON.stringify(options)}: ${new Set(spans.map((span) => span.spanContext().traceId)).size}`);
}
END

cat > expected <<'END'
traces of 3 spans with {}: 1
traces of 3 spans with {"root":true}: 3
END
node main.mjs | tee seen
cmp -s expected seen || { echo "the behaviour has changed" >&2; exit 1; }
