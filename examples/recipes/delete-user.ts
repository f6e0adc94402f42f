// Deletes a user at once, and all orders of that user in a job.
// docs/guides/modules.md explains it.

import { defineModule, defineQueue, table } from "quorate";
import { testCluster } from "quorate/testing";

const cleanup = defineQueue<string>("delete-orders");

const shop = defineModule("shop", {
  tables: { users: table<string>(), orders: table<number>() },
  commands: {
    order({ users, orders }, user: string, id: string, cents: number) {
      if (!users.has(user)) throw new Error("the user does not exist");
      orders.set(`${user}/${id}`, cents);
    },
    deleteUser({ users, enqueue }, user: string) {
      users.delete(user);
      enqueue(cleanup, user);
    },
  },
});

function deleteOrders() {
  return db.queue(cleanup).work((job) => db.table(shop, "orders").deletePrefix(`${job.data}/`));
}

const db = await testCluster({ modules: [shop] });
const working = deleteOrders();
const { order, deleteUser } = db.use(shop);
for (const user of ["7", "70"]) await db.table(shop, "users").put(user, "a name");
await Promise.all(Array.from({ length: 1500 }, (_, n) => order("7", String(n), 100)));
await order("70", "1", 100);

await deleteUser("7");
await order("7", "late", 100).catch(({ message }) => console.log(message));
await db.advance(0);
for await (const { key } of db.scan()) console.log(key);
await db.close();
await working;
