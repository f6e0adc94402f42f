/** Exports of `quorate/integrations`, which connect a cluster to other software: libraries that expect Redis, HTTP, Prometheus, and databases. */

export * from "./adapters/index.ts";
export * from "./http/index.ts";
export * from "../store/metrics/index.ts";
export * from "./two-phase/index.ts";
