/** Tests the state machine without a cluster. */

import assert from "node:assert/strict";
import { readdirSync, statSync, writeFileSync } from "node:fs";
import { Readable } from "node:stream";
import { test } from "node:test";
import type { TestContext } from "node:test";
import Database from "better-sqlite3";
import type { DurableState } from "quorate/raft";
import { durableStateConformance, stateMachineConformance } from "quorate/testing";
import { bank } from "../bank.ts";
import { encodeCommand, SqliteStateMachine } from "../state-machine.ts";
import type { Args } from "../state-machine.ts";
import type { Version } from "../versions.ts";
import { newFolder } from "./support.ts";

const STAMP = { now: Date.UTC(2030, 0, 2, 3, 4, 5), seed: "s" };
const LAST_ROWID = "9223372036854775807";

const fixture = {
  create: () => new SqliteStateMachine(newFolder(), bank),
  async createPlace() {
    const folder = newFolder();
    return { create: () => new SqliteStateMachine(folder, bank), dispose: async () => {} };
  },
  commands: (seed: number) =>
    Array.from({ length: 30 }, (_, n) => {
      const stamp = { now: STAMP.now + 1000 * n, seed: `${seed} ${n}` };
      if (n === 12 + 5 * seed) return encodeCommand({ ...stamp, migrateTo: 2 });
      const name = n < 3 ? "open" : ({ 9: "unknown", 10: "freeze", 20: "forget", 25: "freeze" }[n] ?? "transfer");
      const args = {
        name: `${n % 3}`,
        balance: 50,
        source: `${n % 3}`,
        target: `${(n + seed) % 4}`,
        amount: (7 * n) % 40,
        memo: null,
        upTo: 2,
        frozen: 1,
      };
      return encodeCommand({ ...stamp, name, args });
    }),
  queries: () => [{ name: "transfers", args: { after: 0 } }, ...["0", "1", "2"].map((name) => ({ name: "account", args: { name } }))],
};
for (const { name, run } of [...stateMachineConformance(fixture, 2), ...durableStateConformance(fixture, 2)]) test(name, run);

async function open(t: TestContext, versions: readonly Version[], folder = newFolder()) {
  const machine = new SqliteStateMachine(folder, versions);
  const index = await machine.durable.open("store");
  t.after(() => machine.durable.close());
  const apply = (payload: Uint8Array) => machine.apply([{ index: 1, term: 1, time: 0, payload }])[0];
  const run = (name: string, args: Args = {}, stamp = STAMP) => apply(encodeCommand({ ...stamp, name, args }));
  const codeOf = (name: string, args: Args = {}) => Object(run(name, args)).code;
  const migrate = (migrateTo: number) => apply(encodeCommand({ ...STAMP, migrateTo }));
  return { machine, folder, index, run, codeOf, migrate, all: () => machine.query({ name: "all", args: {} }) };
}

/** A table `t`, with the transaction `add` and the given one as `it`. */
const withTable = (columns: string, ...it: string[]): Version[] => [
  {
    migration: [`CREATE TABLE t (${columns})`],
    transactions: { add: ["INSERT INTO t (v) VALUES (:v) RETURNING *"], it },
    queries: { all: "SELECT v FROM t" },
  },
];
const rows = (...values: unknown[]) => ({ rows: values.map((v) => ({ v })) });

async function collect<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
  const all = [];
  for await (const item of items) all.push(item);
  return all;
}

test("the date and random numbers come from the command, also in defaults, and not from earlier commands", async (t) => {
  const versions = withTable(
    "v, r DEFAULT (random()), b DEFAULT (randomblob(4)), at DEFAULT CURRENT_TIMESTAMP, d DEFAULT CURRENT_DATE, c DEFAULT CURRENT_TIME",
    "SELECT random() = random() AS v",
  );
  const [used, fresh] = [await open(t, versions), await open(t, versions)];
  const other = Object(used.run("add", { v: 1 }, { now: 0, seed: "other" })).rows[0];

  const [row] = Object(used.run("add", { v: 1 })).rows;

  assert.deepEqual(fresh.run("add", { v: 1 }), { rows: [row] });
  assert.deepEqual([row.at, row.d, row.c], ["2030-01-02 03:04:05", "2030-01-02", "03:04:05"]);
  assert.notEqual(row.r, other.r);
  assert.notDeepEqual(row.b, other.b);
  assert.deepEqual(used.run("it"), rows(0));
});

