/** Two data sets with customers, products and orders. A row depends only on its number, so all systems get the same data. */

import { createHash } from "node:crypto";

/**
 * `retail` has random keys, schemas, prose, one date in each row, and uniform access. `utility` checks that a gain does not depend on
 * that: it has ascending keys, no schemas, Cyrillic text, many numbers and dates, orders of varying size, and a preference for new ones.
 */
export const DATA_SETS = ["retail", "utility"] as const;

export interface Shop {
  readonly data: (typeof DATA_SETS)[number];
  readonly orders: number;
  /** Whether an order has about 0.5 kB instead of 1.7 kB. */
  readonly isBrief: boolean;
}

export interface Rows {
  customers: { name: string; notes: string; spent: number; createdAt: Date };
  products: { name: string; description: string; cents: number; sold: number; createdAt: Date };
  orders: {
    customer: string;
    status: string;
    createdAt: Date;
    address: { name: string; street: string; city: string; zip: string };
    lines: { product: string; title: string; quantity: number; cents: number }[];
    note: string;
  };
}

export type TableName = keyof Rows;

/** The calls of the load, which quorate and PostgreSQL both implement. */
export interface ShopCalls {
  add(table: TableName, rows: readonly (readonly [key: string, row: object])[]): Promise<unknown>;
  /** Reads an order, its customer and three products. Writes the order, the customer and one product. */
  advance(order: string, status: string): Promise<unknown>;
  /** Returns the newest `LISTED` orders of a customer. */
  list(customer: string): Promise<unknown>;
  /** Reads `JOINED` orders and one product for each, and returns four fields. */
  join(status: string, since: Date): Promise<unknown>;
  /** Resolves when all orders have a country. */
  migrate(): Promise<unknown>;
}

export const LISTED = 20;
export const JOINED = 50;
export const STATUSES = ["open", "paid", "packed", "shipped"] as const;

const WORDS = {
  retail: wordsOf("eeettaaooiinnsshrdlcumwfgypb"),
  utility: wordsOf("ооееааиинтсрвлкмдпуя"),
};

export function countOf({ orders }: Shop, table: TableName): number {
  if (table === "orders") return orders;
  return Math.ceil(Math.min(orders, 100_000) / (table === "customers" ? 50 : 10));
}

export function keyOf({ data }: Shop, table: TableName, n: number): string {
  if (data === "utility") return String(n).padStart(10, "0");
  return createHash("sha1").update(`${table}${n}`).digest("hex").slice(0, 24);
}

export function dateOf(n: number): Date {
  return new Date(Date.UTC(2026, 0) + 10_000 * n);
}

/** Returns the number of a row that a caller wants. */
export function pick(shop: Shop, table: TableName): number {
  const share = shop.data === "utility" ? Math.random() ** 0.25 : Math.random();
  return Math.floor(share * countOf(shop, table));
}

export function rowOf(shop: Shop, table: TableName, n: number): Rows[TableName] {
  const below = seeded(16 * n + table.length);
  const isRetail = shop.data === "retail";
  const text = (bytes: number): string => {
    const words = WORDS[shop.data];
    let all = "";
    // The frequencies of the words follow Zipf's law.
    while (all.length < bytes / (isRetail ? 1 : 2))
      all += `${words[Math.floor(words.length ** (below(1e6) / 1e6))]} `;
    return all;
  };
  const some = (other: TableName): string => keyOf(shop, other, below(countOf(shop, other)));
  const [name, createdAt] = [text(14), dateOf(n)];
  if (table === "customers") return { name, notes: text(900 + below(1000)), spent: 0, createdAt };
  if (table === "products")
    return { name, description: text(900 + below(1000)), cents: below(1e4), sold: 0, createdAt };
  const line = () => ({
    product: some("products"),
    title: text(isRetail && !shop.isBrief ? 60 : 20),
    quantity: 1 + below(5),
    cents: below(1e4),
    ...(isRetail
      ? {}
      : { readAt: dateOf(below(1e6)), meter: Array.from({ length: 6 }, () => below(1e6) / 100) }),
  });
  const lines = isRetail ? 8 : 3 + below(10);
  return {
    customer: some("customers"),
    status: STATUSES[below(STATUSES.length)] ?? "",
    createdAt,
    address: { name, street: text(20), city: text(8), zip: String(10_000 + below(90_000)) },
    lines: Array.from({ length: shop.isBrief ? 2 : lines }, line),
    note: text(shop.isBrief ? 50 : 340),
  };
}

function wordsOf(letters: string): readonly string[] {
  const below = seeded(1);
  const word = (length: number): string =>
    Array.from({ length }, () => letters[below(letters.length)]).join("");
  return Array.from({ length: 5000 }, (_, rank) => word(2 + below(2 + Math.log2(1 + rank))));
}

/** Returns a generator of whole numbers below a limit (SplitMix32). */
function seeded(seed: number): (limit: number) => number {
  let state = seed;
  return (limit) => {
    state = (state + 0x9e3779b9) | 0;
    let bits = Math.imul(state ^ (state >>> 16), 0x21f0aaad);
    bits = Math.imul(bits ^ (bits >>> 15), 0x735a2d97);
    return Math.floor((((bits ^ (bits >>> 15)) >>> 0) / 2 ** 32) * limit);
  };
}
