/** The leader runs a command once, and the members replicate what it has changed. They run on a manual clock, and each can have other code. */

import { randomUUID } from "node:crypto";
import { describe, expect, test } from "vitest";
import { isRaftError, isRefusal, Refusal, type CommandInfo } from "../../../src/raft/index.ts";
import { BOUNDS } from "../../../src/raft/util/bounds.ts";
import { Disks, EXHAUSTED, FULL } from "../../support/disks.ts";
import { membersOf, membersWith } from "./members.ts";

const FAILED = { code: "RAFT_APPLY_FAILED", outcome: "rejected" };
const three = <Each>(each: Each): Each[] => [each, each, each];
const range = (length: number): number[] => Array.from({ length }, (_, at) => at);

type Accounts = { ann: number; bob: number };

const bank = {
  name: "bank",
  initial: { ann: 100, bob: 0 },
  commands: {
    transfer(state: Accounts, ending?: "refusal" | "bug"): number {
      state.ann -= 30;
      if (ending === "refusal") throw new Refusal("FROZEN", { has: 5n });
      if (ending === "bug") throw new TypeError("cannot read bob");
      return (state.bob += 30);
    },
  },
};

describe("a command that throws", () => {
  test("a refusal after a change reaches its caller, and has no effect", async () => {
    const { propose, at, read } = await membersOf(...three(bank));

    const error = await propose(2, "transfer", "refusal").catch((thrown: unknown) => thrown);

    expect(error).toMatchObject({ code: "FROZEN", fields: { has: 5n } });
    expect([isRefusal(error, "FROZEN"), isRefusal(error, "X"), isRaftError(error)]).toEqual([
      true,
      false,
      false,
    ]);
    for (const n of [1, 2, 3]) expect(await read(n)).toEqual({ ann: 100, bob: 0 });
    expect(at(1).logger.text).not.toContain("bug");
    expect(() => new Refusal("RAFT_TIMEOUT")).toThrow("without RAFT_");
  });

  test("a subclass of Refusal with a name of its own is a refusal, too", async () => {
    class Taken extends Refusal {
      override readonly name = "Taken";
    }
    const take = (): never => {
      throw new Taken("TAKEN");
    };
    const { propose } = await membersOf({ ...bank, commands: { take } });

    await expect(propose(1, "take")).rejects.toMatchObject({ code: "TAKEN" });
  });

  test("a bug after a change fails only its own call of a batch, at once, and is logged once", async () => {
    const { at, settle, clock, read } = await membersOf(...three(bank));
    const [startedAt, { currentTerm }] = [clock.now(), at(1).node.status()];

    const calls = range(300).map((n) => at(2).propose("transfer", n % 3 === 0 ? undefined : "bug"));

    expect(await settle(Promise.allSettled(calls))).toMatchObject(
      range(300).map((n) => (n % 3 === 0 ? { value: 10 * n + 30 } : { reason: FAILED })),
    );
    expect(await read(3)).toEqual({ ann: -2900, bob: 3000 });
    expect(clock.now() - startedAt).toBeLessThan(200);
    expect(at(1).node.status().currentTerm).toBe(currentTerm);
    expect(at(1).logger.text.match(/transfer has a bug.*cannot read bob/g)).toHaveLength(1);
  });

  test.each(range(6))("the others go on if the leader is killed %i ms after a bug", async (ms) => {
    const { at, clock, settle, propose, read } = await membersOf(...three(bank));
    const failing = at(2)
      .propose("transfer", "bug")
      .catch((error: unknown) => error);
    await clock.advance(ms);

    await at(1).kill();

    expect(await settle(failing)).toMatchObject(FAILED);
    expect(await propose(3, "transfer")).toBe(30);
    expect(await read(2)).toEqual({ ann: 70, bob: 30 });
  });
});

const paying = (fee: number) => ({
  name: "bank",
  initial: { total: 500 },
  commands: { pay: (state: { total: number }) => (state.total -= fee) },
});

