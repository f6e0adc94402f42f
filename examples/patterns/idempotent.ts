// An idempotent call: a repeated request gets the first answer, and changes nothing.

import { defineModule, table } from "quorate";
import { testCluster } from "quorate/testing";

const bank = defineModule("bank", {
  tables: { balances: table<number>(), answers: table<number>() },
  commands: {
    // The caller chooses `requestId`, for example in the header Idempotency-Key.
    deposit({ balances, answers }, requestId: string, account: string, cents: number) {
      const key = JSON.stringify([account, requestId]);
      if (answers.has(key)) return answers.get(key);
      const balance = (balances.get(account) ?? 0) + cents;
      balances.set(account, balance);
      answers.set(key, balance, { ttlMs: 86_400_000 });
      return balance;
    },
  },
});

const db = await testCluster({ modules: [bank] });
console.log("the first request:", await db.use(bank).deposit("r1", "ann", 500));
console.log("its repeat at another instance:", await db.connect().use(bank).deposit("r1", "ann", 500));
console.log("a new request:", await db.use(bank).deposit("r2", "ann", 500));
await db.close();
