import { building, dev } from "$app/env";
import { embed } from "quorate";
import { mail } from "./shop";

export const db = await embed({ modules: "src/lib/server/shop.ts", reload: true });

if (!building) {
  void db.queue(mail).work(({ data }) => console.log(`mail to ${data.user}: ${data.seat} is yours`));
  void db.cron("report", "0 7 * * *", () => console.log("daily report"));
}

if (!dev) process.once("sveltekit:shutdown", () => db.close());
