/** Stores for libraries that usually keep their data in Redis. See docs/guides/coming-from-elsewhere.md. */

export { keyvStore } from "./keyv.ts";
export type { KeyvStore, KeyvStoreOptions } from "./keyv.ts";
export { rateLimitStore } from "./rate-limit.ts";
export type { RateLimitStore, RateLimitStoreOptions } from "./rate-limit.ts";
export { sessionStore } from "./sessions.ts";
export type { SessionStore, SessionStoreOptions } from "./sessions.ts";
export { socketIoAdapter } from "./socket-io.ts";
export type { SocketIoAdapterOptions } from "./socket-io.ts";
