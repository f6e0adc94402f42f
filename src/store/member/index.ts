/** Exports of `quorate/store/state-machine`: the store as the state machine of your own `RaftNode`. Most services call `embed` instead. */

export { kvStore } from "./kv-store.ts";
export type { StoreParts, StoreOptions } from "./kv-store.ts";
