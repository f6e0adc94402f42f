/** A service with `embed` that both builds can run. It works on jobs, so some of them lose their process. */

import { embed } from "quorate";

const db = await embed({ modules: new URL("./bank.mjs", import.meta.url) });
process.once("SIGTERM", () => void db.close());
db.member.on("error", (error) => {
  process.stderr.write(`${error.code}: ${error.message}\n`);
  process.exit(1);
});
await db.queue("orders").work((job, tx) => tx.increment(`done/${job.id}`));
