/** The machine of the sections `embedding` and `service-reads`. */

import { importFrom, THIS_BUILD } from "./build.ts";

// A service must load only the build that it measures.
const build = process.env["BENCH_BUILD"] ?? THIS_BUILD.folder;
const { defineMachine, table } = await importFrom(build, "quorate");

export const counter = defineMachine("counter", {
  tables: { counts: table<number>(), texts: table<string>() },
  commands: {
    increment({ counts }, key: string) {
      counts.set(key, (counts.get(key) ?? 0) + 1);
    },
  },
  queries: { text: ({ texts }, key: string) => texts.get(key) },
});
