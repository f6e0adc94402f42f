/** Two versions of a module. The new code reads both shapes of the total, and writes one that the old code takes for 0. */

import { defineModule, table } from "../../../src/index.ts";

type Total = number | { cents: number };

export function oldBilling(version?: number) {
  return billing(
    version,
    "old",
    (total) => (typeof total === "number" ? total : 0),
    (cents) => cents,
  );
}

const centsIn = (total: Total): number => (typeof total === "number" ? total : total.cents);

export function newBilling(version?: number) {
  return billing(version, "new", centsIn, (cents) => ({ cents }));
}

function billing(
  version: number | undefined,
  code: string,
  read: (total: Total) => number,
  write: (cents: number) => Total,
) {
  return defineModule("billing", {
    version,
    tables: { totals: table<Total>() },
    commands: {
      add({ totals }, cents: number) {
        const total = read(totals.get("all") ?? 0) + cents;
        totals.set("all", write(total));
        return total;
      },
    },
    queries: { total: ({ totals }) => ({ total: read(totals.get("all") ?? 0), code }) },
  });
}
