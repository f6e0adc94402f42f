import { join } from "node:path";
import { embed } from "quorate";
import { mail } from "./shop";

// Next.js copies a folder that is named like this to the standalone output, and with it the files that shop.ts imports.
const lib = `${process.cwd()}/lib`; // webpack finds this form,
void join(process.cwd(), "lib"); // and Turbopack this one.

export const db = await embed({ modules: join(lib, "shop.ts"), reload: true });

if (process.env.NEXT_PHASE !== "phase-production-build") {
  void db.queue(mail).work(({ data }) => console.log(`mail to ${data.user}: ${data.seat} is yours`));
  void db.cron("report", "0 7 * * *", () => console.log("daily report"));
}

if (process.env.NEXT_MANUAL_SIG_HANDLE)
  for (const name of ["SIGTERM", "SIGINT"]) process.on(name, () => db.close().then(() => process.exit()));
