/** A PostgreSQL database as a participant of two-phase commit. */

import { randomBytes } from "node:crypto";
import { messageOf, RaftError } from "../../raft/errors.ts";
import { systemClock } from "../../raft/interfaces/clock.ts";
import { hasMethods, throwIfInvalid } from "../../raft/util/check-options.ts";
import { isObject } from "../../raft/util/objects.ts";
import { Permits } from "../../raft/util/permits.ts";
import { pause, Scope } from "../../raft/util/scope.ts";
import { Guard } from "./postgres-guard.ts";
import type { TwoPhaseParticipant } from "./participant.ts";
import { retry } from "../../raft/util/promises.ts";

/** The methods of a `pg` `PoolClient` that `postgresParticipant` uses. */
export interface PostgresConnection {
  /** Runs SQL. `command` is the tag of the response, such as `"PREPARE"`. */
  query(text: string): Promise<{ readonly command: string; readonly rows: readonly unknown[] }>;
  /** Returns the connection to the pool, or closes it if `destroy` is true. */
  release(destroy: boolean): void;
  /** Adds a listener for the loss of the connection. */
  on(event: "error", listener: (error: Error) => void): unknown;
  /** Removes a listener that `on` has added. */
  off(event: "error", listener: (error: Error) => void): unknown;
}

/** The parts of a `pg` `Pool` that `postgresParticipant` uses. */
export interface PostgresPool<Connection extends PostgresConnection = PostgresConnection> {
  /** `max` is the maximum number of connections. Default 10. */
  readonly options?: { readonly max?: number | undefined };
  /** Takes a connection from the pool, and waits if none is free. */
  connect(): Promise<Connection>;
  /** Never called. TypeScript infers `Connection` only if this type has as many overloads as the pool. */
  connect(callback: never): unknown;
  /** Adds a listener for the errors of idle connections. */
  on(event: "error", listener: (error: Error) => void): unknown;
  /** Adds a listener that gets each connection before its caller does. */
  on(event: "acquire", listener: (connection: Connection) => void): unknown;
}

/** Maximum number of attempts to end a prepared transaction that is busy. The pauses between the attempts add up to 0.25 seconds. */
const BUSY_ATTEMPTS = 8;
/** The largest value of a timeout of PostgreSQL. */
const MAX_SETTING_MS = 2 ** 31 - 1;
/** The default pool size of `pg`. */
const DEFAULT_POOL_SIZE = 10;

const TRANSACTION_HAS_FAILED = "25P02";
const UNDEFINED_OBJECT = "42704";
const OBJECT_IN_WRONG_STATE = "55000";

const SHOW_ROLES = "SHOW session_authorization; SHOW role";

/** The name of a prepared transaction. All databases of a server share these names, so each participant adds a random part to the id. */
const GID = /^quorate:(.*):[0-9a-f]{16}$/s;

/**
 * Returns a participant for `twoPhase` that uses a `Pool` of the package `pg`. Throws `RAFT_INVALID_OPTION`.
 *
 * The server needs `max_prepared_transactions` above 0. All processes must connect to the primary, as the same user.
 *
 * `work` gets a connection with an open transaction, in which `lock_timeout`, `statement_timeout` and `idle_in_transaction_session_timeout`
 * are the remaining time. It must await its queries. A statement that would end the transaction, such as `COMMIT`, is not sent, and
 * `prepare` rejects. If `work` bypasses this check and sends such a statement, the outcome is `"unknown"`. If `work` fails, the connection
 * is closed.
 *
 * Calls of `prepare` leave one connection of the pool free for commits, so the pool should have at least two. The participant listens for the
 * event `error` of the pool and of its connections, so that the loss of a connection does not end the process.
 */
