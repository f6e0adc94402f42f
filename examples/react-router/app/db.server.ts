import { embed } from "quorate";
import { mail } from "./shop";

export const db = await embed({ modules: "app/shop.ts", reload: true });

// The build runs this file if it prerenders pages.
if (!process.env.IS_RR_BUILD_REQUEST) {
  void db.queue(mail).work(({ data }) => console.log(`mail to ${data.user}: ${data.seat} is yours`));
  void db.cron("report", "0 7 * * *", () => console.log("daily report"));
}

if (import.meta.env.PROD) process.once("shutdown", () => db.close());
