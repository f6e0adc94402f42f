import * as fc from "fast-check";
import { expect, test } from "vitest";
import { ClientSession } from "../../../src/raft/client/session.ts";
import { DEFAULT_RESULTS_PER_SESSION } from "../../../src/raft/codec/sessions.ts";

test("the lowest outstanding number is the lowest unfinished one, or the next one if all are finished", async () => {
  await fc.assert(
    fc.property(fc.array(fc.option(fc.nat(10)), { maxLength: 60 }), (actions) => {
      const session = new ClientSession(1, 7n);
      const outstanding: number[] = [];
      let next = 1;
      for (const action of actions) {
        if (action === null) {
          expect(session.start()).toBe(next);
          outstanding.push(next++);
        } else if (outstanding.length > 0) {
          const [finished = 0] = outstanding.splice(action % outstanding.length, 1);
          session.finish(finished);
        }
        expect(session.lowestOutstanding).toBe(outstanding[0] ?? next);
      }
    }),
  );
});

test("a session assigns no number that is 1024 or more above the lowest outstanding one", () => {
  const session = new ClientSession(1, 7n);
  for (let n = 1; n <= DEFAULT_RESULTS_PER_SESSION; n += 1) expect(session.start()).toBe(n);
  session.finish(2);
  expect(session.start()).toBeUndefined();
  session.finish(1);
  expect(session.start()).toBe(DEFAULT_RESULTS_PER_SESSION + 1);
});
