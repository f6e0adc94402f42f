/** `itemsOf` behaves like a generator that yields the items of all pages. */

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { itemsOf } from "../../../src/raft/util/promises.ts";

async function* generatorOf(pages: AsyncIterable<readonly number[]>): AsyncGenerator<number> {
  for await (const page of pages) yield* page;
}

test("itemsOf gives the answers of a generator and reads the same pages, also if calls overlap or a page fails", async () => {
  const page = fc.option(fc.array(fc.nat(), { maxLength: 3 }), { freq: 8 });
  const call = fc.constantFrom("next", "next", "next", "next", "wait", "tick", "return");
  await fc.assert(
    fc.property(fc.array(page), fc.array(call, { size: "medium" }), async (all, calls) => {
      const run = async (flatten: (pages: AsyncGenerator<number[]>) => AsyncIterator<number>) => {
        const events: unknown[] = [];
        async function* pages(): AsyncGenerator<number[]> {
          try {
            for (const each of all) {
              events.push(each);
              if (each === null) throw new Error("unreadable");
              yield each;
            }
          } finally {
            events.push("closed");
          }
        }
        const items = flatten(pages());
        const answers: Promise<unknown>[] = [];
        for (const name of calls)
          if (name === "wait") await Promise.all(answers);
          else if (name === "tick") await Promise.resolve();
          else answers.push(Promise.resolve(items[name]?.()).catch(String));
        return [await Promise.all(answers), events];
      };

      expect(await run(itemsOf)).toEqual(await run(generatorOf));
    }),
    { numRuns: 500 },
  );
});
