/** The module of `commands.separate.test.ts`. */

import { defineModule, table } from "../../../dist/bundles/src/index.js";

export const counter = defineModule("counter", {
  tables: { counts: table() },
  commands: {
    add({ counts }, key, padding) {
      const count = (counts.get(key) ?? 0) + 1;
      counts.set(key, count);
      return { key, count, padding };
    },
  },
});
