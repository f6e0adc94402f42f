// CQRS: commands change the orders, and a worker keeps a read model with the revenue of each product.

import { defineModule, table } from "quorate";
import { testCluster } from "quorate/testing";

type Order = { product: string; cents: number };

const shop = defineModule("shop", {
  tables: { orders: table<Order>() },
  commands: {
    place({ orders, publish }, id: string, product: string, cents: number) {
      if (orders.has(id)) return;
      orders.set(id, { product, cents });
      publish("order-placed", { product, cents });
    },
  },
});

const db = await testCluster({ modules: [shop] });

// The writes to `tx` take effect exactly once, so no order is counted twice.
await db.topic("order-placed").subscribe("revenue");
void db.queue<Order>("revenue").work(({ data }, tx) => void tx.increment(`revenue/${data.product}`, data.cents));

// Each instance reads the model from its own memory.
const revenue = await db.table("revenue").cache();

await db.use(shop).place("1", "tea", 300);
await db.killLeader();
await db.use(shop).place("2", "tea", 400);
await db.advance(1_000);                          // the read model follows a moment later
console.log("the revenue of tea:", revenue.get("tea"));
await db.close();
