/** The store for express-session and @fastify/session. A request that changes nothing usually writes nothing, and no request undoes a logout. */

import { systemClock, type Clock } from "../../raft/interfaces/clock.ts";
import { checkOptions, integer } from "../../raft/util/check-options.ts";
import { isObject } from "../../raft/util/objects.ts";
import { partsOf, type Client } from "../../store/client/client.ts";
import { DAY_MS, keyFor, nameRule, ttlOf, ttlRule } from "./keys.ts";
import { Order } from "./order.ts";

/** Options for `sessionStore`. */
export interface SessionStoreOptions {
  /** A name that separates this service's sessions from those of other services. The keys are `_sessions/NAME/ID`. Default `"default"`. */
  readonly name?: string | undefined;
  /** Lifetime in milliseconds of a session whose cookie has no expiry date. Default 86,400,000 (a day). */
  readonly ttlMs?: number | undefined;
  /**
   * Minimum time in milliseconds between two renewals of a session, capped at a tenth of the session's lifetime. An idle session can expire
   * up to this long before its cookie does. Default 60,000.
   */
  readonly touchAfterMs?: number | undefined;
}

type Callback<Value = void> = (error: unknown, value?: Value) => void;

/**
 * The methods that the session libraries call. Each method passes read and write errors to its callback. Only the library knows the type of
 * a session.
 */
export interface SessionStore {
  get(id: string, callback: Callback<never>): void;
  set(id: string, session: object, callback?: Callback): void;
  /** Like `set`, for @fastify/session 11.2. Fails with the code `ENOENT` if the stored session is missing or has another generation. */
  compareAndSet(id: string, generation: string, session: object, callback?: Callback): void;
  touch(id: string, session: object, callback?: Callback): void;
  destroy(id: string, callback?: Callback): void;
  /** Passes all sessions to `callback`, each with its `id`. Like `length`, this method reads every stored session. */
  all(callback: Callback<never[]>): void;
  length(callback: Callback<number>): void;
  clear(callback?: Callback): void;
}

/**
 * Returns a store for express-session. Pass the express-session module as the second argument. Throws `RAFT_INVALID_OPTION`.
 *
 * ```ts
 * app.use(session({ store: sessionStore(db, session), secret, resave: false, saveUninitialized: false }));
 * ```
 */
export function sessionStore<Base>(
  db: Client,
  library: { readonly Store: abstract new () => Base },
  options?: SessionStoreOptions,
): Base & SessionStore;
/** Returns a store for @fastify/session. Throws `RAFT_INVALID_OPTION`. */
export function sessionStore(db: Client, options?: SessionStoreOptions): SessionStore;
export function sessionStore(db: Client, second?: object, third?: object): SessionStore {
  const { Store } = Object(second) as { Store?: new () => object };
  const sessions = new Sessions(db, (Store === undefined ? second : third) ?? {});
  const methods: SessionStore = {
    get: (id, callback) => answer(sessions.get(id) as Promise<never>, callback),
    set: (id, session, callback) => answer(sessions.set(id, session), callback),
    compareAndSet: (id, generation, session, callback) =>
      answer(sessions.compareAndSet(id, generation, session), callback),
    touch: (id, session, callback) => answer(sessions.touch(id, session), callback),
    destroy: (id, callback) => answer(sessions.destroy(id), callback),
    all: (callback) => answer(sessions.all() as Promise<never[]>, callback),
    length: (callback) => answer(sessions.count(), callback),
    clear: (callback) => answer(sessions.clear(), callback),
  };
  return Store === undefined ? methods : Object.assign(new Store(), methods);
}

/** Passes a result to `callback`. The callback runs outside the promise chain, so its exceptions do not count as store errors. */
function answer<Value>(call: Promise<Value>, callback: Callback<Value> = () => undefined): void {
  call.then(
    (value) => process.nextTick(callback, null, value),
    (error: unknown) => process.nextTick(callback, error),
  );
}

interface Session {
  cookie?: { expires?: Date | string | false | null; originalMaxAge?: number | null };
  /**
   * Marks a session that was loaded from the store. Both libraries copy this field to the request's session. It is the only way to
   * distinguish a new session from a loaded session that has since ended.
   */
  quorate?: unknown;
  __fastifySessionMetadata?: { generation?: string };
}