test("date functions refuse the clock and the time zone, also if the word comes from data", async (t) => {
  const calls = [
    "date()",
    "strftime('%s')",
    "unixepoch('subsec')",
    "time(:v)",
    "julianday(CAST(:v AS BLOB))",
    "date(:v || char(0) || 'x')",
    "timediff('2020-01-01', :v)",
    "datetime(0, 'localtime')",
    "datetime(0, 'UTC')",
  ];
  for (const call of calls) assert.equal((await open(t, withTable("v", `SELECT ${call}`))).codeOf("it", { v: "Now" }), "REFUSED", call);
});

test("date functions compute with CURRENT_TIMESTAMP, and work in a generated column after a restart", async (t) => {
  const versions = withTable("v, day AS (date(v)) STORED", "SELECT datetime(CURRENT_TIMESTAMP, '+1 day') AS v");
  const first = await open(t, versions);
  await first.machine.durable.flush(1, []);
  await first.machine.durable.close();
  const { run } = await open(t, versions, first.folder);
  assert.deepEqual(run("it"), rows("2030-01-03 03:04:05"));
  assert.deepEqual(run("add", { v: "2020-05-06 07:08" }), { rows: [{ v: "2020-05-06 07:08", day: "2020-05-06" }] });
});

test("the start refuses SQL that undoes earlier commands, fails a flush or depends on the connection", () => {
  const migrations = [
    "INSERT OR ROLLBACK INTO t VALUES (1)",
    "CREATE TABLE u (v UNIQUE ON CONFLICT ROLLBACK)",
    "CREATE TRIGGER r BEFORE INSERT ON t BEGIN SELECT RAISE(ROLLBACK, 'no'); END",
    "CREATE TABLE u (v REFERENCES t DEFERRABLE INITIALLY DEFERRED)",
    "CREATE TEMP TABLE u (v)",
    "CREATE VIRTUAL TABLE u USING fts5(v)",
    "DELETE FROM _raft_metadata",
    "PRAGMA foreign_keys = OFF", "COMMIT", "ATTACH ':memory:' AS a", "VACUUM", "ANALYZE",
    ...["last_insert_rowid()", "changes()", "total_changes()", "sqlite_version()", "* FROM pragma_optimize", "* FROM dbstat"].map(
      (what) => `SELECT ${what}`,
    ),
  ];
  const start = (version: Version) => () => new SqliteStateMachine("unused", [...withTable("v PRIMARY KEY"), version]);
  for (const sql of migrations) {
    assert.throws(start({ migration: [sql] }), /is refused/, sql);
    assert.throws(start({ migration: [], transactions: { it: [sql] } }), /is refused|only a migration/, sql);
    assert.throws(start({ migration: [], queries: { it: sql } }), /is refused/, sql);
  }
  assert.throws(start({ migration: [], queries: { it: "DELETE FROM t RETURNING v" } }), /must not write/);
  assert.throws(start({ migration: [], transactions: { it: ["SELECT ?"] } }), /Too few parameter/);
  assert.throws(start({ migration: ["DROP TABLE t"] }), /no such table/);
});

