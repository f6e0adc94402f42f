// A migration as a chain of jobs, which starts when version 2 of a machine is in force.
// docs/guides/recipes.md explains it.

import { defineMachine, defineQueue, table } from "quorate";
import { testCluster } from "quorate/testing";

const current = (old) => (typeof old === "number" ? { cents: 100 * old } : old);

const bank = defineMachine("bank", {
  version: 2,
  tables: { balances: table() },
  commands: {
    migrate({ balances }, keys) {
      for (const key of keys) {
        const old = balances.get(key);
        if (typeof old === "number") balances.set(key, current(old), { keepTtl: true });
      }
    },
  },
  queries: { balance: ({ balances }, key) => current(balances.get(key) ?? 0) },
});

const pages = defineQueue("migrate-balances");

async function migrate() {
  await db.waitForRelease();
  await db.queue(pages).enqueue({}, { id: "version-2" });
  await db.queue(pages).work(async (job, tx) => {
    const { entries, next } = await db.table(bank, "balances").range(job.data);
    tx.use(bank).migrate(entries.map(({ key }) => key));
    if (next !== undefined) tx.enqueue(pages, { after: next });
  });
}

const db = await testCluster({ machines: [defineMachine("bank", { version: 1 })] });
const stored = db.table(bank, "balances");
await Promise.all(Array.from({ length: 250 }, (_, n) => stored.put(`account-${n}`, n)));
const countOld = async () =>
  (await stored.range({ limit: 1000 })).entries.filter(({ value }) => typeof value === "number")
    .length;

const migrating = migrate();
await db.deploy([bank], { members: 1 });
console.log("old values with one new member:", await countOld());
await db.deploy([bank]);
await db.advance(1000);
console.log("old values after the deployment:", await countOld());
console.log(await db.use(bank).balance("account-7"));
await db.close();
await migrating;
