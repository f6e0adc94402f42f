/** The shop in PostgreSQL, with `jsonb` and the same indexes. Each call is one prepared statement, like a command. */

import { library } from "../libraries.ts";
import { JOINED, LISTED, type ShopCalls } from "./data.ts";

const SCHEMA = `
  create table customers (id text primary key, doc jsonb);
  create table products (id text primary key, doc jsonb);
  create table orders (id text primary key, doc jsonb);
  create index on orders ((doc->>'customer'), (doc->>'createdAt'));
  create index on orders ((doc->>'status'), (doc->>'createdAt'));
  create function advance(wanted text, status text) returns bigint language plpgsql as $$
  declare o jsonb; cents bigint;
  begin
    update orders set doc = jsonb_set(doc, '{status}', to_jsonb(status)) where id = wanted returning doc into strict o;
    select sum((doc->'cents')::int) into cents from products
      where id in (o#>>'{lines,0,product}', o#>>'{lines,1,product}', o#>>'{lines,2,product}');
    update customers set doc = jsonb_set(doc, '{spent}', to_jsonb((doc->'spent')::bigint + cents)) where id = o->>'customer';
    update products set doc = jsonb_set(doc, '{sold}', to_jsonb((doc->'sold')::int + 1)) where id = o#>>'{lines,0,product}';
    return cents;
  end $$`;

const LIST = `select id, doc from orders where doc->>'customer' = $1 order by doc->>'createdAt' desc limit ${LISTED}`;

const JOIN = `
  select o.id, o.doc->>'createdAt' as "createdAt", p.doc->>'name' as name, p.doc->'cents' as cents
  from orders o join products p on p.id = o.doc#>>'{lines,0,product}'
  where o.doc->>'status' = $1 and o.doc->>'createdAt' >= $2 order by o.doc->>'createdAt' limit ${JOINED}`;

/** Creates the tables. Call `analyze` when they are full. */
export async function postgresShop(
  url: string,
): Promise<ShopCalls & { analyze(): Promise<unknown> }> {
  const pool = new (library("pg").Pool)({ connectionString: url, max: 16, idleTimeoutMillis: 0 });
  const call = (name: string, text: string, ...values: string[]) =>
    pool.query({ name, text, values });
  await pool.query(SCHEMA);
  return {
    add: (table, rows) =>
      call(
        table,
        `insert into ${table} select e->>0, e->1 from jsonb_array_elements($1) e`,
        JSON.stringify(rows),
      ),
    advance: (order, status) => call("advance", "select advance($1, $2)", order, status),
    list: (customer) => call("list", LIST, customer),
    join: (status, since) => call("join", JOIN, status, since.toISOString()),
    migrate: () =>
      pool.query(`update orders set doc = jsonb_set(doc, '{address,country}', '"NO"')`),
    analyze: () => pool.query("vacuum analyze").then(() => pool.query("checkpoint")),
  };
}
