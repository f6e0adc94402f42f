/** Exports of `quorate/kv`: the store as the state machine of your own `RaftNode`. Most services call `embed` instead. */

export type { KvResult } from "../protocol/commands.ts";
export type { KvQuery } from "../protocol/keys.ts";
export type { KvAnswer } from "../protocol/results.ts";
export { kvStore } from "./kv-store.ts";
export type { KvStore, KvStoreOptions } from "./kv-store.ts";
