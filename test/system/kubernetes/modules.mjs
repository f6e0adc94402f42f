// The module of the drill for rollouts. Release 2 renames a table by mistake, and release 3 migrates it.
import { defineModule, table } from "quorate";

const version = process.env.RELEASE ?? "1";
const [name, field] = [version === "2" ? "totals" : "counters", version === "3" ? "sum" : "count"];
const rows = version === "3" ? table().migrate("to-sum", ({ count }) => ({ sum: count })) : table();

export const shop = defineModule("shop", {
  version,
  tables: { [name]: rows },
  commands: {
    increment(tables, key) {
      const value = (tables[name].get(key)?.[field] ?? 0) + 1;
      tables[name].set(key, { [field]: value });
      return { value };
    },
  },
});
