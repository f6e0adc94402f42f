/** Tests `postgresParticipant` against real servers. */

import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import type { PoolClient, PoolConfig } from "pg";
import { pg } from "./pg.ts";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { postgresParticipant } from "../../../../src/integrations/two-phase/index.ts";
import { PostgresServer, startPostgres } from "./server.ts";

const LONG_TIMEOUT_MS = 30_000;
const never = new AbortController().signal;
const increment = (db: PoolClient) => db.query("update counter set n = n + 1");
const hang = (db: PoolClient) => increment(db).then(() => new Promise(() => undefined));
const nothing = (): Promise<void> => Promise.resolve();

let server: PostgresServer;
beforeAll(async () => {
  await (server = new PostgresServer()).start();
  await server.column(
    "create role tenant; create role service; create role app login in role tenant, service",
  );
});
afterAll(() => server.stop());

/** Creates a database with a counter, and a participant for it. */
async function database(config: PoolConfig = {}, host = server) {
  const name = await host.createDatabase();
  const column = (text: string) => host.column(text, name);
  await column("create table counter as select 0 as n");
  const pool = host.pool({ database: name, ...config });
  onTestFinished(() => void pool.end());
  const count = async () => (await column("select n from counter"))[0];
  const untilWaiting = (expected: number) =>
    vi.waitFor(async () => {
      const text = `select pid from pg_stat_activity where datname = '${name}' and wait_event_type = 'Lock'`;
      expect(await column(text)).toHaveLength(expected);
    }, LONG_TIMEOUT_MS);
  return { name, pool, participant: postgresParticipant(pool), column, count, untilWaiting };
}

test("a prepared change takes effect with commit and not with abort, and both can be repeated", async () => {
  const { participant, count } = await database();
  const odd = String.raw`it's a \ and a :`;

  await participant.prepare(odd, increment, never);
  expect([await participant.prepared(), await count()]).toEqual([[odd], 0]);
  await participant.commit(odd);
  await participant.commit(odd);
  await participant.prepare("b", increment, never);
  await participant.abort("b");
  await participant.abort("b");

  expect([await participant.prepared(), await count()]).toEqual([[], 1]);
});

test("prepare rejects if the work has caught the error of a statement, or has ended the transaction", async () => {
  const { participant, count } = await database();

  for (const last of ["select 1 / 0", "rollback"]) {
    const work = (db: PoolClient) => increment(db).then(() => db.query(last).catch(nothing));
    await expect(participant.prepare("a", work, never)).rejects.toMatchObject({
      code: "RAFT_NOT_PREPARED",
      message: expect.stringContaining("has prepared nothing"),
    });
  }

  expect([await participant.prepared(), await count()]).toEqual([[], 0]);
});

test.each([
  "commit",
  "END WORK",
  "commit and chain",
  "commit; begin",
  "rollback; update counter set n = 5",
  "abort",
  "prepare transaction 'own'",
  "select 1;commit",
  "/* a /* nested */ ' */ commit",
  "-- it's\ncommit",
  `select 1 as "'", $a$ $$ ' $a$, 1 as b$c$; commit`,
  String.raw`select '\'; commit`,
  String.raw`select '\', e'''\''; commit`,
])("nothing is committed if the work sends %j", async (text) => {
  const { participant, column, count } = await database();
  const ways = [
    (db: PoolClient) => db.query(text),
    (db: PoolClient) => db.query({ text }).catch(() => increment(db).catch(nothing)),
    (db: PoolClient) => new Promise((resolve) => db.query(text, resolve)),
  ];

  for (const send of ways) {
    const work = (db: PoolClient) => increment(db).then((): unknown => send(db));
    await expect(participant.prepare("a", work, never)).rejects.toThrow("transaction() of an ORM");
  }

  const prepared = "select gid from pg_prepared_xacts where database = current_database()";
  expect([await column(prepared), await count()]).toEqual([[], 0]);
});

