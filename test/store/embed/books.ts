/** A machine for the tests of queries in the caller's thread. */

import { setTimeout } from "node:timers/promises";
import { z } from "zod";
import { defineMachine, table } from "../../../src/index.ts";

const book = z.object({ shelf: z.string(), copies: z.number() });

/** Each query names the `place` whose code has run it. */
export function libraryIn(place: string) {
  return defineMachine("library", {
    tables: { books: table(book).index("byShelf", "shelf").count("total") },
    commands: {
      add({ books }, count: number, ttlMs?: number) {
        for (let n = 0; n < count; n += 1) books.set(`${n}`, { shelf: "a", copies: 1 }, { ttlMs });
      },
      /** Keeps the sum of all copies. */
      lend({ books }, round: number) {
        const [from, to] = [`${round % 7}`, `${7 + (round % 5)}`];
        books.set(from, { shelf: "a", copies: (books.get(from)?.copies ?? 0) - 1 });
        books.set(to, { shelf: "a", copies: (books.get(to)?.copies ?? 0) + 1 });
      },
    },
    queries: {
      one: ({ books }, key: string) => ({ place, book: books.get(key) }),
      total: ({ books }) => ({ place, total: books.total.get() }),
      async sums({ books }) {
        const sums = { place, all: 0, lent: 0 };
        for await (const { key, value } of books.byShelf.scan({ equal: ["a"] })) {
          sums.all += value.copies;
          if (Number(key) < 7) sums.lent += 1 - value.copies;
        }
        return sums;
      },
      /** Awaits the second scan only after the first. */
      async twice({ books }) {
        const count = async (): Promise<number> => {
          let all = 0;
          for await (const { key } of books.scan()) all += books.get(key)?.copies ?? 0;
          return all;
        };
        const [first, second] = [count(), count()];
        return { place, all: ((await first) + (await second)) / 2 };
      },
      /** Only blocks the caller, as if other code had done so. */
      stalled({ books }) {
        if (place === "caller") Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 250);
        return { place, isThere: books.has("0") };
      },
      async long({ books }, ms: number) {
        await setTimeout(ms);
        return books.has("0");
      },
      async forever({ books }): Promise<void> {
        for (;;) await books.range({ limit: 1 });
      },
      odd({ books }, kind: string): unknown {
        if (kind === "error") throw Object.assign(new Error("no"), { code: "NO", at: new Date(0) });
        if (kind === "bad key") return books.get("\ud800");
        if (kind === "too long") return ["x".repeat(2 ** 20)];
        if (kind === "not plain") return { a: [new Map()] };
        return { z: -0, y: undefined, at: new Date(0), bytes: Buffer.of(1), book: books.get("0") };
      },
    } as const,
  });
}

export const library = libraryIn("member");
