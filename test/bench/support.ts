/** Made-up results for tests. */

import type { Figure, Results } from "../../bench/results.ts";

export function figure(over: Partial<Figure>): Figure {
  return {
    section: "writes",
    system: "quorate",
    what: "writes/s",
    load: { count: 64, unit: "clients" },
    clusters: [[1000]],
    ...over,
  };
}

export function results(over: Partial<Results>): Results {
  return {
    host: "2 cores",
    versions: { Node: "20.0.0" },
    command: "npm run bench",
    tookMs: 60_000,
    wasWarm: true,
    quietness: { syncMs: 0.1, othersShare: 0.02 },
    absent: [],
    errors: [],
    figures: [],
    distributions: [],
    failures: [],
    ...over,
  };
}