export function postgresParticipant<Connection extends PostgresConnection>(
  pool: PostgresPool<Connection>,
): TwoPhaseParticipant<Connection> {
  throwIfInvalid(hasMethods("connect", "on")("the pool", pool));
  if ("connectionParameters" in pool)
    throwIfInvalid(["postgresParticipant needs a Pool of the package pg, not a Client"]);
  const { prepares, others } = allPermits.getOrInsertComputed(pool, newPermits);
  let listed: readonly Prepared[] = [];
  return {
    async prepare(id, work, signal, timeoutMs = Infinity) {
      const deadline = systemClock.now() + timeoutMs;
      const mark = randomBytes(8).toString("hex");
      let guard: Guard<Connection> | undefined;
      try {
        return await withConnection(pool, prepares, signal, async (db) => {
          const begin = beginWithin(deadline - systemClock.now());
          const shown = await db.query(`${begin}; ${SHOW_ROLES}; SHOW standard_conforming_strings`);
          guard = new Guard(db, mark, settingIn(shown, "standard_conforming_strings") !== "on");
          const result = await guard.run(work);
          await restoreRoles(db, rolesIn(shown));
          const isPrepared = !guard.hasLeft && (await prepareAs(db, `quorate:${id}:${mark}`));
          // Checks `hasLeft` again, because a query that `work` has not awaited can end the transaction before `PREPARE` runs.
          if (isPrepared && !guard.hasLeft) return result;
          guard.hasLeft = true;
          throw new Error("the transaction had already ended");
        });
      } catch (cause) {
        // The connection is closed, so it sends nothing more.
        if (guard === undefined || guard.hasLeft === false) throw cause;
        const why = guard.hasLeft
          ? "the function has ended the transaction itself: use only the connection that it gets"
          : "this driver does not show whether the function has committed: use the Pool of pg";
        const text = `${why} (${messageOf(cause)})`;
        throw new RaftError("RAFT_NOT_PREPARED", text, { outcome: "unknown", cause });
      }
    },
    commit: (id, signal) => withConnection(pool, others, signal, (db) => finish(db, "COMMIT", id)),
    abort: (id, signal) => withConnection(pool, others, signal, (db) => finish(db, "ROLLBACK", id)),
    async prepared(signal) {
      listed = await withConnection(pool, others, signal, listPrepared);
      return [...new Set(listed.map(({ id }) => id))];
    },
    manualCommands(id) {
      const gids = listed.filter((each) => each.id === id).map(({ gid }) => literal(gid));
      const all = (verb: Verb): string => gids.map((gid) => `${verb} PREPARED ${gid};`).join(" ");
      return `${all("COMMIT")} or ${all("ROLLBACK")}`;
    },
  };
}

type Verb = "COMMIT" | "ROLLBACK";

interface Prepared {
  readonly id: string;
  readonly gid: string;
}

/**
 * Returns the statements that begin a transaction. They set timeouts, because the server does not notice a deadlock across databases, a
 * paused process, or a closed connection while a statement runs. A `SELECT` here would keep `work` from choosing the isolation level.
 */
function beginWithin(leftMs: number): string {
  if (leftMs > MAX_SETTING_MS) return "BEGIN";
  // 0 would mean that there is no limit.
  const ms = Math.max(1, Math.ceil(leftMs));
  const limits = ["lock", "statement", "idle_in_transaction_session"];
  return ["BEGIN", ...limits.map((name) => `SET LOCAL ${name}_timeout = ${ms}`)].join("; ");
}

/** Returns the value that `SHOW` has returned for a setting. `pg` returns one result for each statement. */
function settingIn(results: unknown, name: string): string {
  const rows = [results].flat().flatMap((result) => fieldOf(result, "rows"));
  return String(rows.map((row) => fieldOf(row, name)).find(Boolean));
}

/** Returns the statements that set the roles which `SHOW_ROLES` has returned. */
function rolesIn(results: unknown): string {
  const valueOf = (name: string): string => literal(settingIn(results, name));
  return `SET SESSION AUTHORIZATION ${valueOf("session_authorization")}; SET ROLE ${valueOf("role")}`;
}

/** Restores the original roles. A prepared transaction belongs to the current role, and the pool could not end it under another role. */
async function restoreRoles(db: PostgresConnection, roles: string): Promise<void> {
  const current = await db.query(SHOW_ROLES).catch((cause: unknown) => {
    if (fieldOf(cause, "code") !== TRANSACTION_HAS_FAILED) throw cause;
    const text =
      "PostgreSQL has prepared nothing, because the function has caught the error of a statement: use a savepoint to continue after an error";
    throw new RaftError("RAFT_NOT_PREPARED", text, { cause });
  });
  // Deferred triggers run first, because they must not get the rights of the pool.
  const triggers = rolesIn(current) === roles ? "" : "SET CONSTRAINTS ALL IMMEDIATE; ";
  // The roles can look the same although they are not: SET LOCAL ROLE hides an earlier SET ROLE.
  await db.query(triggers + roles);
}