test("a library that takes the connection for its options fails with an error that says what to do", async () => {
  const { participant, count } = await database();

  // The adapter of Prisma does this with all that is not a Pool.
  const prepared = participant.prepare(
    "a",
    (db) => increment(db).then(() => new pg.Pool(db as object).query("select 1")),
    never,
  );

  await expect(prepared).rejects.toMatchObject({
    code: "RAFT_NOT_PREPARED",
    message: expect.stringContaining("give it a Pool"),
  });

  expect([await participant.prepared(), await count()]).toEqual([[], 0]);
});

test("the work can use savepoints, and the word commit in texts and comments", async () => {
  const { participant, count } = await database();
  const texts = [
    "savepoint s; update counter set n = 7; rollback to s; rollback work to s",
    `select '; commit', 1 as "; end", case when true then 1 end -- ; abort`,
    "do $$ begin update counter set n = n + 1; end $$ /* ; commit */",
    String.raw`select 'C:\', 'a text of a user; end of the text'`,
  ];
  const work = async (db: PoolClient) => {
    expect(db).toBeInstanceOf(pg.Client);
    for (const text of texts) await db.query(text);
  };

  await participant.prepare("a", work, never);
  await participant.commit("a");

  expect(await count()).toBe(1);
});

test.each(["pool", "work"])(
  "a backslash hides no commit if the %s has turned off standard_conforming_strings",
  async (place) => {
    const { pool, participant, count } = await database({ max: 1 });
    const setting = "set standard_conforming_strings = off";
    if (place === "pool") await pool.query(setting);
    const work = async (db: PoolClient) => {
      if (place === "work") await db.query(setting);
      await db.query(String.raw`update counter set n = 1; select '\''; commit`);
    };

    await expect(participant.prepare("a", work, never)).rejects.toThrow("transaction() of an ORM");

    expect(await count()).toBe(0);
  },
);

test("the work cannot release its connection, or use it after its end", async () => {
  const { pool, participant, count } = await database();
  let kept: PoolClient | undefined;
  const work = async (db: PoolClient) => {
    await increment((kept = db));
    db.release();
    await pool.query("commit");
  };

  await participant.prepare("a", work, never);
  await participant.abort("a");

  await expect(kept && increment(kept)).rejects.toThrow("await each query");
  expect(await count()).toBe(0);
});

/** Sends SQL past the view that the work gets. */
const bypass = (db: PoolClient, text: string) =>
  Reflect.apply(Reflect.get(pg.Client.prototype, "query"), db, [text]) as Promise<unknown>;

test.each([
  "commit",
  "commit; begin",
  "commit and chain",
  "rollback; update counter set n = 1",
  "rollback; begin; update counter set n = 1; commit; begin; select 1 / 0",
])("the outcome is unknown if the work gets %j past its view", async (text) => {
  for (const then of ["returns", "throws", "hangs"]) {
    const { participant, count } = await database();
    const stop = new AbortController();
    const work = async (db: PoolClient) => {
      await increment(db);
      await bypass(db, text).catch(nothing);
      if (then === "throws") throw new Error("sold out");
      if (then === "hangs") await new Promise(() => stop.abort());
    };

    const error = await participant
      .prepare("a", work, stop.signal)
      .catch((cause: unknown) => cause);

    expect(error, then).toMatchObject({ code: "RAFT_NOT_PREPARED", outcome: "unknown" });
    expect([await participant.prepared(), await count()]).toEqual([[], 1]);
  }
});

test.each(["commit", "commit and chain"])(
  "the answer of the server reveals a %j that the view has overlooked",
  async (text) => {
    const { participant, count } = await database();
    const work = async (db: PoolClient) => {
      await db.query("select set_config('standard_conforming' || '_strings', 'off', false)");
      await db.query(String.raw`update counter set n = 1; select '\''; ${text}`);
      throw new Error("sold out");
    };

    await expect(participant.prepare("a", work, never)).rejects.toMatchObject({
      outcome: "unknown",
    });

    expect(await count()).toBe(1);
  },
);

test("a transaction that the work has begun itself is not prepared", async () => {
  const { participant } = await database();
  const prepared = participant.prepare("a", (db) => bypass(db, "rollback and chain"), never);

  await expect(prepared).rejects.toThrow("had already ended");

  expect(await participant.prepared()).toEqual([]);
});

