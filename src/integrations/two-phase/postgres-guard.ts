/**
 * Prevents the function passed to `prepare` from ending its transaction, and detects if it does so anyway. PostgreSQL would obey a
 * `COMMIT`, which cannot be undone.
 */

import type { EventEmitter } from "node:events";
import { RaftError } from "../../raft/errors.ts";
import { isObject } from "../../raft/util/objects.ts";

const ENDS_TRANSACTION =
  /(?:^|;)\s*(commit|end|abort|prepare\s+transaction|rollback(?!\s+(?:(?:work|transaction)\s+)?to\b))\b/i;

/** Matches the start of a comment or a quoted text, or a whole word, which can contain `$` or end with `e`. */
const TOKEN =
  /--|\/\*|e?'|"|\$(?:[a-z_\x80-\uffff][\w\x80-\uffff]*)?\$|[a-z_\x80-\uffff][\w$\x80-\uffff]*/gi;

/** The `connection` property of a `pg` client. All messages to and from the server pass through it, no matter how a query was sent. */
type Wire = EventEmitter &
  Record<"query" | "parse" | "bind", (request: { statement?: string }) => void> & {
    readonly parsedStatements?: Readonly<Record<string, string>>;
  };

export class Guard<Connection extends { query(...args: unknown[]): unknown }> {
  /**
   * Whether the transaction has ended: the server has reported the end, or was sent a statement that ends it. `undefined` if the driver
   * does not expose this.
   */
  hasLeft: boolean | undefined;
  readonly #db: Connection;
  #mayEscape: boolean;

  /**
   * `mark` is a random string that appears in the participant's `PREPARE TRANSACTION` statement. If the participant does not send that statement, it
   * must close the connection. `hasEscapes` says whether a backslash in a string literal is an escape (`standard_conforming_strings` is
   * off).
   */
  constructor(db: Connection, mark: string, hasEscapes: boolean) {
    this.#db = db;
    this.#mayEscape = hasEscapes;
    const wire: unknown = Reflect.get(db, "connection");
    if (isObject(wire) && "parse" in wire) this.#watch(wire as unknown as Wire, mark);
  }

  /**
   * Calls `work` with a proxy of the connection. The proxy refuses any statement that would end the transaction. After a refusal, or after
   * `work` has ended, it refuses all statements. Its `release` does nothing. `run` rejects after a refusal, even if `work` caught the
   * error.
   */
  run<Value>(work: (db: Connection) => Promise<Value>): Promise<Value> {
    const db = this.#db;
    let refusal: RaftError | undefined;
    let hasEnded = false;
    const query = (...args: unknown[]): unknown => {
      refusal ??= hasEnded ? tooLate() : this.#refusalOf(sqlIn(args[0]));
      if (refusal === undefined) return db.query(...args);
      const callback = args.at(-1);
      return typeof callback === "function"
        ? process.nextTick(callback, refusal)
        : Promise.reject(refusal);
    };
    const view = new Proxy(db, {
      get: (_, key) =>
        key === "query" ? query : key === "release" ? () => undefined : Reflect.get(db, key),
      // With a copy as its options, a new client of `pg` would take over the socket.
      ownKeys() {
        const text =
          "the connection of tx.prepare cannot be copied. If a library such as Prisma takes it for options, give it a Pool that uses the connection";
        throw new RaftError(
          "RAFT_NOT_PREPARED",
          `${text}: Object.assign(new Pool(), { connect: async () => sql, query: sql.query })`,
        );
      },
    });
    // An ORM wraps the refusal in an error of its own, which does not say what to do.
    return work(view).finally(() => {
      hasEnded = true;
      if (refusal !== undefined) throw refusal;
    });
  }

  /**
   * Follows the messages until the participant prepares the transaction. `pg_xact_status` is no alternative, because it misses commits after a
   * `ROLLBACK`. Also, the `SELECT` for the transaction id would keep the function from choosing the isolation level.
   */
  #watch(wire: Wire, mark: string): void {
    this.hasLeft = false;
    const onTag = ({ text }: { text: string }) => (this.hasLeft ||= text === "COMMIT");
    const onReady = ({ status }: { status: string }) => (this.hasLeft ||= status === "I");
    wire.on("commandComplete", onTag).on("readyForQuery", onReady);
    const senders = { query: wire.query, parse: wire.parse, bind: wire.bind };
    for (const name of ["query", "parse", "bind"] as const)
      wire[name] = (request) => {
        const sql = sqlIn(wire.parsedStatements?.[request.statement ?? ""] ?? request);
        if (sql.includes(mark))
          Object.assign(wire.off("commandComplete", onTag).off("readyForQuery", onReady), senders);
        // The server runs a statement even if the connection is closed before the answer.
        else this.hasLeft ||= this.#refusalOf(sql) !== undefined;
        senders[name].call(wire, request);
      };
  }

  /**
   * Returns an error if `sql` would end the transaction. If `standard_conforming_strings` may be off, checks both meanings of a backslash.
   */
  #refusalOf(sql: string): RaftError | undefined {
    const verbIn = (hasEscapes: boolean) => ENDS_TRANSACTION.exec(codeIn(sql, hasEscapes))?.[1];
    this.#mayEscape ||= /standard_conforming_strings/i.test(sql);
    const verb = verbIn(false) ?? (this.#mayEscape ? verbIn(true) : undefined);
    if (verb === undefined) return undefined;
    return new RaftError(
      "RAFT_NOT_PREPARED",
      `PostgreSQL has prepared nothing, because the function has tried to end the transaction with ${verb.toUpperCase()}, which was not sent. The connection is already in a transaction: do not call transaction() of an ORM, and use a savepoint to undo a part`,
    );
  }
}

function tooLate(): RaftError {
  const text = "the connection is closed for the function of tx.prepare, which has ended";
  return new RaftError("RAFT_NOT_PREPARED", `${text}: await each query`);
}

/** Returns the SQL of a query, which is either a string or an object with the field `text`. */
function sqlIn(query: unknown): string {
  const sql = isObject(query) ? query["text"] : query;
  return typeof sql === "string" ? sql : "";
}

/** Returns SQL without its comments and quoted texts. See "Lexical Structure" in the manual of PostgreSQL. */
function codeIn(sql: string, hasEscapes: boolean): string {
  const tokens = new RegExp(TOKEN);
  let code = "";
  let from = 0;
  for (let found = tokens.exec(sql); found !== null; found = tokens.exec(sql)) {
    const end = endOf(found[0], sql, tokens.lastIndex, hasEscapes);
    if (end === undefined) continue;
    code += `${sql.slice(from, found.index)} `;
    from = tokens.lastIndex = end;
  }
  return code + sql.slice(from);
}

/** Returns the position after the comment or the quoted text that `token` opens, or `undefined` if the token is a word. */
function endOf(token: string, sql: string, from: number, hasEscapes: boolean): number | undefined {
  if (token === '"' || token.startsWith("$")) {
    const at = sql.indexOf(token, from);
    return at < 0 ? sql.length : at + token.length;
  }
  let marks: RegExp;
  if (token === "--") marks = /([\n\r])/g;
  else if (token === "/*") marks = /(\*\/)|\/\*/g;
  else if (token === "'" && !hasEscapes) marks = /(')/g;
  else if (token.endsWith("'")) marks = /\\.|''|(')/gs;
  else return undefined;
  marks.lastIndex = from;
  let depth = 1;
  for (const { 0: mark, 1: closing, index } of sql.matchAll(marks)) {
    if (mark === "/*") depth += 1;
    else if (closing !== undefined && --depth === 0) return index + mark.length;
  }
  return sql.length;
}
