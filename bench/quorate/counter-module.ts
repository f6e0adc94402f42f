/** The module of the sections `commands` and `service-reads`. */

import { importFrom, THIS_BUILD } from "./build.ts";

export { seats } from "./seats-module.ts";

// A service must load only the build that it measures.
const build = process.env["BENCH_BUILD"] ?? THIS_BUILD.folder;
const { defineModule, table } = await importFrom(build, "quorate");

export const counter = defineModule("counter", {
  tables: {
    texts: table<string>(),
    rows: table<{ count: number; text: string }>(),
  },
  commands: {
    /** Changes a row of about 120 bytes. */
    incrementRow({ rows }, key: string) {
      const { count = 0, text = "x".repeat(100) } = rows.get(key) ?? {};
      rows.set(key, { count: count + 1, text });
    },
  },
  queries: {
    text: ({ texts }, key: string) => texts.get(key),
  },
});