/** Prepares the current transaction under the name `gid`. Returns false if the connection is not in a transaction. */
async function prepareAs(db: PostgresConnection, gid: string): Promise<boolean> {
  const { command } = await db.query(`PREPARE TRANSACTION ${literal(gid)}`).catch((cause) => {
    if (!String(fieldOf(cause, "hint")).includes("max_prepared_transactions")) throw cause;
    const text = `${messageOf(cause)}: max_prepared_transactions of the server is too low, and its default is 0. Set it to at least max_connections, and restart PostgreSQL`;
    throw new RaftError("RAFT_NOT_PREPARED", text, { cause });
  });
  // Without a transaction, the statement succeeds with the tag ROLLBACK.
  return command === "PREPARE";
}

async function listPrepared(db: PostgresConnection): Promise<readonly Prepared[]> {
  const { rows } = await db.query(
    `SELECT gid FROM pg_prepared_xacts WHERE database = current_database()
     UNION ALL SELECT NULL WHERE pg_is_in_recovery()`,
  );
  return rows.flatMap((row) => {
    const gid = fieldOf(row, "gid");
    // A standby lists nothing, which would look like a confirmation.
    if (typeof gid !== "string") {
      const text = "the pool is connected to a standby of PostgreSQL: connect it to the primary";
      throw new RaftError("RAFT_INVALID_OPTION", text);
    }
    const id = GID.exec(gid)?.[1];
    return id === undefined ? [] : [{ id, gid }];
  });
}

/**
 * Ends all prepared transactions of the database with this id. There are several if participants share the database. `db` must not be a pool:
 * PostgreSQL 15 also refuses a new connection with `UNDEFINED_OBJECT` if it does not know a setting, which would read as "already ended".
 */
async function finish(db: PostgresConnection, verb: Verb, id: string): Promise<void> {
  const failures: unknown[] = [];
  for (const { gid } of (await listPrepared(db)).filter((each) => each.id === id)) {
    const query = () => db.query(`${verb} PREPARED ${literal(gid)}`);
    await retry(query, (error, attempts) => {
      // The transaction "is busy" while another process ends it.
      const isBusy = fieldOf(error, "code") === OBJECT_IN_WRONG_STATE;
      if (!isBusy || attempts >= BUSY_ATTEMPTS) throw error;
      return pause(systemClock, 2 ** attempts);
    }).catch((error: unknown) => {
      // The next transaction may belong to another user, and succeed.
      if (fieldOf(error, "code") !== UNDEFINED_OBJECT) failures.push(error);
    });
  }
  if (failures.length > 0) throw failures[0];
}

/**
 * Calls `use` with a connection, until `signal` aborts. After any failure, the connection is closed: its state is unknown, and further queries
 * of `use` would run outside of the transaction.
 */
async function withConnection<Connection extends PostgresConnection, Value>(
  pool: PostgresPool<Connection>,
  permits: Permits,
  signal: AbortSignal | undefined,
  use: (db: Connection) => Promise<Value>,
): Promise<Value> {
  using scope = new Scope(systemClock, signal);
  const onError = (error: Error): void => scope.end(error);
  // A request to the pool cannot be cancelled, so it keeps its permit even after the scope has ended.
  const borrow = async (): Promise<Value> => {
    const db = await pool.connect();
    db.on("error", onError);
    let isClean = true;
    try {
      scope.signal.throwIfAborted();
      isClean = false;
      const value = await scope.race(use(db));
      isClean = true;
      return value;
    } finally {
      db.release(!isClean);
      db.off("error", onError);
    }
  };
  return await scope.race(permits.run(scope, borrow));
}

/** The permits of each pool. They are stored per pool because several participants can share a pool. */
const allPermits = new WeakMap<PostgresPool, ReturnType<typeof newPermits>>();

function newPermits(pool: PostgresPool): Readonly<Record<"prepares" | "others", Permits>> {
  // The pool has already dropped the connection, and the next call reports it if the server is down.
  pool.on("error", ignore);
  // The pool does not listen while a connection is in use, and an error can come before `connect` has resolved. The next query then fails.
  pool.on("acquire", (db) => {
    db.off("error", ignore);
    db.on("error", ignore);
  });
  const size = pool.options?.max ?? DEFAULT_POOL_SIZE;
  // If all connections waited for the rows of a prepared transaction, none could commit it.
  return { prepares: new Permits(Math.max(1, size - 1)), others: new Permits(size) };
}

function ignore(): void {}

function literal(text: string): string {
  const quoted = `'${text.replaceAll("'", "''")}'`;
  return text.includes("\\") ? `E${quoted.replaceAll("\\", "\\\\")}` : quoted;
}

function fieldOf(value: unknown, name: string): unknown {
  return isObject(value) ? value[name] : undefined;
}