for (const [code, ...statements] of [
  ["SQLITE_CONSTRAINT_UNIQUE", "INSERT INTO t (v) VALUES (1)"],
  ["SQLITE_CONSTRAINT_UNIQUE", "INSERT OR FAIL INTO t (v) VALUES (8), (1)"],
  ["SQLITE_CONSTRAINT_FOREIGNKEY", "INSERT INTO t (v, parent) VALUES (8, 99)"],
  ["SQLITE_MISMATCH", "INSERT INTO t (id) VALUES ('x')"],
  ["SQLITE_ERROR", "SELECT json('{')"],
  ["SQLITE_TOOBIG", "SELECT zeroblob(3000000000)"],
  // The ignored row uses up the numbers. Without a trigger, an overflow in a statement with only one row undoes the whole transaction.
  ["SQLITE_FULL", `INSERT OR IGNORE INTO t (id, v) VALUES (${LAST_ROWID}, 1)`, "INSERT INTO t (v) VALUES (8)"],
  ["SQLITE_CONSTRAINT_TRIGGER", `INSERT INTO t (id) VALUES (${LAST_ROWID})`],
  ["SQLITE_CONSTRAINT_TRIGGER", `UPDATE t SET id = ${LAST_ROWID} WHERE v = 1`],
  ["REFUSED", "SELECT :missing"],
  ["REFUSED", "SELECT randomblob(1e9)"],
]) {
  test(`${statements[0]} fails with ${code}, and changes neither the data nor an earlier command`, async (t) => {
    const versions = withTable(
      "id INTEGER PRIMARY KEY AUTOINCREMENT, v UNIQUE, parent REFERENCES t, r DEFAULT (random())",
      "INSERT INTO t (v) VALUES (7)",
      ...statements,
    );
    versions.push({ migration: ["ALTER TABLE t ADD COLUMN w"] });
    const [failing, clean] = [await open(t, versions), await open(t, versions)];
    for (const each of [failing, clean]) {
      each.run("add", { v: 1 });
      await each.machine.durable.flush(1, []);
      each.run("add", { v: 2 });
      each.migrate(2);
      if (each === failing) assert.deepEqual([each.codeOf("it"), each.codeOf("it")], [code, code]);
      each.run("add", { v: 3 });
      await each.machine.durable.flush(2, []);
    }
    assert.deepEqual(failing.all(), rows(1, 2, 3));
    assert.deepEqual(await collect(failing.machine.records()), await collect(clean.machine.records()));
  });
}

test("no statement gets a random rowid by replacing the highest one, also in a table that a migration has rebuilt", async (t) => {
  const columns = "id INTEGER PRIMARY KEY, v UNIQUE";
  const migration = ["ALTER TABLE t RENAME TO old", `CREATE TABLE t (${columns})`, "INSERT INTO t SELECT * FROM old", "DROP TABLE old"];
  const { codeOf, migrate } = await open(t, [...withTable(columns, "REPLACE INTO t VALUES (:id, 1), (NULL, 1)"), { migration }]);
  assert.equal(codeOf("it", { id: LAST_ROWID }), "SQLITE_CONSTRAINT_TRIGGER");
  assert.deepEqual(migrate(2), rows());
  assert.equal(codeOf("it", { id: LAST_ROWID }), "SQLITE_CONSTRAINT_TRIGGER");
});

/** A parent `p` with 20 rows, a table `t` whose rows refer to them, and a second version with this migration. */
const withParent = (action: string, ...migration: string[]): Version[] => [
  {
    migration: [
      "CREATE TABLE p (id INTEGER PRIMARY KEY, boss REFERENCES p ON DELETE CASCADE)",
      `CREATE TABLE t (v DEFAULT 1 REFERENCES p ON DELETE ${action})`,
      "CREATE TABLE audit (v)",
      "CREATE TRIGGER audited BEFORE DELETE ON t BEGIN INSERT INTO audit VALUES (old.v); END",
      "WITH RECURSIVE n (id) AS (SELECT 1 UNION SELECT id + 1 FROM n WHERE id < 20) INSERT INTO p SELECT id, 1 FROM n",
    ],
    transactions: { fill: ["INSERT INTO t SELECT id FROM p"], add: ["INSERT INTO t VALUES (:v)"], it: ["DELETE FROM p WHERE id = 20"] },
    queries: { all: "SELECT v FROM t UNION ALL SELECT -v FROM audit" },
  },
  { migration },
];
const TWENTY = Array.from({ length: 20 }, (_, n) => n + 1);
const rebuild = (filter = "") => [
  "CREATE TABLE new_p (id INTEGER PRIMARY KEY, boss REFERENCES p ON DELETE CASCADE, name TEXT)",
  `INSERT INTO new_p (id, boss) SELECT * FROM p ${filter}`,
  "drop /* the old one */ table P",
  "ALTER TABLE new_p RENAME TO p",
];

