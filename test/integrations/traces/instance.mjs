/** An instance of a traced service. It writes each span to a file at once, and sends its port to its parent. Uses the built package. */

import { appendFileSync } from "node:fs";
import { createRequire } from "node:module";
import * as otel from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { W3CTraceContextPropagator } from "@opentelemetry/core";
import { HttpInstrumentation } from "@opentelemetry/instrumentation-http";
import { TracerProvider } from "@opentelemetry/sdk-trace";
import { connect, embed, workflow } from "../../../dist/bundles/src/index.js";
import { instrument } from "../../../dist/bundles/src/integrations/traces/index.js";
import { shop } from "./shop.mjs";

const { instance, file, address, data } = JSON.parse(process.argv[2]);
const onEnd = (span) => {
  const name = span.attributes["url.path"] ?? span.name;
  const line = { ...span.spanContext(), parent: span.parentSpanContext?.spanId, instance, name };
  appendFileSync(file, `${JSON.stringify(line)}\n`);
};
otel.trace.setGlobalTracerProvider(
  new TracerProvider({ spanProcessors: [{ onStart() {}, onEnd }] }),
);
otel.context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
otel.propagation.setGlobalPropagator(new W3CTraceContextPropagator());
new HttpInstrumentation().enable();
// The instrumentation only sees `import` with a loader.
const http = createRequire(import.meta.url)("node:http");

// The test ends the lease of the instance that dies, so no lease ends by chance.
const leaseTtlMs = 600_000;
const modules = new URL("shop.mjs", import.meta.url);
const db = await (data === undefined
  ? connect({ endpoints: address, leaseTtlMs, timeoutMs: 60_000 })
  : embed({ id: "n1", peers: `n1=${address}`, data, modules, leaseTtlMs, timeoutMs: 60_000 }));
instrument(db);

const order = workflow(async (id, flow) => {
  await flow.step("charge", async () => {
    await new Promise((resolve) => {
      const bank = { host: "127.0.0.1", port: server.address().port, path: "/bank" };
      http.get(bank, (answer) => answer.resume().on("close", resolve));
    });
  });
  // A step starts only when the previous one is recorded.
  await flow.step("ship", async () => {
    if (data === undefined) process.kill(process.pid, "SIGKILL");
    await db.get(id);
    await db.use(shop, { consistency: "lease" }).find(id);
  });
});

const server = http.createServer(async (request, response) => {
  if (request.url === "/order") await db.use(shop).order("7");
  if (request.url === "/work") void db.queue("orders").work(order);
  response.end();
});
server.listen(0, "127.0.0.1", () => process.send(server.address().port));
process.on("disconnect", () => process.exit());
