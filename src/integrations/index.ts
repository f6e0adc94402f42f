/** Exports of `quorate/integrations`, which connect a cluster to other software: libraries that expect Redis, HTTP, Prometheus, and databases. */

export * from "../store/adapters/index.ts";
export * from "../store/http/index.ts";
export * from "../store/metrics/index.ts";
export * from "../store/two-phase/index.ts";
