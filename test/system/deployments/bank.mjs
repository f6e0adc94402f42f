/** The code that `releases.mjs` deploys. `EDITS` lists its differences from the first release. */

import assert from "node:assert/strict";
import { hostname } from "node:os";
import { z } from "zod";
import { defineModule, table, workflow } from "../../../dist/bundles/src/index.js";

const has = (edit) => process.env.EDITS.split(" ").includes(edit);
const address = has("mail") ? "mail" : "email";

let rows = table(
  z.object({
    [address]: z.string().optional(),
    tenant: z.string(),
    cents: z.int(),
    ...(has("note") && { note: z.string().optional() }),
    ...(has("currency") && { currency: z.string().default("EUR") }),
    ...(has("freeze") && { isFrozen: z.boolean().optional() }),
  }),
);
if (has("storedAs")) rows = rows.storedAs("accounts");
if (has("mail")) rows = rows.migrate("mail", ({ email, ...rest }) => ({ ...rest, mail: email }));
if (has("oneTenant")) rows = rows.unique("byTenant", "tenant");
rows = rows.unique("byAddress", address, ...(has("wide") ? ["tenant"] : []));

const name = has("renamed") ? "customers" : "accounts";
const change = ({ [name]: accounts }, key, fields) =>
  void accounts.set(key, { ...accounts.get(key), ...fields });

export const bank = defineModule("bank", {
  version: has("version") ? "2" : "1",
  tables: { [name]: rows },
  commands: {
    change,
    open: (tables, key, email, tenant) =>
      change(tables, key, { [address]: email, tenant, cents: 0 }),
    book(tables, key, amount) {
      const { cents, isFrozen } = tables[name].get(key);
      if (!isFrozen) change(tables, key, { cents: cents + amount });
      return !isFrozen;
    },
    edits: () => process.env.EDITS,
    ...(has("freeze") && { freeze: (tables, key) => change(tables, key, { isFrozen: true }) }),
  },
  queries: { get: (tables, key) => tables[name].get(key) },
});

/** Makes the calls that the parent asks for, and returns the workers. A `db.increment` stands for a side effect, which each repeat counts. */
export function serve(db, signal) {
  process.on("message", ({ type, method, args }) => {
    const calls = db.use(bank);
    calls[method](...args).then(
      (value) => process.send({ type, value }),
      (error) => process.send({ type, error: `${error.code}: ${error.message}` }),
    );
  });
  if (has("web")) return [];
  const charge = async (key) => {
    await db.increment(`cards/${key}`);
  };
  const purchase = workflow(async (key, flow) => {
    if (!has("child") || (has("ran") && flow.ran("charge", { insteadOf: "pay" })))
      await flow.step("charge", () => charge(key));
    else await flow.child("pay", "cards", key);
    await flow.receive("delivered");
  });
  const closing = workflow((key, flow) =>
    flow.step("ship", async ({ tx }) => {
      await db.increment(`parcels/${key}`);
      tx.use(bank).freeze(key);
    }),
  );
  const handlers = {
    purchase,
    cards: ({ data }) => charge(data),
    ...(has("freeze") && { closing }),
  };
  return Object.entries(handlers).map(([queue, handler]) =>
    db.queue(queue).work(handler, { signal }),
  );
}

/** Books a cent on the account of this instance, which has made `count` orders before. Rejects if a booking was lost or repeated. */
export async function order(db, count) {
  const [calls, key] = [db.use(bank), hostname()];
  // The account has no address, because a new unique value would wait for a migration.
  if (count === 0) await calls.change(key, { tenant: key, cents: 0 });
  await calls.book(key, 1);
  assert.equal((await calls.get(key)).cents, count + 1);
}
