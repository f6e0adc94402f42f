/** The store for express-rate-limit. Each client has one counter, which expires at the end of its window. */

import { rejection } from "../../raft/errors.ts";
import { systemClock } from "../../raft/interfaces/clock.ts";
import {
  checkOptions,
  integer,
  milliseconds,
  throwIfInvalid,
} from "../../raft/util/check-options.ts";
import { partsOf, type Client } from "../../store/client/client.ts";
import { numberIn, type Transaction } from "../../store/keys/client/keys.ts";
import type { KeyOperationResult } from "../../store/protocol/results.ts";
import type { PlainValue } from "../../store/protocol/values.ts";
import { keyFor, nameRule, ttlOf } from "./keys.ts";

/** Maximum number of blocked keys, and of windows, that a store remembers. */
const MAX_REMEMBERED = 10_000;

/**
 * The increments of a transaction that subtracts 1 from a counter, without a read or a retry. If the counter becomes negative, the second
 * increment exceeds the range of safe integers, which aborts the whole transaction.
 */
const DECREMENT = [-1, -Number.MAX_SAFE_INTEGER, Number.MAX_SAFE_INTEGER];

/** Options for `rateLimitStore`. */
export interface RateLimitStoreOptions {
  /**
   * The same `limit` that you pass to express-rate-limit. If this option is set, this process remembers up to 10,000 blocked keys until
   * their windows end, so a flood of requests causes no writes. This process does not notice if another process resets a remembered key or
   * lowers its count. The count of such a key is an estimate. The option has no effect if the `limit` of the limiter is a function.
   */
  readonly limit?: number | undefined;
  /** Time limit of a call in milliseconds. After a timeout, the limiter's `passOnStoreError` option applies. Default 1,000. */
  readonly timeoutMs?: number | undefined;
}

interface Hits {
  totalHits: number;
  resetTime: Date;
}

/** The methods that express-rate-limit calls. They reject with the same errors as the reads and writes of `Client`. */
export interface RateLimitStore {
  readonly prefix: string;
  init(options: { readonly windowMs: number; readonly limit?: unknown }): void;
  get(key: string): Promise<Hits | undefined>;
  increment(key: string): Promise<Hits>;
  /**
   * Subtracts 1 from a counter, but only in the window in which this store has last counted the key. The store remembers that window for
   * the last 10,000 keys. Never creates a counter and never makes it negative.
   */
  decrement(key: string): Promise<void>;
  resetKey(key: string): Promise<void>;
  resetAll(): Promise<void>;
}

interface Blocked {
  readonly hits: number;
  /** The end of the window, by the clock of the client. */
  readonly until: number;
  /** Number of requests that only this process has counted, because the key was already blocked. */
  uncounted: number;
}

/**
 * Returns a store for one limiter of express-rate-limit. Processes that use the same `name` share their counters, which are stored under
 * `_limits/NAME/KEY`. A second key, `_limits/+NAME/KEY`, identifies the window. Throws `RAFT_INVALID_OPTION`.
 *
 * ```ts
 * app.use(rateLimit({ store: rateLimitStore(db, "login"), windowMs: 60_000, limit: 20 }));
 * ```
 */
