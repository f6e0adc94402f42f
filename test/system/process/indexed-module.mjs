/** The table of `greedy-module.mjs` with the maximum number of indexes, each with the maximum number of fields. Uses the built package. */

import { defineModule, table } from "../../../dist/bundles/src/index.js";

let values = table().unique("abcd", "a", "b", "c", "d").count("dcba", "d", "c", "b", "a");
for (const name of ["abdc", "acbd", "bacd", "bcad", "cabd", "dabc"])
  values = values.index(name, ...name.split(""));

export const greedy = defineModule("greedy", { tables: { values } });
