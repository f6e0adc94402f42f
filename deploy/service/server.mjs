// A service that runs a member in each instance. kubernetes.yaml and compose.yaml set QUORATE_DISCOVER and the secret.
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { embed } from "quorate";

function revoked() {
  const text = readFileSync("/config/revoked", "utf8").replaceAll(/#.*/g, "");
  const names = text.split(/[\s,]+/).filter(Boolean);
  // A name with a typo would match no token, and its owner would keep access.
  if (names.every((name) => /^[\w.@-]+$/.test(name))) return names;
  throw new Error("/config/revoked must have only names with letters, digits and _.@-");
}

async function reload() {
  const path = process.env.QUORATE_SECRET_FILE;
  await db.setCredentials({
    revoked: revoked(),
    secret: path ? readFileSync(path, "utf8") : undefined,
  });
}

const db = await embed({ listen: "0.0.0.0:7000", revoked: revoked() });
process.on("SIGHUP", () => reload().catch(console.error));

// The probes and the metrics have a port of their own, which your users cannot reach.
const health = db.handler.listen(7001);

// Replace this with your routes.
const server = createServer((_, response) => {
  db.increment("visits").then(
    ({ value }) => response.end(`${value}\n`),
    (error) => response.writeHead(503).end(`${error.code}\n`),
  );
}).listen(8080);

// Finishes the open requests. Then `close` hands over the vote, and the process ends.
process.once("SIGTERM", () => {
  health.close();
  // Without this header, a client that keeps using its connection would keep the server open.
  server.prependListener("request", (_, response) => response.setHeader("connection", "close"));
  server.close(() => db.close());
});
