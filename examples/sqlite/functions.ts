/** Replaces the SQL functions that read the clock, the time zone or random numbers. This also reaches defaults, triggers and views. */

import { createHash, randomUUID } from "node:crypto";
import Database from "better-sqlite3";

/** The date (milliseconds since 1970) and the random seed of a command. The caller chooses them. */
export interface Stamp {
  readonly now: number;
  readonly seed: string;
}

export const newStamp = (): Stamp => ({ now: Date.now(), seed: randomUUID() });

/** An error that is the same on every member, and fails only its call. */
export class Refusal extends Error {
  readonly code = "REFUSED";
}

const MAX_RANDOM_BYTES = 1024 * 1024;
const DATE_FUNCTIONS = ["date", "time", "datetime", "julianday", "unixepoch", "strftime", "timediff"];
/** SQLite reads a text only up to its first zero byte. */
const READS_CLOCK_OR_ZONE = /^(now|subsec|subsecond|localtime|utc)(\0|$)/i;

/** A connection that still has the original functions. */
const original = new Database(":memory:").defaultSafeIntegers();

/** Replaces the functions of `db`. Returns a function that sets the stamp for the next statements. */
export function replaceFunctions(db: Database.Database): (stamp: Stamp) => void {
  let stamp: Stamp = { now: 0, seed: "" };
  let draws = 0;

  const draw = (outputLength: number) => createHash("shake256", { outputLength }).update(`${draws++} ${stamp.seed}`).digest();
  db.function("random", () => draw(8).readBigInt64BE());
  db.function("randomblob", (length: unknown) => {
    if (Number(length) > MAX_RANDOM_BYTES) throw new Refusal(`randomblob gives at most ${MAX_RANDOM_BYTES} bytes`);
    return draw(Math.max(1, Math.trunc(Number(length)) || 1));
  });

  const timestamp = () => new Date(stamp.now).toISOString().slice(0, 19).replace("T", " ");
  db.function("current_timestamp", timestamp);
  db.function("current_date", () => timestamp().slice(0, 10));
  db.function("current_time", () => timestamp().slice(11));

  for (const name of DATE_FUNCTIONS) {
    // Without `deterministic`, a schema with such a function in an index or a generated column counts as corrupt.
    db.function(name, { varargs: true, deterministic: true, safeIntegers: true }, (...args: unknown[]) => {
      // The arguments can come from data, so a check of the statement is not enough.
      if (args.length < (name === "strftime" ? 2 : 1) || args.some((each) => READS_CLOCK_OR_ZONE.test(String(each))))
        throw new Refusal(`${name}() must not read the clock or the time zone; pass CURRENT_TIMESTAMP`);
      return original
        .prepare(`SELECT ${name}(${args.map(() => "?").join()})`)
        .pluck()
        .get(args);
    });
  }

  return (next) => void ([stamp, draws] = [next, 0]);
}
