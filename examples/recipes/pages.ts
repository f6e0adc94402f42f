// Pages for an API, with a cursor.
// docs/guides/modules.md explains it.

import { testCluster } from "quorate/testing";

async function ordersOf(user: string, cursor?: string) {
  const { entries, next } = await db.table("orders").range({
    prefix: `${encodeURIComponent(user)}/`,
    after: cursor ? Buffer.from(cursor, "base64url").toString() : undefined,
    reverse: true,
    limit: 20,
  });
  const orders = entries.map(({ value }) => value);
  return { orders, cursor: next && Buffer.from(next).toString("base64url") };
}

const db = await testCluster();
const add = (user: string, number: number) => db.put(`orders/${user}/${String(number).padStart(8, "0")}`, number);
for (let number = 1; number <= 45; number += 1) await add("ann", number);
await add("bob", 46);

let page: Awaited<ReturnType<typeof ordersOf>> | undefined;
do {
  page = await ordersOf("ann", page?.cursor);
  console.log(`orders ${page.orders[0]} to ${page.orders.at(-1)}`);
  await add("ann", 47);
} while (page.cursor !== undefined);
console.log("with a forged cursor:", (await ordersOf("ann", btoa("zzz"))).orders[0]);
console.log("with an empty cursor:", (await ordersOf("ann", "")).orders[0]);
await db.close();