/** The state of a session at the time a request loaded it. This object is omitted from JSON, and logs never show the session id. */
class Loaded {
  readonly #id: string;
  /** The session's text as it was loaded, or `undefined` after a write. */
  #text: string | undefined;
  /** The end of the lifetime, by the clock of the client. */
  readonly endsAt: number;

  constructor(id: string, text: string, endsAt: number) {
    this.#id = id;
    this.#text = text;
    this.endsAt = endsAt;
  }

  /** Returns the session's loaded state if it belongs to `id`. After a login, a session can have fields copied from another session. */
  static of({ quorate }: Session, id: string): Loaded | undefined {
    return isObject(quorate) && #id in quorate && quorate.#id === id ? quorate : undefined;
  }

  /** Returns whether the session has changed and must be written. Once the result is true, it stays true. */
  isChangedBy(text: string): boolean {
    if (text !== this.#text) this.#text = undefined;
    return this.#text === undefined;
  }

  toJSON(): undefined {
    return undefined;
  }
}

class Sessions {
  readonly #db: Client;
  readonly #clock: Clock;
  readonly #order: Order;
  readonly #prefix: string;
  readonly #ttlMs: number;
  readonly #touchAfterMs: number;
  /** The renewals in flight, by key. */
  readonly #renewing = new Map<string, Promise<void>>();
  /** The id under which each new session was stored. Its request can save it again after a logout. */
  readonly #created = new WeakMap<Session, string>();

  constructor(db: Client, options: SessionStoreOptions) {
    checkOptions(options, { name: nameRule, ttlMs: ttlRule, touchAfterMs: integer(0) });
    this.#db = db;
    this.#clock = partsOf(db).calls.settings.clock;
    this.#order = new Order(partsOf(db).calls.settings);
    this.#prefix = `_sessions/${options.name ?? "default"}/`;
    this.#ttlMs = options.ttlMs ?? DAY_MS;
    this.#touchAfterMs = options.touchAfterMs ?? 60_000;
  }

  async get(id: string): Promise<Session | null> {
    const key = this.#prefix + keyFor(id);
    const { value, expiresInMs } = await this.#read(key);
    if (typeof value !== "string" || expiresInMs === undefined) return null;
    return this.#load(id, value, expiresInMs);
  }

  async set(id: string, session: Session): Promise<void> {
    const [key, value] = [this.#prefix + keyFor(id), textOf(session)];
    const [loaded, ttlMs] = [Loaded.of(session, id), this.#lifetimeOf(session)];
    if (ttlMs <= 0) return await this.destroy(id);
    if (loaded?.isChangedBy(value) === false) return await this.touch(id, session);
    const when = [{ key, expected: { type: "absent" } }] as const;
    const update = { when, then: [], else: [{ type: "put", key, value, ttlMs }] } as const;
    await this.#order.run(key, "write", async (limit) => {
      if (loaded === undefined && this.#created.get(session) !== id) {
        await this.#db.put(key, value, { ...limit, ttlMs });
        this.#created.set(session, id);
      } else await this.#db.transaction(update, limit);
    });
  }

  async compareAndSet(id: string, generation: string, session: Session): Promise<void> {
    const [key, value] = [this.#prefix + keyFor(id), textOf(session)];
    if (Loaded.of(session, id)?.isChangedBy(value) === false) {
      checkGeneration((await this.#read(key)).value, id, generation);
      return await this.touch(id, session);
    }
    const ttlMs = this.#lifetimeOf(session);
    await this.#order.run(key, "write", (limit) =>
      this.#db.transaction(async (tx) => {
        checkGeneration(await tx.get(key), id, generation);
        if (ttlMs > 0) tx.put(key, value, { ttlMs });
        else tx.delete(key);
      }, limit),
    );
  }

