// Old and new code share a table while a field with a default is added.
import { testCluster } from "quorate/testing";
import { z } from "zod";

const db = await testCluster();

const Account = z.object({ cents: z.int() });
const before = db.table("accounts", Account);
const after = db.table("accounts", Account.extend({ currency: z.string().default("EUR") }));

await before.put("ann", { cents: 100 });
console.log((await after.get("ann")).value); // { cents: 100, currency: 'EUR' }

await after.put("bob", { cents: 100, currency: "NOK" });
const { value: bob } = await before.get("bob");
await before.put("bob", { ...bob, cents: 50 });
console.log((await after.get("bob")).value); // { cents: 50, currency: 'NOK' }

await db.close();
