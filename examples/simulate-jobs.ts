// Tests the handler of a queue in simulated clusters. It fails on purpose, because the handler can charge a customer twice.
// Then the simulator searches the shortest run that shows this, which takes a while.
// Run it: node examples/simulate-jobs.ts

import { simulate } from "quorate/sim";
import type { Job } from "quorate";

await simulate({
  model: (): { charges: string[] } => ({ charges: [] }),                                          // a fake of the bank
  jobs: {
    async invoice(job: Job<{ order: number }>, tx, { model }) {
      model.charges.push(job.idempotencyKey);                              // charges the card
      tx.put(`paid/${job.data.order}`, 1);
    },
  },
  workload: ({ db, random }) => db.queue("invoice").enqueue({ order: random.below(1_000) }),
  atEnd({ model: { charges } }) {
    if (new Set(charges).size < charges.length) throw new Error("a customer has paid twice");
  },
});
