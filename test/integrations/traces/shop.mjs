/** The module of `instance.mjs`. */

import { defineModule, table } from "../../../dist/bundles/src/index.js";

export const shop = defineModule("shop", {
  tables: { orders: table() },
  commands: {
    order({ orders, enqueue }, id) {
      orders.set(id, "open");
      enqueue("orders", id, { id });
    },
  },
  queries: { find: ({ orders }, id) => orders.get(id) },
});
