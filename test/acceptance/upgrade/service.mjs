/** A service with `embed` that both builds can run. It works on jobs, so some of them lose their process. */

import { embed } from "quorate";

const db = await embed({ machines: new URL("./bank.mjs", import.meta.url) });
process.once("SIGTERM", () => db.close());
db.member.on("error", (error) => {
  console.error(`${error.code}: ${error.message}`);
  process.exit(1);
});
await db.queue("orders").work((job, tx) => void tx.increment(`done/${job.id}`));
