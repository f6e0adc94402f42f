/** The machine of the section `embedding`. */

import { defineMachine, table } from "../../src/index.ts";

export const counter = defineMachine("counter", {
  tables: { counts: table<number>() },
  commands: {
    increment({ counts }, key: string) {
      counts.set(key, (counts.get(key) ?? 0) + 1);
    },
  },
});
