/** The methods of `Client` for watches, caches and channels. */

import type { PlainValue, Plain } from "../../protocol/values.ts";
import { loadCache, type CacheOptions, type Cache } from "./cache.ts";
import type { ChannelOptions, Channel } from "./channels.ts";
import { watch, type WatchEvent, type WatchOptions } from "./watch.ts";
import { PARTS, type Parts } from "../../client/parts.ts";

export abstract class WatchMethods {
  /** @internal */
  abstract readonly [PARTS]: Parts;

  /**
   * Delivers the state of a key, or of all keys with a prefix, and then every change.
   *
   * ```ts
   * const config = new Map();
   * for await (const event of db.watch({ prefix: "config/", signal })) {
   *   if (event.type === "state") config.clear();
   *   for (const { type, key, value } of event.changes) {
   *     if (type === "put") config.set(key, value);
   *     else config.delete(key);                        // "delete" or "expire"
   *   }
   * }
   * ```
   *
   * The first event is the `state`, which includes all writes that were acknowledged before. Then each change arrives once and in log
   * order, and all changes of one log index are in one event. The watch moves to another member if its member fails, and waits as long as
   * there is no leader. After a long interruption or with a slow caller, the members may no longer have all missed changes. The watch then
   * delivers the state again, as it does after the cluster was replaced or rolled back. With `state: false`, state events are empty.
   *
   * The watch ends without an error when `signal` aborts or the client is closed. It throws `RAFT_INVALID_OPTION` for invalid options. It
   * fails like a read if all members refuse the client or no member has ever answered. It throws `RAFT_OVERLOADED` if the store keeps
   * changing faster than the client can read the state. If a client has more than 1,000 watches and caches, changes can be 10 seconds late.
   */
  watch(options: WatchOptions): AsyncIterableIterator<WatchEvent> {
    return watch(this[PARTS].calls, options);
  }

  /**
   * Resolves with a read-only `Map` of all keys with a prefix, which follows every change like a watch. While the cluster is
   * unavailable, the cache keeps its last values. Rejects like a read.
   */
  cache(options: CacheOptions): Promise<Cache> {
    return loadCache(this[PARTS].calls, this[PARTS].leases.settings.logger, options);
  }

  /** Returns a channel, which sends messages to all processes. Its name has 1 to 256 characters. Throws `RAFT_INVALID_OPTION`. */
  channel<Data extends Plain<Data> = PlainValue>(
    name: string,
    options: ChannelOptions = {},
  ): Channel<Data> {
    return this[PARTS].channels.open(name, options);
  }
}