  /** Renews a session's lifetime. Never writes the data, because a slow request could then restore the session after a logout. */
  async touch(id: string, session: Session): Promise<void> {
    const [loaded, ttlMs] = [Loaded.of(session, id), this.#lifetimeOf(session)];
    if (ttlMs <= 0) return await this.destroy(id);
    if (loaded !== undefined && !this.#isDue(loaded.endsAt - this.#clock.now(), ttlMs)) return;
    const key = this.#prefix + keyFor(id);
    const renewal =
      this.#renewing.get(key) ?? this.#renew(key, ttlMs).finally(() => this.#renewing.delete(key));
    this.#renewing.set(key, renewal);
    await renewal;
  }

  async destroy(id: string): Promise<void> {
    const key = this.#prefix + keyFor(id);
    await this.#order.run(key, "write", (limit) => this.#db.delete(key, limit));
  }

  async all(): Promise<Session[]> {
    await this.#order.idle();
    const sessions = [];
    for await (const { key, value, expiresInMs = 0 } of this.#db.scan({ prefix: this.#prefix })) {
      const id = key.slice(this.#prefix.length);
      sessions.push({ ...this.#load(id, value as string, expiresInMs), id });
    }
    return sessions;
  }

  async count(): Promise<number> {
    await this.#order.idle();
    let count = 0;
    for (const entries = this.#db.scan({ prefix: this.#prefix }); !(await entries.next()).done;)
      count += 1;
    return count;
  }

  async clear(): Promise<void> {
    // Later calls do not wait, because the deletion of many sessions takes long.
    await this.#order.idle();
    await this.#db.deletePrefix(this.#prefix);
  }

  #read(key: string): ReturnType<Client["get"]> {
    return this.#order.run(key, "read", (limit) => this.#db.get(key, limit));
  }

  /** Parses a stored session, and marks it as loaded. */
  #load(id: string, text: string, restMs: number): Session {
    const session = JSON.parse(text) as Required<Session>;
    const { cookie } = session;
    // @fastify/session compares this with its own clock.
    cookie.expires = cookie.expires ? new Date(systemClock.wallTime() + restMs).toJSON() : null;
    session.quorate = new Loaded(id, text, this.#clock.now() + restMs);
    return session;
  }

  /** Renews the key if a renewal is still due. Reads the key first, because another request may have renewed it in the meantime. */
  async #renew(key: string, ttlMs: number): Promise<void> {
    const { value, expiresInMs = 0 } = await this.#db.get(key);
    if (value !== undefined && this.#isDue(expiresInMs, ttlMs)) await this.#db.expire(key, ttlMs);
  }

  #isDue(restMs: number, ttlMs: number): boolean {
    return Math.abs(ttlMs - restMs) >= Math.min(this.#touchAfterMs, ttlMs / 10);
  }

  #lifetimeOf({ cookie }: Session): number {
    // With `false`, a cookie of express-session has no end.
    const restMs = new Date(cookie?.expires || NaN).getTime() - systemClock.wallTime();
    return Number.isNaN(restMs) ? this.#ttlMs : ttlOf(restMs);
  }
}

/** Throws `ENOENT` unless the stored session has the expected generation, as the README of @fastify/session specifies. */
function checkGeneration(text: unknown, id: string, expected: string): void {
  if (typeof text === "string") {
    const { __fastifySessionMetadata: metadata } = JSON.parse(text) as Session;
    if ((metadata?.generation ?? id) === expected) return;
  }
  throw Object.assign(new Error("the session has ended, or was regenerated"), { code: "ENOENT" });
}

/**
 * Serializes a session without the cookie's expiry date, which changes with each request. The text only says whether the cookie expires,
 * and the key's lifetime says when.
 */
function textOf(session: Session): string {
  const cookie = JSON.parse(JSON.stringify(session.cookie ?? {})) as Required<Session>["cookie"];
  const ageMs = cookie.originalMaxAge;
  // express-session 1.19 computes this from two readings of the clock in each request, so it can lose a millisecond.
  const originalMaxAge = (ageMs && Math.round(ageMs / 100) * 100) || ageMs;
  const times = { expires: Boolean(cookie.expires), originalMaxAge, originalExpires: undefined };
  return JSON.stringify({ ...session, quorate: undefined, cookie: { ...cookie, ...times } });
}
