// A service that sells seats. Every instance runs this same file. README.md in this folder says how to start it.

import { setTimeout } from "node:timers/promises";
import Fastify from "fastify";
import { embed } from "quorate";
import { expiry, seats } from "./shop.ts";

// While it closes, Fastify 5.12 would otherwise answer with 503, and wait 72 seconds for connections that are kept alive.
const app = Fastify({ return503OnClosing: false });
app.addHook("onSend", async (_, reply) => void (app.server.listening || reply.header("connection", "close")));
// Node would at once close each connection without a request, also a new one whose request is on its way.
const closeIdle = app.server.closeIdleConnections.bind(app.server);
app.server.closeIdleConnections = () => void setTimeout(2_000).then(closeIdle);

// Set-up and shutdown. Fastify calls the hook after its last request. A worker of node:cluster or pm2 does not end without `exit`.
const db = await embed({ modules: new URL("./shop.ts", import.meta.url) });
const shop = db.use(seats);
app.addHook("onClose", () => db.close());
for (const name of ["SIGTERM", "SIGINT"]) process.once(name, () => app.close(() => process.exit()));

type Seat = { Params: { seat: string } };
const withUser = { body: { type: "object", required: ["user"], properties: { user: { type: "string" } } } };

app.post<Seat & { Body: { user: string } }>("/seats/:seat", { schema: withUser }, ({ params, body }) =>
  shop.reserve(params.seat, body.user));

app.get<Seat>("/seats/:seat", async ({ params }, reply) =>
  (await shop.hold(params.seat)) ?? reply.code(404).send({ message: `${params.seat} is free` }));

// A command cannot call the bank. The lock makes a second click wait for the first one, on whichever instance it arrives.
app.post<Seat>("/seats/:seat/payment", ({ params: { seat } }, reply) =>
  db.lock(`payment/${seat}`).run(async ({ signal }) => {
    const hold = await shop.hold(seat);
    if (hold === undefined) return reply.code(404).send({ message: `${seat} is free` });
    if (hold.isPaid) return { charged: false };
    await setTimeout(200, undefined, { signal });    // instead, charge the card here, with seat and hold.since as the idempotency key
    await shop.markPaid(seat, hold.since);
    return { charged: true };
  }));

for (const path of ["/healthz", "/readyz", "/metrics"])
  app.get(path, (request, reply) => db.handler(request.raw, reply.hijack().raw));

// One instance runs each job and each occurrence.
void db.queue(expiry).work(({ data }) => shop.expire(data.seat, data.since));
void db.cron("report", "* * * * *", async ({ scheduledAt }) => {
  const { delayed } = await db.queue(expiry).status();
  console.log(`report of ${scheduledAt.toISOString()}: ${delayed} reservations in the last ten minutes`);
});

const address = await app.listen({ host: "127.0.0.1", port: Number(process.env.PORT ?? 3000) });
console.log(`process ${process.pid} listens at ${address}`);
process.send?.("ready");    // for `wait_ready` of pm2
