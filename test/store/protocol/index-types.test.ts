/** Tests of the types of indexes. `npm run check:types` fails if a line below `@ts-expect-error` compiles. */

import { assertType, expectTypeOf, test } from "vitest";
import { z } from "zod";
import { defineModule, table } from "../../../src/index.ts";
import type { Client, PlainValue, Module, Row } from "../../../src/index.ts";

interface Ticket {
  readonly tenant: string;
  readonly number: number;
  readonly status: "open" | "closed";
  readonly createdAt: Date;
  readonly owner?: string | null;
  readonly tags: readonly string[];
}

const schema = z.object({ email: z.string(), age: z.string().transform(Number) });

const tables = {
  tickets: table<Ticket>()
    .unique("byNumber", "tenant", "number")
    .index("byStatus", "tenant", "status", "createdAt")
    .count("perOwner", "owner")
    .count("total"),
  users: table(schema).index("byAge", "age"),
  events: table<{ type: "a"; at: number } | { type: "b" } | number>().index("byTime", "at"),
  loose: table<PlainValue>().unique("byId", "id"),
};

test("the compiler checks the names of fields", () => {
  // @ts-expect-error There is no such field.
  table<Ticket>().index("a", "tenants");
  // @ts-expect-error An array is in no index.
  table<Ticket>().index("a", "tags");
  // @ts-expect-error The schema has no such field.
  table(schema).unique("a", "mail");
  // @ts-expect-error A string has no fields.
  table<string>().index("a", "length");
  assertType<Module>(defineModule("desk", { tables }));
});

test("the compiler checks the values in commands and queries", () => {
  const desk = defineModule("desk", {
    tables,
    commands: {
      change({ tickets }) {
        expectTypeOf(tickets.byNumber.get("t", 1)).toEqualTypeOf<Row<Ticket> | undefined>();
        expectTypeOf(tickets.perOwner.get("ann") + tickets.total.get()).toBeNumber();
        // @ts-expect-error A value is missing.
        tickets.byNumber.get("t");
        // @ts-expect-error A row with `null` is not in the index.
        tickets.perOwner.get(null);
        // @ts-expect-error A command reads no ranges.
        tickets.byNumber.range();
      },
    },
    queries: {
      open: ({ tickets }, tenant: string, after?: string) =>
        tickets.byStatus.range({ equal: [tenant, "open"], reverse: true, limit: 20, after }),
      filtered: ({ tickets }, tenant: string, status?: Ticket["status"]) =>
        tickets.byStatus.range({ equal: status ? [tenant, status] : [tenant] }),
      ofAny: ({ tickets }, tenant?: string) =>
        tickets.byStatus.range({ equal: tenant === undefined ? undefined : [tenant] }),
      async check({ tickets, users, events, loose }) {
        await tickets.byStatus.range({ equal: ["t", "open"], start: new Date(0) });
        await tickets.byStatus.range({ start: "a", end: "b" });
        await users.byAge.range({ start: 18 });
        await events.byTime.range({ equal: [1] });
        loose.byId.get(1);
        // @ts-expect-error There is no such status.
        await tickets.byStatus.range({ equal: ["t", "opened"] });
        // @ts-expect-error The next field is a date.
        await tickets.byStatus.range({ equal: ["t", "open"], start: 5 });
        // @ts-expect-error There is no further field.
        await tickets.byNumber.range({ equal: ["t", 1], end: 5 });
        // @ts-expect-error The output of the schema counts.
        await users.byAge.range({ start: "18" });
        // @ts-expect-error Only a unique index finds one row.
        tickets.byStatus.get("t", "open", new Date(0));
        // @ts-expect-error A count has no rows.
        await tickets.total.range();
      },
    },
  });
  assertType<Module>(desk);
});

test("the compiler checks the values in the table of a client", () => {
  const desk = defineModule("desk", { tables });
  assertType(async (db: Client) => {
    const tickets = db.table(desk, "tickets");
    const row = await tickets.byNumber.get("t", 1, { consistency: "lease" });
    expectTypeOf(row).toEqualTypeOf<Row<Ticket> | undefined>();
    expectTypeOf(await tickets.total.get()).toBeNumber();
    for await (const { value } of tickets.byStatus.scan({ equal: ["t"] }, { timeoutMs: 1 }))
      expectTypeOf(value).toEqualTypeOf<Ticket>();
    await db.transaction((tx) => tx.table(tickets).get("1"));
    // @ts-expect-error The number is a string.
    await tickets.byNumber.get("t", "1");
  });
});
