/** A module whose commands and queries read and write as much as they are told to. Uses the built package. */

import { defineModule, table } from "../../../dist/bundles/src/index.js";

function read({ values }, first, count) {
  return Array.from({ length: count }, (_, n) => values.get(String(first + n)));
}

export const greedy = defineModule("greedy", {
  tables: { values: table() },
  commands: {
    take: (context, first, count) => read(context, first, count)[0],
    fill({ values }, first, count) {
      for (let n = 0; n < count; n += 1) values.set(String(first + n), "v".repeat(2 ** 20));
    },
  },
  queries: {
    look: (context, first, count) => read(context, first, count)[0],
    scan: async ({ values }, limit) => (await values.range({ limit })).entries[0]?.value,
    async scanLater({ values }, delayMs) {
      await new Promise((resolve) => setTimeout(resolve, delayMs));
      const { entries } = await values.range();
      await new Promise((resolve) => setTimeout(resolve, delayMs));
      return entries.length;
    },
  },
});
