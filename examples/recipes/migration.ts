// A deployment converts the balances of a bank from euros to cents.
import { defineModule, table } from "quorate";
import { testCluster } from "quorate/testing";

type FormerAccount = { euros: number; plan: string };

const former = defineModule("bank", { tables: { accounts: table<FormerAccount>() } });
const db = await testCluster({ modules: [former] });
await db.table(former, "accounts").put("ann", { euros: 7, plan: "free" });

const accounts = table<{ cents: number; plan: string }>().migrate("to-cents", ({ euros, ...rest }: FormerAccount) => ({
  ...rest,
  cents: 100 * euros,
}));
const bank = defineModule("bank", { tables: { accounts } });

await db.deploy([bank]);
console.log((await db.table(bank, "accounts").get("ann")).value);
for (const { name, state, rows } of await db.listMigrations()) console.log(name, state, rows);
await db.close();