test("the outcome is unknown if a commit is in flight when the connection is closed", async () => {
  const { participant, count, untilWaiting } = await database();
  await participant.prepare("a", increment, never);
  const stop = new AbortController();
  const text = "update counter set n = 7; commit";
  const work = (db: PoolClient) => Promise.all([db.query("select 1"), bypass(db, text), hang(db)]);
  const error = participant.prepare("b", work, stop.signal).catch((cause: unknown) => cause);
  await untilWaiting(1);

  stop.abort();

  expect(await error).toMatchObject({ outcome: "unknown" });
  await participant.abort("a");
  await vi.waitFor(async () => expect(await count()).toBe(7), LONG_TIMEOUT_MS);
});

test("a harmless statement in flight leaves no doubt, also if it was queued", async () => {
  const { participant, untilWaiting } = await database();
  await participant.prepare("a", increment, never);
  const stop = new AbortController();
  const work = (db: PoolClient) => Promise.all([db.query("select 1"), increment(db)]);
  const error = participant.prepare("b", work, stop.signal).catch((cause: unknown) => cause);
  await untilWaiting(1);

  stop.abort("enough");

  expect(await error).toBe("enough");
});

test.each([
  ["set local role tenant", "app", "reset role"],
  ["set role tenant", "app", "reset role"],
  ["set role tenant; set local role none", "app", "reset role"],
  ["select set_config('role', 'tenant', true)", "app", "set role service"],
  ["reset role", "app", "set role service"],
  ["set session authorization tenant", "postgres", "reset role"],
])(
  "a change commits and aborts after %j, if the pool of %s begins with %j",
  async (statement, user, first) => {
    const { pool, participant, column, count } = await database({ user, max: 1 });
    await column("grant all on counter to public");
    await pool.query(first);
    const who = async () => (await pool.query<object>("select session_user, current_user")).rows;
    const before = await who();
    const work = (db: PoolClient) => db.query(statement).then(() => increment(db));

    await participant.prepare("a", work, never);
    await participant.commit("a");
    await participant.prepare("b", work, never);
    await participant.abort("b");

    expect([await participant.prepared(), await count(), await who()]).toEqual([[], 1, before]);
  },
);

test("deferred triggers run with the role that the work has chosen", async () => {
  const { participant, column } = await database({ user: "app" });
  await column(`create table seen (name text); grant all on counter, seen to public;
    create function note() returns trigger language plpgsql
      as 'begin insert into seen values (current_user); return null; end';
    create constraint trigger noting after update on counter initially deferred
      for each row execute function note()`);

  await participant.prepare(
    "a",
    (db) => db.query("set local role tenant; update counter set n = 1"),
    never,
  );
  await participant.commit("a");

  expect(await column("select name from seen")).toEqual(["tenant"]);
});

test("all of many concurrent commits of one change resolve", async () => {
  const { participant, count } = await database();

  for (let round = 0; round < 20; round += 1) {
    await participant.prepare(`${round}`, increment, never);
    await Promise.all(Array.from({ length: 8 }, () => participant.commit(`${round}`)));
  }

  expect(await count()).toBe(20);
});

test("commit resolves if another process ends the change between the lookup and the statement", async () => {
  const { name, participant, count } = await database();
  await participant.prepare("a", increment, never);
  const late = server.pool({ database: name }).on("connect", (db) => {
    const query = db.query.bind(db) as (text: string) => Promise<unknown>;
    const overtaken = async (text: string) => {
      if (text.startsWith("COMMIT")) await participant.commit("a");
      return query(text);
    };
    Object.assign(db, { query: overtaken });
  });

  await postgresParticipant(late).commit("a");

  expect(await count()).toBe(1);
});