describe("what was acknowledged", () => {
  type Orders = { orders: unknown[]; salt?: string };
  const shop = {
    name: "shop",
    initial: { orders: [] },
    commands: {
      order({ orders }: Orders) {
        orders.push({ id: randomUUID(), at: new Date() });
        return orders.at(-1);
      },
    },
  };

  test("all members have the random values of a command and of upgrade", async () => {
    const { propose, read, deploy } = await membersOf<Orders>(...three(shop));
    const upgrade = (state: Orders) => void (state.salt = randomUUID());

    const order = await propose(2, "order");
    await deploy({ ...shop, version: 2, previous: shop, upgrade }, 1, 2, 3);

    const first = await read(1);
    expect(first).toEqual({ orders: [order], salt: expect.any(String) });
    expect([await read(2), await read(3)]).toEqual([first, first]);
  });

  test("a fee that changes without a version leaves old payments alone, also after kills", async () => {
    const { at, start, propose, read } = await membersOf(...three(paying(50)));
    expect(await propose(1, "pay")).toBe(450);

    for (const fee of [100, 50]) {
      for (const n of [1, 2, 3]) await at(n).kill();
      for (const n of [1, 2, 3]) await start(n, paying(fee));
      for (const n of [1, 2, 3]) expect(await read(n)).toEqual({ total: 450 });
    }
  });

  test("a deposit that a canary has acknowledged stays after its rollback", async () => {
    const { at, start, propose, read } = await membersOf(paying(-10), paying(0), paying(0));
    expect(await propose(2, "pay")).toBe(510);

    await at(1).kill();
    await start(1, paying(0));

    for (const n of [1, 2, 3]) expect(await read(n)).toEqual({ total: 510 });
  });

  test("a later command changes no constant through the state", async () => {
    type Users = Map<string, { roles: string[] }>;
    const DEFAULTS = { roles: ["reader"] };
    const commands = {
      add: (users: Users, name: string) => void users.set(name, { ...DEFAULTS }),
      promote: (users: Users, name: string) => void users.get(name)?.roles.push("admin"),
    };
    const { at, settle, read } = await membersOf({ name: "users", initial: new Map(), commands });

    // They share a batch, and so a draft.
    await settle(
      Promise.all([
        at(1).propose("add", "ann"),
        at(1).propose("promote", "ann"),
        at(1).propose("add", "bob"),
      ]),
    );

    expect(Object.fromEntries((await read(1)) as never)).toEqual({
      ann: { roles: ["reader", "admin"] },
      bob: { roles: ["reader"] },
    });
  });

  test("a switch waits while the next versions differ, and the status says how", async () => {
    const v1 = paying(1);
    const unfinished = { ...v1, version: 2, previous: v1 };
    const final = { ...unfinished, commands: { ...v1.commands, refund: () => "done" } };
    const { at, deploy, lead, clock, settle, propose, waitingFor } = await membersOf(...three(v1));
    await deploy(unfinished, 1);
    await deploy(final, 2);
    await lead(1);

    await deploy(final, 3);
    await clock.advance(1000);

    expect(await settle(at(1).version())).toBe(1);
    expect(waitingFor(2)).toContain(
      'n3 (its version 2 has the command "refund", unlike that of n1)',
    );
    await deploy(final, 1);
    expect(await propose(1, "refund")).toBe("done");
  });
});

describe("reads", () => {
  type Queue = { waiting: number[]; totals: { sum: number } };
  const queue = {
    name: "queue",
    initial: { waiting: [3, 1, 2], totals: { sum: 5 } },
    commands: { add: ({ totals }: Queue, n: number) => (totals.sum += n) },
  };
  // oxlint-disable-next-line unicorn/no-array-sort -- This is the mistake.
  const sorted = (state: object) => (state as Queue).waiting.sort((one, other) => one - other);

  test("a read that sorts a list fails, and leaves the list as it is", async () => {
    const { at, settle, read } = await membersOf<Queue>(queue);

    await expect(settle(at(1).read(sorted))).rejects.toThrow("a read cannot change the state");

    expect((await read(1)).waiting).toEqual([3, 1, 2]);
  });

  test("a whileLeading that sorts a list is logged, and leaves the list as it is", async () => {
    const { at, read } = await membersOf<Queue>({ ...queue, whileLeading: sorted });

    expect((await read(1)).waiting).toEqual([3, 1, 2]);
    expect(at(1).logger.text).toContain("a read cannot change the state");
  });

  test("a selector that remembers its result by an inner object sees each change", async () => {
    const { at, settle, propose } = await membersOf<Queue>(queue);
    const cache = new WeakMap<object, number>();
    const sum = () => settle(at(1).read(({ totals }) => cache.getOrInsert(totals, totals.sum)));
    expect(await sum()).toBe(5);

    await propose(1, "add", 7);

    expect(await sum()).toBe(12);
  });

  test("only unsafeBareState gives a read the real state", async () => {
    const { at, settle } = await membersOf<Queue>(queue);
    const clone = (unsafeBareState: unknown) =>
      settle(at(1).read((state) => structuredClone(state), { unsafeBareState } as object));

    expect(await clone(true)).toEqual(queue.initial);
    await expect(clone(false)).rejects.toMatchObject({ code: "RAFT_QUERY_FAILED" });
    await expect(clone("yes")).rejects.toMatchObject({ code: "RAFT_INVALID_OPTION" });
  });
});

