/** The store for Keyv 5 and 6, and so for cache-manager. */

import type { CallOptions } from "../../raft/client/options.ts";
import { RaftError } from "../../raft/errors.ts";
import { systemClock } from "../../raft/interfaces/clock.ts";
import { checkOptions } from "../../raft/util/check-options.ts";
import { Permits } from "../../raft/util/permits.ts";
import { Scope } from "../../raft/util/scope.ts";
import { partsOf, type Client } from "../../store/client/client.ts";
import { DAY_MS, keyFor, nameRule, ttlOf, ttlRule } from "./keys.ts";
import { Order } from "./order.ts";

/** Time in milliseconds by which an entry is hidden before it expires. The margin is at most a tenth of the entry's lifetime. */
const MARGIN_MS = 50;

/** The share of the client's `maxPending` that batches may use. The rest stays free for the service's other calls. */
const BATCH_SHARE = 0.1;

/** Options for `keyvStore`. */
export interface KeyvStoreOptions {
  /**
   * A name that separates this service's entries from those of other services. The keys are `_keyv/NAME/NAMESPACE/KEY`. Default
   * `"default"`.
   */
  readonly name?: string | undefined;
  /** Lifetime in milliseconds of entries that have no TTL, because the store never evicts anything. Default 86,400,000 (a day). */
  readonly ttlMs?: number | undefined;
}

/**
 * The main methods that Keyv calls. Calls for the same key take effect in their order. They reject with the same errors as the reads and
 * writes of `Client`.
 */
export interface KeyvStore {
  readonly opts: { readonly dialect: string };
  namespace?: string | undefined;
  get<Value>(key: string): Promise<Value | undefined>;
  /** Stores a value of at most 1 MiB as JSON text. A `ttl` of 0 is the same as no `ttl`. */
  set(key: string, value: unknown, ttl?: number): Promise<void>;
  delete(key: string): Promise<boolean>;
  /** Deletes the entries of the `namespace`. */
  clear(): Promise<void>;
  iterator<Value>(namespace?: string): AsyncGenerator<(string | Awaited<Value>)[], void>;
  /** Does nothing, because the store emits no events. */
  on(): KeyvStore;
}

interface Item {
  readonly key: string;
  readonly value: unknown;
  readonly ttl?: number | undefined;
}

/** Makes a call of the client, now or when there is room for it. */
type Send = <Result>(call: () => Promise<Result>) => Promise<Result>;

const atOnce: Send = (call) => call();

interface Entry {
  readonly value: unknown;
  /** The key that Keyv passed. Set only if the entry is stored under a different key. */
  readonly key?: string | undefined;
  /**
   * Time after which the adapter hides the entry from Keyv. If Keyv saw an expired entry, it would delete the key, even if another
   * process had just stored a new value there.
   */
  readonly hiddenAt?: number | undefined;
}

/**
 * Returns a store for one instance of Keyv. Throws `RAFT_INVALID_OPTION`.
 *
 * ```ts
 * const cache = new Keyv({ store: keyvStore(db) });
 * ```
 */