test("commit and abort reject for a user without the right, and if the error 42704 is about the connection", async () => {
  const { name, participant, column } = await database();
  await participant.prepare("a", increment, never);
  await column("create role stranger login");

  for (const [config, code] of [
    [{ user: "stranger" }, "42501"],
    // PostgreSQL 15 refuses an unknown setting with the same code as an unknown prepared transaction.
    [{ options: "-c misspelled=1" }, "42704"],
  ] as const) {
    const other = postgresParticipant(server.pool({ database: name, ...config }));
    await expect(other.commit("a")).rejects.toMatchObject({ code });
    await expect(other.abort("a")).rejects.toMatchObject({ code });
  }

  expect(await participant.prepared()).toEqual(["a"]);
});

test("two databases of one server prepare the same id, and each lists and ends only its own", async () => {
  const [first, second] = [await database(), await database()];
  await first.column("begin; prepare transaction 'of another program'");
  await first.participant.prepare("a", increment, never);
  await second.participant.prepare("a", increment, never);

  await first.participant.commit("a");

  expect([await first.participant.prepared(), await second.participant.prepared()]).toEqual([
    [],
    ["a"],
  ]);
  expect([await first.count(), await second.count()]).toEqual([1, 0]);
});

test("two participants in one database prepare the same id", async () => {
  const { pool, participant, column } = await database();
  const participants = [participant, postgresParticipant(pool)];
  for (const each of participants)
    await each.prepare("a", (db) => db.query("insert into counter values (1)"), never);
  expect(await participant.prepared()).toEqual(["a"]);

  await Promise.all(participants.map((each) => each.commit("a")));

  expect(await column("select n from counter order by n")).toEqual([0, 1, 1]);
});

test("the server ends a deadlock across two databases when the time is over", async () => {
  const [first, second] = [await database(), await database()];
  await first.participant.prepare("a", increment, never);
  await second.participant.prepare("b", increment, never);

  const results = await Promise.allSettled([
    second.participant.prepare("a", increment, never, 1000),
    first.participant.prepare("b", increment, never, 1000),
  ]);

  const timedOut = { reason: { message: expect.stringContaining("timeout") } };
  expect(results).toMatchObject([timedOut, timedOut]);
});

test("the limits are the remaining time, end with the transaction, and let the work choose the isolation level", async () => {
  const { pool, participant } = await database({ max: 1 });
  const text = `select setting::int from pg_settings
    where name in ('lock_timeout', 'statement_timeout', 'idle_in_transaction_session_timeout')`;
  const limits = async (db: Pick<PoolClient, "query">) =>
    (await db.query<{ setting: number }>(text)).rows.map(({ setting }) =>
      Math.ceil(setting / 60_000),
    );
  const work = async (db: PoolClient) => {
    await db.query("set transaction isolation level serializable");
    expect(await limits(db)).toEqual([5, 5, 5]);
  };

  await participant.prepare("a", work, never, 5 * 60_000);

  expect(pool.idleCount).toBe(1);
  expect(await limits(pool)).toEqual([0, 0, 0]);
});

test("the server frees the rows of work that does not continue", async () => {
  const { participant, column, count } = await database();

  await expect(participant.prepare("a", hang, never, 1000)).rejects.toThrow("timeout");

  await column("update counter set n = n + 10");
  expect(await count()).toBe(10);
});

test("a connection is closed after its work has failed, so that a late query changes nothing", async () => {
  const { pool, participant, count } = await database();
  let kept: PoolClient | undefined;
  const work = async (db: PoolClient) => {
    await increment((kept = db));
    throw new Error("sold out");
  };

  await expect(participant.prepare("a", work, never)).rejects.toThrow("sold out");

  await expect(kept && increment(kept)).rejects.toThrow("closed");
  expect([pool.totalCount, await count()]).toEqual([0, 0]);
});

test("an aborted prepare rejects at once, whether it waits for a row or for a connection", async () => {
  const { pool, participant, count, untilWaiting } = await database({ max: 2 });
  await participant.prepare("a", increment, never);
  const stop = new AbortController();
  const results = Promise.allSettled(
    ["b", "c"].map((id) => participant.prepare(id, increment, stop.signal)),
  );
  await untilWaiting(1);

  stop.abort("enough");

  expect(await results).toMatchObject([{ reason: "enough" }, { reason: "enough" }]);
  await vi.waitFor(() => expect(pool.totalCount).toBe(0), LONG_TIMEOUT_MS);
  await participant.commit("a");
  await participant.prepare("d", increment, never);
  expect([await participant.prepared(), await count()]).toEqual([["d"], 1]);
});