export function rateLimitStore(
  db: Client,
  name: string,
  options: RateLimitStoreOptions = {},
): RateLimitStore {
  throwIfInvalid(nameRule("the name of a rate limit", name));
  checkOptions(options, { limit: integer(0), timeoutMs: milliseconds });
  const { timeoutMs = 1000 } = options;
  const { clock } = partsOf(db).calls.settings;
  const prefix = `_limits/${name}/`;
  const blocked = new Map<string, Blocked>();
  // The window in which this store has last counted each key.
  const windows = new Map<string, number>();
  let [ttlMs, limit] = [60_000, options.limit ?? Infinity];
  const hitIfBlocked = (key: string): Hits | undefined => {
    const known = blocked.get(key);
    if (known !== undefined && clock.now() < known.until)
      return hitsOf(known.hits + (known.uncounted += 1), known.until - clock.now());
    blocked.delete(key);
    return undefined;
  };
  const hit = async (key: string): Promise<Hits> => {
    const sentAt = clock.now();
    const { hits, restMs, window } = await count(db, key, ttlMs, timeoutMs);
    remember(windows, key, window);
    // The window ends no earlier, however late the answer is. The limiter relies on that when it decides whether to decrement.
    const until = sentAt + restMs;
    if (hits > limit && !blocked.has(key)) remember(blocked, key, { hits, until, uncounted: 0 });
    return hitsOf(hits, until - clock.now());
  };
  return {
    prefix,
    init({ windowMs, limit: given = 0 }) {
      ttlMs = ttlOf(windowMs);
      // Below the limit of the limiter, requests would pass without being counted.
      limit = Math.max(limit, typeof given === "number" ? given : Infinity);
    },
    async get(given) {
      const { value, expiresInMs = ttlMs } = await db.get(prefix + keyFor(given), { timeoutMs });
      return typeof value === "number" ? hitsOf(value, expiresInMs) : undefined;
    },
    async increment(given) {
      const key = prefix + keyFor(given);
      try {
        return hitIfBlocked(key) ?? (await hit(key));
      } catch (error) {
        // The last requests of a burst can time out, and must not pass because of that.
        const hits = hitIfBlocked(key);
        if (hits === undefined) throw error;
        return hits;
      }
    },
    async decrement(given) {
      const key = prefix + keyFor(given);
      const known = blocked.get(key);
      if (known !== undefined && known.uncounted > 0) return void (known.uncounted -= 1);
      blocked.delete(key);
      const window = windows.get(key);
      if (window !== undefined) await db.transaction(decrementOf(key, window), { timeoutMs });
    },
    async resetKey(given) {
      const key = prefix + keyFor(given);
      await db.delete(key, { timeoutMs });
      blocked.delete(key);
    },
    async resetAll() {
      await db.deletePrefix(prefix);
      blocked.clear();
    },
  };
}

/** Counts a request. The first one of a window also writes a second key, whose log index then identifies the `window`. */
async function count(db: Client, key: string, ttlMs: number, timeoutMs: number) {
  const increment = { type: "increment", key, by: 1, ttlMs } as const;
  const when = [{ key, expected: { type: "absent" } }] as const;
  const then = [increment, { type: "put", key: markOf(key), value: "", ttlMs }] as const;
  const otherwise = [increment, { type: "get", key: markOf(key) }] as const;
  const answer = await db.transaction({ when, then, else: otherwise }, { timeoutMs });
  if (answer.status === "aborted")
    throw rejection("RAFT_INVALID_COMMAND", `another program has written the key ${key}`);
  const [counter, mark] = answer.results as KeyOperationResult<PlainValue>[];
  const window = mark?.previous?.modifiedIndex ?? answer.index;
  return { hits: numberIn(counter?.previous) + 1, restMs: counter?.expiresInMs ?? ttlMs, window };
}

function decrementOf(key: string, window: number): Transaction {
  const when = [{ key: markOf(key), expected: { type: "index", modifiedIndex: window } }] as const;
  return { when, then: DECREMENT.map((by) => ({ type: "increment", key, by })) };
}

/** Returns `_limits/+NAME/KEY`. No counter has such a key, because a name cannot contain a "+". */
function markOf(key: string): string {
  return key.replace("/", "/+");
}

/** Sets an entry, and forgets the oldest one if there are too many. */
function remember<Value>(map: Map<string, Value>, key: string, value: Value): void {
  map.delete(key);
  if (map.set(key, value).size > MAX_REMEMBERED) map.delete(map.keys().next().value as string);
}

/** Builds the result for the limiter. `resetTime` uses the local clock, as the limiter does, so clock skew cannot affect `Retry-After`. */
function hitsOf(totalHits: number, restMs: number): Hits {
  return { totalHits, resetTime: new Date(systemClock.wallTime() + restMs) };
}
