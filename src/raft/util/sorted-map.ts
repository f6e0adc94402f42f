/** The B+ tree of the package `sorted-btree`, loaded in a way that works in all runtimes, test runners and bundlers. */

import imported from "sorted-btree";

type Constructor = typeof imported.default;

export type SortedMap<Key, Value> = InstanceType<typeof imported.default<Key, Value>>;

// The package is CommonJS with `__esModule`. Node imports all of its exports as the default, but Bun and vitest only the class.
const loaded = imported as { readonly default: Constructor } | Constructor;

export const SortedMap: Constructor = typeof loaded === "function" ? loaded : loaded.default;
