// The outbox: an order and its message are saved together, and a worker delivers the message to another system.

import { testCluster } from "quorate/testing";

// This stands for the other system. Its first answer is lost.
const seen = new Set<string>();
async function tellWarehouse(order: number, idempotencyKey: string) {
  if (seen.has(idempotencyKey)) return console.log(`the warehouse knows order ${order} already`);
  seen.add(idempotencyKey);
  console.log(`the warehouse ships order ${order}`);
  throw new Error("no answer");
}

const db = await testCluster();
void db.queue<{ order: number }>("outbox").work((job) => tellWarehouse(job.data.order, job.idempotencyKey));

await db.transaction((tx) => {
  tx.put("orders/7", { product: "tea" });
  tx.enqueue("outbox", { order: 7 });
});
await db.advance(5_000);                          // the job runs again after a pause
await db.close();