for (const action of ["CASCADE", "SET NULL", "SET DEFAULT", "RESTRICT", "NO ACTION"]) {
  test(`a rebuild keeps the rows that refer to its table with ON DELETE ${action}, also in a replay and after a snapshot`, async (t) => {
    const versions = withParent(action, ...rebuild());
    const [first, restored] = [await open(t, versions), await open(t, versions)];
    await first.machine.durable.flush(1, []);
    first.run("fill");
    assert.deepEqual([first.migrate(2), first.all()], [rows(), rows(...TWENTY)]);
    await restored.machine.restore(first.machine.snapshot());
    await first.machine.durable.close();
    const replayed = await open(t, versions, first.folder);
    assert.deepEqual([replayed.index, replayed.all()], [1, rows()]);

    for (const each of [replayed, restored]) {
      each.run("fill");
      if (each === restored) await each.machine.durable.flush(2, []);
      assert.deepEqual([each.migrate(2), each.all()], [rows(), rows(...TWENTY)]);
      assert.equal(each.codeOf("add", { v: 99 }), "SQLITE_CONSTRAINT_FOREIGNKEY");
      each.run("it");
      if (action === "CASCADE") assert.deepEqual(each.all(), rows(...TWENTY.slice(0, 19), -20));
      await each.machine.durable.flush(4, []);
    }
    assert.deepEqual(await collect(replayed.machine.records()), await collect(restored.machine.records()));
  });
}

test("a rebuild that leaves a row without its parent fails, and changes nothing", async (t) => {
  const { machine, run, codeOf, migrate, all } = await open(t, withParent("CASCADE", ...rebuild("WHERE id < 20")));
  t.mock.method(console, "error", () => {});
  run("fill");
  assert.match(Object(migrate(2)).message, /a row of t refers to a missing row of p/);
  assert.deepEqual(all(), rows(...TWENTY));
  assert.equal(codeOf("add", { v: 99 }), "SQLITE_CONSTRAINT_FOREIGNKEY");
  await machine.durable.flush(1, []);
  run("it");
  assert.deepEqual(migrate(2), rows());
});

test("a migration that drops no table deletes with the cascade, as a transaction does", async (t) => {
  const { run, migrate, all } = await open(t, withParent("CASCADE", "DELETE FROM p WHERE id = 20"));
  run("fill");
  assert.deepEqual([migrate(2), all()], [rows(), rows(...TWENTY.slice(0, 19), -20)]);
});

test("the start refuses a rebuild that would run a cascade, or leave a reference to a dropped table", () => {
  const start = (...migration: string[]) => new SqliteStateMachine("unused", withParent("CASCADE", ...migration));
  const copy = "CREATE TABLE copy AS SELECT * FROM p";
  const create = "CREATE TABLE p (id INTEGER PRIMARY KEY)";
  assert.throws(() => start(copy, "DELETE FROM p", "INSERT INTO p SELECT * FROM copy", "DROP TABLE copy"), /action of a foreign key/);
  assert.throws(() => start(copy, "REPLACE INTO p SELECT * FROM copy", "DROP TABLE copy"), /action of a foreign key/);
  assert.throws(() => start("ALTER TABLE p RENAME TO old", create, "DROP TABLE old"), /t refers to the missing table old/);
  assert.throws(() => start("DROP TABLE p"), /t refers to the missing table p/);
});

