// An order service with a queue for each effect of an order. It needs a cluster: npx quorate start
// Run workers: node examples/orders.ts
// Run workers, and place order 7: node examples/orders.ts 7

import { setTimeout } from "node:timers/promises";
import { connect } from "quorate";
import type { Job } from "quorate";

const local = "127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103";    // the cluster of "npx quorate start"
const db = connect(process.env.QUORATE_ENDPOINTS ?? local);
const stopping = new AbortController();
process.once("SIGINT", () => stopping.abort());

for (const queue of ["mail", "invoice", "stock"]) await db.topic("order-placed").subscribe(queue);

async function run(effect: string, job: Job) {
  console.log(effect, job.data, `attempt ${job.attempt}`);
  await setTimeout(5_000, undefined, { signal: job.signal });    // instead, send the mail or print the invoice here
}

const options = { signal: stopping.signal };
const workers = [
  db.queue("mail").work((job) => run("mail", job), options),
  db.queue("invoice").work((job) => run("invoice", job), options),
  db.queue("stock").work(async (job, tx) => {
    await run("stock", job);
    tx.increment("sold");                                        // takes effect together with the end of the job
  }, options),
];

// One mail per day, no matter how many processes run this program.
await db.schedule("report", { cron: "0 7 * * *", timeZone: "Europe/Berlin", queue: "mail", data: { report: "sales" } });

const [, , order] = process.argv;
if (order !== undefined) await db.transaction(async (tx) => {
  tx.put(`order/${order}`, "placed");
  tx.publish("order-placed", { order });                         // adds a job to each queue, or nothing if the order was not saved
});

await Promise.all(workers);                                      // until you press Ctrl-C
await db.close();
