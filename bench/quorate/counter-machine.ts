/** The machine of the sections `embedding` and `service-reads`. */

import { defineMachine, table } from "../../src/index.ts";

export const counter = defineMachine("counter", {
  tables: { counts: table<number>(), texts: table<string>() },
  commands: {
    increment({ counts }, key: string) {
      counts.set(key, (counts.get(key) ?? 0) + 1);
    },
  },
  queries: { text: ({ texts }, key: string) => texts.get(key) },
});