test("a rebuild finds the foreign keys however they are written, and leaves their text as it was", async (t) => {
  const versions = withParent("CASCADE", ...rebuild());
  const odd = `CREATE TABLE odd ("references" DEFAULT 'it''s REFERENCES p', éreferences INT, -- don't
    a references/* " */"P"(id) ON DELETE SET NULL, b REFERENCES[p]ON DELETE SET NULL, c, FOREIGN KEY (c) REFERENCES 'p' ON DELETE CASCADE)`;
  const migration = [...versions[0].migration, odd, "INSERT INTO odd (a, b, c) VALUES (1, 2, 3)"];
  versions[0] = { migration, queries: { all: "SELECT a + b + c AS v FROM odd" } };
  const { machine, migrate, all } = await open(t, versions);
  assert.deepEqual([migrate(2), all()], [rows(), rows(6)]);
  assert.equal(machine.durable.file.sql("SELECT sql FROM sqlite_schema WHERE name = 'odd'").pluck().get(), odd);
});

// If DROP TABLE saw the foreign key, it would read all of `t` for each row of `p`, which takes many minutes.
test("a rebuild of 100,000 rows needs no index on the rows that refer to them", async (t) => {
  const versions = withParent("CASCADE", ...rebuild());
  const more = "WITH RECURSIVE n (id) AS (SELECT 21 UNION SELECT id + 1 FROM n WHERE id < 100000) INSERT INTO p SELECT id, NULL FROM n";
  versions[0] = { ...versions[0], migration: [...versions[0].migration, more] };
  const { run, migrate, all } = await open(t, versions);
  run("fill");
  const start = performance.now();
  assert.deepEqual(migrate(2), rows());
  assert.ok(performance.now() - start < 60_000);
  assert.equal(Object(all()).rows.length, 100_000);
});

test("a client can send neither a migration nor a command that apply cannot read", async (t) => {
  const { machine } = await open(t, bank);
  const valid = { ...STAMP, name: "open", args: {} };
  machine.checkCommand(encodeCommand(valid));
  const changes = [
    { migrateTo: 3 },
    { migrateTo: null },
    { now: 1e16 },
    { now: "1" },
    { seed: {} },
    { name: 1 },
    { args: null },
    { args: { a: true } },
    { args: { a: [] } },
  ];
  for (const text of ["", "null", "1", ...changes.map((change) => JSON.stringify({ ...valid, ...change }))])
    assert.throws(() => machine.checkCommand(Buffer.from(text)), text);
});

test("a migration that fails changes nothing, and an older program refuses and keeps a migrated database", async (t) => {
  const versions = [
    ...withTable("v", "DELETE FROM t WHERE rowid > 1"),
    { migration: ["ALTER TABLE t ADD COLUMN w", "CREATE UNIQUE INDEX i ON t (v)"] },
  ];
  const { machine, folder, run, migrate } = await open(t, versions);
  t.mock.method(console, "error", () => {});
  run("add", { v: 1 });
  run("add", { v: 1 });
  assert.equal(Object(migrate(2)).code, "SQLITE_CONSTRAINT_UNIQUE");
  assert.deepEqual(run("add", { v: 2 }), rows(2));
  run("it");
  assert.deepEqual([migrate(2), migrate(2)], [rows(), rows()]);
  await machine.durable.flush(9, []);
  await machine.durable.close();

  await assert.rejects(open(t, versions.slice(0, 1), folder), { code: "RAFT_FORMAT_VERSION" });
  assert.equal((await open(t, versions, folder)).index, 9);
});

test("records differ if a value differs only in its type, also in a table without rowids", async (t) => {
  const versions = [
    { migration: ["CREATE TABLE t (k PRIMARY KEY, v) WITHOUT ROWID"], transactions: { add: ["INSERT INTO t VALUES (1, :v)"] } },
  ];
  const seen = new Set();
  for (const v of [1, "1", null, "null"]) {
    const { machine, run } = await open(t, versions);
    run("add", { v });
    await machine.durable.flush(1, []);
    seen.add(JSON.stringify(await collect(machine.records())));
  }
  assert.equal(seen.size, 4);
});

