/** A module for the tests of queries in the caller's thread. */

import { AsyncLocalStorage } from "node:async_hooks";
import { setTimeout } from "node:timers/promises";
import { z } from "zod";
import { defineModule, table } from "../../../src/index.ts";

const book = z.object({ shelf: z.string(), copies: z.number() });

/** Number of large rows that `greedy` has got in this thread. */
export const greed = { rows: 0 };

export const tenant = new AsyncLocalStorage<string>();

/** Number of the runs of `limited` that are open in the caller, and what they call before they read. */
export const limiter = { taken: 0, onTaken: async (): Promise<unknown> => undefined };

export function block(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}

/** Each query names the `place` whose code has run it. */
export function libraryIn(place: string) {
  return defineModule("library", {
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
      /** In the caller, awaits the second scan only after the first. On a member without a thread, a client that leaves would then end the process. */
      async twice({ books }) {
        const count = async (): Promise<number> => {
          let all = 0;
          for await (const { key } of books.scan()) all += books.get(key)?.copies ?? 0;
          return all;
        };
        const [first, second] = [count(), count()];
        if (place !== "caller") await Promise.all([first, second]);
        return { place, all: ((await first) + (await second)) / 2 };
      },
      /** Only blocks the caller, as if other code had done so. */
      stalled({ books }) {
        if (place === "caller") block(250);
        return { place, isThere: books.has("0") };
      },
      /** Like `stalled`, after an `await`. It takes any error for a missing row. */
      async forgiving({ books }) {
        await books.range();
        try {
          for (let n = 0; n < 3000; n += 1)
            if (books.has("0") && n === 1500 && place === "caller") block(250);
          return { place, isThere: true };
        } catch {
          return { place, isThere: false };
        }
      },
      /** In the caller, two branches fail, and the second one is never awaited. */
      async branches({ books }, kind: string) {
        if (place !== "caller") return place;
        if (kind === "late") block(250);
        const branch = async (): Promise<unknown> => {
          if (kind === "limit") return await books.range({ limit: 0 });
          if (kind === "cursor") return await books.byShelf.range({ after: "?" });
          if (kind === "scan") return await books.byShelf.scan({ after: "?" }).next();
          return books.get(kind === "key" ? "" : "0");
        };
        const [first, second] = [branch(), branch()];
        await first;
        await second;
        return place;
      },
      /** Leaves a branch behind that throws the error of a read when `limiter.onTaken` has resolved. */
      async forgetful({ books }) {
        if (place !== "caller") return { place };
        const branch = async (): Promise<void> => {
          const error = await books.range({ limit: 0 }).catch((cause: unknown) => cause);
          await limiter.onTaken();
          throw new Error("cannot list the books", { cause: error });
        };
        void branch();
        await books.range();
        return { place };
      },
      /** Like `forgetful`, but the branch keeps only the text of the error. */
      async rewording({ books }) {
        if (place !== "caller") return { place };
        const branch = async (): Promise<void> => {
          const text = await books.range({ limit: 0 }).then(String, String);
          await limiter.onTaken();
          throw new Error(`cannot list the books: ${text}`);
        };
        void branch();
        await books.range();
        return { place };
      },
      /** Meets an invalid row, and then reads 50 MB in the caller. */
      greedy({ books }) {
        books.get("bad");
        if (place !== "caller") return place;
        for (let n = 0; n < 100; n += 1) if (books.get("large") !== undefined) greed.rows += 1;
        return place;
      },
      /** Has a bug that only the invalid row shows. */
      buggy: ({ books }) => books.get("bad")?.copies.toFixed(),
      tenantNow: ({ books }) => ({
        place,
        has: books.has("0"),
        tenants: [tenant.getStore() ?? ""],
      }),
      async tenantLater({ books }) {
        const before = tenant.getStore();
        await books.range();
        return { place, tenants: [before ?? "", tenant.getStore() ?? ""] };
      },
      /** Each branch takes a place in the limiter. Only the first branch is awaited at once. */
      async limited({ books }) {
        if (place !== "caller") return place;
        const reads = [
          () => books.range(),
          () => books.byShelf.range(),
          () => books.scan().next(),
          () => books.byShelf.scan().next(),
        ];
        const taken = limiter.onTaken();
        const branches = reads.map(async (read) => {
          limiter.taken += 1;
          try {
            await taken;
            await read();
          } finally {
            limiter.taken -= 1;
          }
        });
        for (const branch of branches) await branch;
        return place;
      },
      /** Two branches throw errors of their own if a read fails, or shows another state than before. Only the first one is awaited at once. */
      async strict({ books }) {
        if (place !== "caller") return place;
        const before = JSON.stringify(await books.range({ limit: 12 }));
        const taken = limiter.onTaken();
        const branch = async (isFirst: boolean): Promise<void> => {
          limiter.taken += 1;
          await taken;
          const page = await books.range({ limit: 12 }).catch(() => undefined);
          if (isFirst) await setTimeout(50);
          limiter.taken -= 1;
          if (JSON.stringify(page) !== before && !isFirst)
            throw new Error("the books have changed");
        };
        for (const each of [branch(true), branch(false)]) await each;
        return place;
      },
      many({ books }, first: number, count: number) {
        const rows = Array.from({ length: count }, (_, n) => books.get(`${first + n}`));
        return { place, found: rows.filter(Boolean).length };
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
        if (kind === "getter")
          return Object.defineProperty({}, "a", { enumerable: true, get: () => books.get("") });
        if (kind === "not plain") return { a: [new Map()] };
        return { z: -0, y: undefined, at: new Date(0), bytes: Buffer.of(1), book: books.get("0") };
      },
    } as const,
  });
}

export const library = libraryIn("member");