test("a commit gets a connection although more transactions wait for its row than the pool has connections", async () => {
  const { pool, count } = await database({ max: 3 });

  await Promise.all(
    Array.from({ length: 20 }, async (_, id) => {
      const participant = postgresParticipant(pool);
      await participant.prepare(`${id}`, increment, never);
      await participant.commit(`${id}`);
    }),
  );

  expect(await count()).toBe(20);
});

test("a server that hangs gets a limited number of requests, and all calls reject with their signal", async () => {
  const { pool, participant } = await database({ max: 2 });
  await participant.prepare("a", increment, never);
  server.signal("SIGSTOP");
  const stop = new AbortController();
  try {
    const results = Promise.allSettled(
      Array.from({ length: 20 }, () => participant.commit("a", stop.signal)),
    );
    await vi.waitFor(() => expect(pool.totalCount).toBe(2), LONG_TIMEOUT_MS);
    stop.abort("late");

    const timedOut = { reason: "late" };
    expect(await results).toMatchObject(Array.from({ length: 20 }, () => timedOut));
    expect(pool.waitingCount).toBeLessThanOrEqual(2);
  } finally {
    server.signal("SIGCONT");
  }
  await participant.commit("a");
  expect(await participant.prepared()).toEqual([]);
});

test("a crash of the server loses no prepared change and does not end the process, and a standby confirms nothing", async () => {
  const own = await startPostgres();
  const { name, participant, count } = await database({}, own);
  await participant.prepare("a", increment, never);
  // This leaves an idle connection in the pool, next to the one that is in use.
  await Promise.all([participant.prepared(), participant.prepared()]);

  await expect(participant.prepare("b", () => own.kill(), never)).rejects.toThrow(
    /terminat|ECONN|EPIPE|not queryable/,
  );
  await expect(participant.commit("a")).rejects.toThrow(/terminat|ECONN|EPIPE|not queryable/);

  await own.kill();
  writeFileSync(join(own.data, "standby.signal"), "");
  await own.launch();
  await expect(participant.commit("a")).rejects.toThrow("standby");
  await expect(participant.prepared()).rejects.toThrow("standby");
  await own.column("select pg_promote()", name);
  expect(await participant.prepared()).toEqual(["a"]);
  await participant.commit("a");
  expect(await count()).toBe(1);
});

test("the error of a server with the default of max_prepared_transactions says what to do", async () => {
  const pool = (await startPostgres({ max_prepared_transactions: 0 })).pool();

  await expect(postgresParticipant(pool).prepare("a", nothing, never)).rejects.toMatchObject({
    code: "RAFT_NOT_PREPARED",
    message: expect.stringMatching(/max_prepared_transactions .* default is 0.* restart/),
  });
});

test("postgresParticipant refuses anything but a pool", () => {
  for (const wrong of [new pg.Client(), {}, undefined]) {
    expect(() => postgresParticipant(wrong as never)).toThrow(
      expect.objectContaining({ code: "RAFT_INVALID_OPTION" }),
    );
  }
});

/** Encodes a short message of a server. */
const message = (type: string, body: string) =>
  Buffer.concat([Buffer.from(type), Buffer.of(0, 0, 0, 4 + body.length), Buffer.from(body)]);

test("a server that ends a connection in the packet that makes it ready fails the call, and not the process", async () => {
  const fatal = message("E", "SFATAL\0C57P01\0Mterminating connection\0\0");
  const answer = Buffer.concat([message("R", "\0\0\0\0"), message("Z", "I"), fatal]);
  const dying = createServer((socket) => socket.once("data", () => socket.end(answer)));
  await once(dying.listen(0, "127.0.0.1"), "listening");
  const pool = new pg.Pool({ host: "127.0.0.1", port: dying.address().port, user: "app" });
  onTestFinished(() => pool.end().then(() => void dying.close()));

  await expect(postgresParticipant(pool).prepared(never)).rejects.toThrow("not queryable");
});
