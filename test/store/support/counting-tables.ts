/** Tables in memory that count how often a record is read or written. */

import type { StateTable, Tables } from "../../../src/raft/interfaces/tables.ts";
import { memoryTables } from "../../../src/tables/memory.ts";

interface CountingTables {
  readonly tables: Tables;
  accesses: number;
}

export function countingTables(): CountingTables {
  const inner = memoryTables();
  const count = <Result>(result: Result): Result => {
    counted.accesses += 1;
    return result;
  };
  const counted: CountingTables = {
    accesses: 0,
    tables: {
      snapshot: () => inner.snapshot(),
      restore: (chunks) => inner.restore(chunks),
      records: () => inner.records(),
      table<Value>(...args: Parameters<typeof inner.table<Value>>): StateTable<Value> {
        const table = inner.table(...args);
        return {
          get: (key) => count(table.get(key)),
          set: (key, value) => count(table.set(key, value)),
          delete: (key) => count(table.delete(key)),
          async *range(range) {
            for await (const entry of table.range(range)) yield count(entry);
          },
        };
      },
    },
  };
  return counted;
}
