/** Exports of `quorate/kv`: the store as the state machine of your own `RaftNode`. Most services call `embed` instead. */

export type { StoreResult } from "../protocol/commands.ts";
export type { KeyQuery } from "../protocol/keys.ts";
export type { KeyAnswer } from "../protocol/results.ts";
export { kvStore } from "./kv-store.ts";
export type { StoreParts, StoreOptions } from "./kv-store.ts";
