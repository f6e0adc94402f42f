/** The store for Keyv 5, and so for cache-manager. */

import { systemClock } from "../../raft/interfaces/clock.ts";
import { checkOptions } from "../../raft/util/check-options.ts";
import { partsOf } from "../client/client.ts";
import type { KvClient } from "../client/client.ts";
import { DAY_MS, keyFor, nameRule, ttlOf, ttlRule } from "./keys.ts";

/** Time in milliseconds by which an entry is hidden before it expires. The margin is at most a tenth of the entry's lifetime. */
const MARGIN_MS = 50;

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

/** The methods that Keyv calls. They reject with the same errors as the reads and writes of `KvClient`. */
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
export function keyvStore(db: KvClient, options: KeyvStoreOptions = {}): KeyvStore {
  partsOf(db);
  checkOptions(options, { name: nameRule, ttlMs: ttlRule });
  const { name = "default", ttlMs = DAY_MS } = options;
  // With `useKeyPrefix: false`, Keyv leaves the namespace to the store.
  const prefixOf = (namespace = store.namespace ?? ""): string =>
    `_keyv/${name}/${keyFor(namespace.replaceAll(/[%/]/g, encodeURIComponent))}/`;
  const store: KeyvStore = {
    // Keyv iterates only over the stores of a few databases.
    opts: { dialect: "etcd" },
    async get<Value>(key: string) {
      return visible((await db.get(prefixOf() + keyFor(key))).value)?.value as Value | undefined;
    },
    async set(given, value, ttl = 0) {
      if (ttl < 0) return void (await store.delete(given));
      const [key, lifetimeMs] = [keyFor(given), ttl ? ttlOf(ttl) : undefined];
      const visibleMs = lifetimeMs && lifetimeMs - Math.min(MARGIN_MS, lifetimeMs / 10);
      const hiddenAt = visibleMs && systemClock.wallTime() + visibleMs;
      const entry: Entry = { value, key: key === given ? undefined : given, hiddenAt };
      await db.put(prefixOf() + key, entry, { ttlMs: lifetimeMs ?? ttlMs });
    },
    async delete(key) {
      const { previous } = await db.delete(prefixOf() + keyFor(key), { previous: true });
      return visible(previous?.value) !== undefined;
    },
    clear: async () => void (await db.deletePrefix(prefixOf())),
    async *iterator<Value>(namespace?: string) {
      const prefix = prefixOf(namespace);
      for await (const { key, value } of db.scan({ prefix })) {
        const entry = visible(value);
        if (entry !== undefined)
          yield [entry.key ?? key.slice(prefix.length), entry.value as Awaited<Value>];
      }
    },
    on: () => store,
  };
  return store;
}

function visible(value: unknown): Entry | undefined {
  const entry = value as Entry | undefined;
  return systemClock.wallTime() < (entry?.hiddenAt ?? Infinity) ? entry : undefined;
}
