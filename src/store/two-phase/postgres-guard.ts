/** Keeps the function of `prepare` inside of its transaction. PostgreSQL would obey a `COMMIT`, and that cannot be undone. */

import { RaftError } from "../../raft/errors.ts";
import { isObject } from "../../raft/util/check-options.ts";

const ENDS_TRANSACTION =
  /(?:^|;)\s*(commit|end|abort|prepare\s+transaction|rollback(?!\s+(?:(?:work|transaction)\s+)?to\b))\b/i;

/** Matches the start of a comment or a quoted text, or a whole word, which can contain `$` or end with `e`. */
const TOKEN =
  /--|\/\*|e?'|"|\$(?:[a-z_\x80-\uffff][\w\x80-\uffff]*)?\$|[a-z_\x80-\uffff][\w$\x80-\uffff]*/gi;

/**
 * Calls `work` with a view of the connection. The view sends no statement that ends the transaction, and none after such an attempt or after
 * `work` has ended. Its `release` does nothing. Rejects after such an attempt, even if `work` has caught the error.
 *
 * `hasEscapes`: whether a backslash in a text is an escape character, because `standard_conforming_strings` is off.
 */
export async function guarded<Connection extends { query(...args: unknown[]): unknown }, Value>(
  db: Connection,
  work: (db: Connection) => Promise<Value>,
  hasEscapes: boolean,
): Promise<Value> {
  let mayEscape = hasEscapes;
  let refusal: RaftError | undefined;
  let hasEnded = false;
  const query = (...args: unknown[]): unknown => {
    const sql = sqlIn(args[0]);
    refusal ??= hasEnded ? tooLate() : refusalOf(sql, mayEscape);
    mayEscape ||= /standard_conforming_strings/i.test(sql);
    if (refusal === undefined) return db.query(...args);
    const callback = args.at(-1);
    return typeof callback === "function"
      ? process.nextTick(callback, refusal)
      : Promise.reject(refusal);
  };
  const view = new Proxy(db, {
    get: (_, key) =>
      key === "query" ? query : key === "release" ? () => undefined : Reflect.get(db, key),
  });
  // An ORM wraps the refusal in an error of its own, which does not say what to do.
  return work(view).finally(() => {
    hasEnded = true;
    if (refusal !== undefined) throw refusal;
  });
}

function tooLate(): RaftError {
  const text = "the connection is closed for the function of tx.prepare, which has ended";
  return new RaftError("RAFT_NOT_PREPARED", `${text}: await each query`);
}

/** `query` is SQL, or an object with SQL in `text`. */
function sqlIn(query: unknown): string {
  const sql = isObject(query) ? query["text"] : query;
  return typeof sql === "string" ? sql : "";
}

/** If `mayEscape` is true, both meanings of a backslash count. */
function refusalOf(sql: string, mayEscape: boolean): RaftError | undefined {
  const verbIn = (hasEscapes: boolean) => ENDS_TRANSACTION.exec(codeIn(sql, hasEscapes))?.[1];
  const verb = verbIn(false) ?? (mayEscape ? verbIn(true) : undefined);
  if (verb === undefined) return undefined;
  return new RaftError(
    "RAFT_NOT_PREPARED",
    `PostgreSQL has prepared nothing, because the function has tried to end the transaction with ${verb.toUpperCase()}, which was not sent. The connection is already in a transaction: do not call transaction() of an ORM, and use a savepoint to undo a part`,
  );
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
