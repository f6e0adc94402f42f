import { serve } from "@hono/node-server";
import { Hono } from "hono";
import { embed } from "quorate";
import { mail, seats } from "./shop.ts";

const db = await embed({ modules: new URL("./shop.ts", import.meta.url) });
void db.queue(mail).work(({ data }) => console.log(`mail to ${data.user}: ${data.seat} is yours`));
void db.cron("report", "0 7 * * *", () => console.log("daily report"));

const app = new Hono();
app.get("/readyz", (c) => db.handler.fetch(c.req.raw));
app.post("/seats/:seat/:user", async (c) => c.text(await db.use(seats).reserve(c.req.param("seat"), c.req.param("user"))));

const server = serve({ fetch: app.fetch, port: Number(process.env.PORT ?? 3000) });
for (const name of ["SIGTERM", "SIGINT"])
  process.once(name, () => {
    server.prependListener("request", (_, response) => response.setHeader("connection", "close"));
    server.close(() => db.close());
  });
