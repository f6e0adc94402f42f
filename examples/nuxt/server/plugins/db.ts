import { embed } from "quorate";
import { mail } from "../quorate/shop";

const root = import.meta.dev || import.meta.prerender ? "." : ".output";
export const db = await embed({ modules: `${root}/server/quorate/shop.ts` });

export default defineNitroPlugin(({ hooks }) => {
  hooks.hook("close", () => db.close());
  if (import.meta.prerender) return;
  void db.queue(mail).work(({ data }) => console.log(`mail to ${data.user}: ${data.seat} is yours`));
  void db.cron("report", "0 7 * * *", () => console.log("daily report"));
});