export function keyvStore(db: Client, options: KeyvStoreOptions = {}): KeyvStore {
  const { settings } = partsOf(db).calls;
  const order = new Order(settings);
  checkOptions(options, { name: nameRule, ttlMs: ttlRule });
  const { name = "default", ttlMs = DAY_MS } = options;
  // Keyv 6, and Keyv 5 with `useKeyPrefix: false`, leave the namespace to the store.
  const prefixOf = (namespace = store.namespace ?? ""): string =>
    `_keyv/${name}/${keyFor(namespace.replaceAll(/[%/]/g, encodeURIComponent))}/`;
  const read = (given: string, send: Send = atOnce): Promise<Entry | undefined> => {
    const key = prefixOf() + keyFor(given);
    return order.run(key, "read", async (limit) =>
      visible((await send(() => db.get(key, limit))).value),
    );
  };
  const remove = async (given: string, send: Send = atOnce): Promise<boolean> => {
    const key = prefixOf() + keyFor(given);
    const call = (limit?: CallOptions) => send(() => db.delete(key, { ...limit, previous: true }));
    return visible((await order.run(key, "write", call)).previous?.value) !== undefined;
  };
  const write = async (
    { key: given, value, ttl = 0 }: Item,
    send: Send = atOnce,
  ): Promise<void> => {
    if (ttl < 0) {
      await remove(given, send);
      return;
    }
    const [short, lifetimeMs] = [keyFor(given), ttl ? ttlOf(ttl) : undefined];
    const visibleMs = lifetimeMs && lifetimeMs - Math.min(MARGIN_MS, lifetimeMs / 10);
    const hiddenAt = visibleMs && systemClock.wallTime() + visibleMs;
    const entry: Entry = { value, key: short === given ? undefined : given, hiddenAt };
    const [key, expiry] = [prefixOf() + short, { ttlMs: lifetimeMs ?? ttlMs }];
    await order.run(key, "write", (limit) =>
      send(() => db.put(key, entry, { ...limit, ...expiry })),
    );
  };
  const permits = new Permits(Math.ceil(settings.maxPending * BATCH_SHARE));
  /** Gives each item of a batch its place in the order at once, but sends only some at a time. Ends at the first failure, or if none ends in time. */
  const each = async <Given, Result>(
    items: Given[],
    run: (item: Given, send: Send) => Promise<Result>,
  ) => {
    using batch = new Scope(settings.clock);
    const renew = (): void => {
      if (!batch.hasEnded) batch.endAfter(settings.timeoutMs, noProgress);
    };
    const send: Send = (call) => permits.run(batch, () => call().finally(renew));
    renew();
    return await Promise.all(items.map((item) => run(item, send))).finally(() => batch.end());
  };
  let isKeyv6 = false;
  const store: KeyvStore = {
    // Keyv 5 iterates only over the stores of a few databases.
    opts: { dialect: "etcd" },
    namespace: undefined,
    get: async <Value>(key: string) => (await read(key))?.value as Value | undefined,
    set: (key, value, ttl) => write({ key, value, ttl }),
    delete: (key) => remove(key),
    async clear() {
      const prefix = prefixOf();
      await order.runAlone(() => db.deletePrefix(prefix));
    },
    async *iterator<Value>(namespace?: string) {
      const prefix = prefixOf(namespace);
      await order.idle();
      for await (const { key, value } of db.scan({ prefix })) {
        const entry = visible(value);
        if (entry !== undefined)
          yield [entry.key ?? key.slice(prefix.length), entry.value as Awaited<Value>];
      }
    },
    on: () => store,
  };
  // Keyv 6 tells a store its namespace only if the store has that field and these methods.
  Object.assign(store, {
    has: async (key: string) => (await read(key)) !== undefined,
    hasMany: async (keys: string[]) => (await each(keys, read)).map((entry) => entry !== undefined),
    getMany: async (keys: string[]) => (await each(keys, read)).map((entry) => entry?.value),
    setMany: async (items: Item[]) => (await each(items, write)).map(() => true),
    async deleteMany(keys: string[]) {
      const results = await each(keys, remove);
      return isKeyv6 ? results : results.every(Boolean);
    },
  });
  // The versions expect different results from `deleteMany`, and only Keyv 6 reads this property.
  return Object.defineProperty(store, "capabilities", { get: () => void (isKeyv6 = true) });
}

function noProgress(): RaftError {
  return new RaftError("RAFT_TIMEOUT", "no call of the batch has ended in time", {
    outcome: "unknown",
  });
}

function visible(value: unknown): Entry | undefined {
  const entry = value as Entry | undefined;
  return systemClock.wallTime() < (entry?.hiddenAt ?? Infinity) ? entry : undefined;
}
