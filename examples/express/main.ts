import express from "express";
import { embed } from "quorate";
import { mail, seats } from "./shop.ts";

const db = await embed({ modules: new URL("./shop.ts", import.meta.url) });
void db.queue(mail).work(({ data }) => console.log(`mail to ${data.user}: ${data.seat} is yours`));
void db.cron("report", "0 7 * * *", () => console.log("daily report"));

const app = express();
app.post("/seats/:seat/:user", async ({ params }, response) => {
  response.send(await db.use(seats).reserve(params.seat, params.user));
});

const server = app.listen(process.env.PORT ?? 3000);
for (const name of ["SIGTERM", "SIGINT"])
  process.once(name, () => {
    // Without this header, a client that keeps using its connection would keep the server open.
    server.prependListener("request", (_, response) => response.setHeader("connection", "close"));
    server.close(() => db.close());
  });
