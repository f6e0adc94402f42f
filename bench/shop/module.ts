/** The module of the shop, for the build and the data set that `BENCH_SHOP` names. */

import type { StandardSchema } from "../../src/index.ts";
import { library } from "../libraries.ts";
import { importFrom } from "../quorate/build.ts";
import { JOINED, LISTED, type Rows, type TableName } from "./data.ts";
import type { ServiceOptions } from "./systems.ts";

const options = JSON.parse(process.env["BENCH_SHOP"] ?? "") as ServiceOptions;
const { defineModule, table } = await importFrom(options.build, "quorate");
const { z } = library("zod");

const [text, whole, createdAt] = [z.string(), z.int(), z.date()];
const SCHEMAS = {
  customers: z.object({ name: text, notes: text, spent: whole, createdAt }),
  products: z.object({ name: text, description: text, cents: whole, sold: whole, createdAt }),
  orders: z.object({
    customer: text,
    status: text,
    createdAt,
    address: z.object({
      name: text,
      street: text,
      city: text,
      zip: text,
      ...(options.migrates && { country: text }),
    }),
    lines: z.array(z.object({ product: text, title: text, quantity: whole, cents: whole })),
    note: text,
  }),
};

const hasSchemas = options.shop.data === "retail";

const plainOrders = hasSchemas
  ? table(SCHEMAS.orders as never as StandardSchema<Rows["orders"]>)
  : table<Rows["orders"]>();

function withCountry(order: Rows["orders"]) {
  return { ...order, address: { ...order.address, country: "NO" } };
}

function found<Row>(row: Row | undefined): Row {
  if (row === undefined) throw new Error("a row is missing");
  return row;
}

export const shopModule = defineModule("shop", {
  tables: {
    customers: hasSchemas ? table(SCHEMAS.customers) : table<Rows["customers"]>(),
    products: hasSchemas ? table(SCHEMAS.products) : table<Rows["products"]>(),
    orders: (options.migrates ? plainOrders.migrate("country", withCountry) : plainOrders)
      .index("byCustomer", "customer", "createdAt")
      .index("byStatus", "status", "createdAt"),
  },
  commands: {
    add(tables, name: TableName, rows: readonly (readonly [string, object])[]) {
      for (const [key, row] of rows) tables[name].set(key, row as never);
    },
    advance({ customers, orders, products }, id: string, status: string) {
      const order = found(orders.get(id));
      const customer = found(customers.get(order.customer));
      const bought = order.lines.slice(0, 3).map((line) => found(products.get(line.product)));
      const cents = bought.reduce((sum, product) => sum + product.cents, 0);
      const first = found(bought[0]);
      orders.set(id, { ...order, status });
      customers.set(order.customer, { ...customer, spent: customer.spent + cents });
      products.set(found(order.lines[0]).product, { ...first, sold: first.sold + 1 });
      return cents;
    },
  },
  queries: {
    list: ({ orders }, customer: string) =>
      orders.byCustomer.range({ equal: [customer], reverse: true, limit: LISTED }),
    async join({ orders, products }, status: string, start: Date) {
      const { entries } = await orders.byStatus.range({ equal: [status], start, limit: JOINED });
      return entries.map(({ key, value: order }) => {
        const { name, cents } = found(products.get(found(order.lines[0]).product));
        return { key, createdAt: order.createdAt, name, cents };
      });
    },
  },
});