describe("large patches and results", () => {
  const texts = {
    name: "texts",
    initial: [],
    commands: {
      add: (all: string[], length: number, { index }: CommandInfo) => [
        all.push("é".repeat(length)),
        index,
      ],
      drop: (all: string[]) => void all.pop(),
      refuse(): never {
        throw new Refusal("NO");
      },
    },
  };
  const small = { bounds: { ...BOUNDS, partBytes: 101, patchBytesInFlight: 1 } };

  test("calls keep their order and their numbers while patches go in parts", async () => {
    const { at, settle, read } = await membersWith<string[]>({ node: small }, ...three(texts));
    const lengths = range(600).map((n) => (n * 37) % 200);

    const results = (await settle(
      Promise.all(lengths.map((n) => at(2).propose("add", n))),
    )) as number[][];

    expect(results.map(([count]) => count)).toEqual(range(600).map((n) => n + 1));
    expect(results.every(([, index = 0], n) => index > (results[n - 1]?.[1] ?? 0))).toBe(true);
    expect((await read(3)).map(({ length }) => length)).toEqual(lengths);
  });

  test.each(range(8))(
    "a patch in parts takes effect once if its leader is killed after %i ms",
    async (ms) => {
      // The leader appends one part at a time, and the members take snapshots in between.
      const node = {
        ...small,
        snapshot: { everyEntries: 3, keepEntries: 1 },
        tuning: { maxUncommittedBytes: 100 },
      };
      const { at, clock, settle, start, read } = await membersWith<string[]>(
        { node },
        ...three(texts),
      );
      const call = at(2).propose("add", 2000);
      await clock.advance(3 * ms);

      await at(1).kill();
      await at(3).kill();
      await start(3, texts);

      expect(await settle(call)).toEqual([1, expect.any(Number)]);
      await start(1, texts);
      for (const n of [1, 2, 3]) expect(await read(n)).toEqual(["é".repeat(2000)]);
    },
  );

  test("a patch above the limit of a command takes effect", async () => {
    const { at, propose, settle } = await membersOf<string[]>(...three(texts));

    await propose(2, "add", 6_000_000);

    expect(await settle(at(3).read(([text]) => text?.length))).toBe(6_000_000);
  });

  test("a caller gets a large result although its member has no room for reads", async () => {
    const same = { ...texts, commands: { get: () => "a".repeat(600_000) } };
    const { at, settle } = await membersWith({ node: { limits: { maxReads: 1 } } }, ...three(same));

    const results = await settle(Promise.all(range(6).map(() => at(3).propose("get"))));

    expect(results.map((text) => String(text).length)).toEqual(range(6).map(() => 600_000));
  });

  test("a full disk counts patches, and once its reserve is used up takes only what shrinks the state", async () => {
    const { at, propose, storageOf, clock } = await membersOf(texts);
    const [disks, NO_SPACE] = [new Disks(), { code: "RAFT_NO_SPACE", outcome: "rejected" }];
    disks.storage(storageOf(1), "n1");
    const fill = async (usage: typeof FULL) => (disks.set(usage, "n1"), clock.advance(200));

    await fill(FULL);
    await expect(propose(1, "add", 2000)).rejects.toMatchObject(NO_SPACE);
    await propose(1, "add", 10);
    await fill(EXHAUSTED);
    const { lastApplied } = at(1).node.status();
    for (const name of ["add", "refuse"])
      await expect(propose(1, name, 1)).rejects.toMatchObject(NO_SPACE);
    await propose(1, "drop");

    expect(at(1).node.status().lastApplied).toBe(lastApplied + 1);
  });
});