for (const reader of ["a snapshot", "another connection"]) {
  test(`a snapshot has the last flush and no later one, while ${reader} delays the checkpoint`, async (t) => {
    const versions = withTable("v");
    const [source, target] = [await open(t, versions), await open(t, versions)];
    const add = (v: number) => (source.run("add", { v }), source.machine.durable.flush(v, []));
    const path = source.machine.durable.file.db.name;
    const [earlier, other] = [source.machine.snapshot(), new Database(path, { readonly: true })];
    await add(1);
    if (reader === "a snapshot") await earlier.next();
    else other.exec("BEGIN; SELECT * FROM t");
    await add(2);
    const snapshot = source.machine.snapshot();
    const first = (await snapshot.next()).value;
    await earlier.return(undefined);
    other.close();
    await add(3);

    await target.machine.restore(Readable.from([first, ...(await collect(snapshot))]));

    assert.deepEqual(target.all(), rows(1, 2));
    await add(4);
    assert.equal(statSync(`${path}-wal`).size, 0);
  });
}

test("commands and queries throw as soon as a commit has failed", async (t) => {
  const { machine, run, all } = await open(t, withTable("v"));
  const { file } = machine.durable;
  run("add", { v: 1 });
  t.mock.method(file, "commit", () => {
    file.db.exec("ROLLBACK");
    throw new Database.SqliteError("database or disk is full", "SQLITE_FULL");
  });
  const failed = assert.rejects(machine.durable.flush(1, []), { code: "SQLITE_FULL" });
  assert.throws(all);
  assert.throws(() => run("add", { v: 2 }));
  await failed;
});

test("no index is stored after a failed query has undone the commands since the last flush", async (t) => {
  const versions = withTable("v");
  const { machine, folder, run, all } = await open(t, versions);
  const { file } = machine.durable;
  await machine.durable.flush(1, []);
  run("add", { v: 1 });
  t.mock.method(file.sql("SELECT v FROM t"), "all", () => {
    file.db.exec("ROLLBACK");
    throw new Database.SqliteError("disk I/O error", "SQLITE_IOERR_READ");
  });
  assert.throws(all, { code: "RAFT_CORRUPT" });
  await assert.rejects(machine.durable.flush(2, []));
  assert.equal((await open(t, versions, folder)).index, 1);
});

test("reclaim empties the WAL of a snapshot that has ended, and commits no command", async (t) => {
  const versions = withTable("v");
  const { machine, folder, run } = await open(t, versions);
  const durable: DurableState = machine.durable;
  const snapshot = machine.snapshot();
  await snapshot.next();
  run("add", { v: 1 });
  await durable.flush(1, []);
  await snapshot.return(undefined);

  await durable.reclaim?.("urgent");
  assert.equal(statSync(`${machine.durable.file.db.name}-wal`).size, 0);
  run("add", { v: 2 });
  await durable.reclaim?.("urgent");
  await durable.close();
  assert.deepEqual((await open(t, versions, folder)).all(), rows(1));
});

test("forget needs little disk space, however many transfers match", async (t) => {
  const { machine, run } = await open(t, bank);
  run("open", { name: "a", balance: 1 });
  for (let n = 0; n < 8000; n++) run("transfer", { source: "a", target: "a", amount: 1, memo: "x".repeat(900) });
  await machine.durable.flush(1, []);
  // Keeps the WAL from being emptied.
  await machine.snapshot().next();
  run("forget", { upTo: 4000 });
  await machine.durable.flush(2, []);
  assert.ok(statSync(`${machine.durable.file.db.name}-wal`).size < 2 * 2 ** 20);
});

test("a damaged database is deleted, and counts as missing", async (t) => {
  const { machine, folder } = await open(t, bank);
  await machine.durable.flush(5, []);
  await machine.durable.close();
  writeFileSync(machine.durable.file.db.name, "damaged".repeat(1000));
  assert.equal((await open(t, bank, folder)).index, 0);
  assert.equal(readdirSync(folder).length, 1);
});
