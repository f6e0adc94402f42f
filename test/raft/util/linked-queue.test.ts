import * as fc from "fast-check";
import { expect, test } from "vitest";
import { LinkedQueue } from "../../../src/raft/util/linked-queue.ts";
import { Operation } from "../../../src/raft/client/operation.ts";

const action = fc.oneof(
  fc.record({ type: fc.constantFrom("add" as const, "delete" as const), which: fc.nat(9) }),
  fc.record({ type: fc.constant("addFirst" as const), which: fc.nat(9), count: fc.nat(3) }),
);

test("a linked queue keeps its items in the same order as a Set", async () => {
  await fc.assert(
    fc.property(fc.array(action, { maxLength: 100 }), (actions) => {
      const operations = Array.from({ length: 10 }, createOperation);
      const queue = new LinkedQueue<Operation>();
      let model = new Set<Operation>();
      for (const each of actions) {
        if (each.type === "addFirst") {
          const some = operations.slice(each.which, each.which + each.count);
          queue.addFirst(some);
          model = new Set([...some, ...model]);
        } else {
          for (const operation of operations.slice(each.which, each.which + 1)) {
            queue[each.type](operation);
            model[each.type](operation);
          }
        }
        expect([...queue].map(nameIn(operations))).toEqual([...model].map(nameIn(operations)));
        expect(queue.size).toBe(model.size);
        expect(queue.first).toBe([...model][0]);
      }
    }),
  );
});

function createOperation(): Operation {
  return new Operation({ type: "status" }, 0, 1000, ignore, ignore, ignore);
}

function ignore(): void {}

function nameIn(operations: readonly Operation[]): (operation: Operation) => number {
  return (operation) => operations.indexOf(operation);
}
