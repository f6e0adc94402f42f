/** Indexes as a service uses them, on real members with a simulated network and clock. */

import { describe, expect, onTestFinished, test } from "vitest";
import { defineModule, table, type Module } from "../../../../src/index.ts";
import { MemoryDisk } from "../../../../src/raft/storage/memory.ts";
import { Client } from "../../../../src/store/client/client.ts";
import { storeOfBuild } from "../../../../src/store/member/kv-store.ts";
import { STORE_BOUNDS } from "../../../../src/store/protocol/bounds.ts";
import { FORMAT_VERSION } from "../../../../src/store/protocol/commands.ts";
import { testCluster } from "../../../../src/store/testing/test-cluster.ts";
import { Cluster, type JournalOptions } from "../../../support/cluster.ts";
import { seededRandom } from "../../../support/random.ts";

interface User {
  email?: string;
  city?: string | null;
  age?: number;
}

function peopleOf(version?: number) {
  return defineModule("people", {
    version,
    tables: {
      users: table<User>()
        .unique("byEmail", "email")
        .index("byCity", "city", "age")
        .count("perCity", "city")
        .count("total"),
    },
    commands: {
      save({ users }, all: Record<string, User | null>) {
        for (const [id, user] of Object.entries(all))
          if (user === null) users.delete(id);
          else users.set(id, user);
      },
      join({ users }, id: string, city: string, max: number) {
        if (users.perCity.get(city) >= max) throw new Error("full");
        users.set(id, { city });
      },
      claim({ users }, id: string, email: string) {
        if (users.byEmail.get(email) === undefined) users.set(id, { email });
        return users.byEmail.get(email)?.key;
      },
      trace({ users }, steps: [string, User | null][]) {
        return steps.map(([id, user]) => {
          if (user === null) users.delete(id);
          else users.set(id, user);
          return `${users.byEmail.get("x")?.key} ${users.perCity.get("Oslo")} ${users.total.get()}`;
        });
      },
      careless({ users }) {
        try {
          return users.total.get();
        } catch {
          users.set("wrong", {});
          return -1;
        }
      },
    },
    queries: {
      withEmail: ({ users }, email: string) => users.byEmail.get(email),
      inCity: ({ users }, city: string, after?: string) =>
        users.byCity.range({ equal: [city], limit: 2, after }),
      carelessTotal({ users }) {
        try {
          return users.total.get();
        } catch {
          return -1;
        }
      },
      async audit({ users }) {
        const total = users.total.get();
        const listed = [];
        for await (const { key, value } of users.byCity.scan()) listed.push(`${key} ${value.city}`);
        const rows = [];
        for await (const { key, value } of users.scan()) rows.push(`${key} ${value.city}`);
        return { total, listed: listed.toSorted(), rows: rows.toSorted() };
      },
    },
  });
}

const people = peopleOf();
const plainOf = (version?: number) =>
  defineModule("people", { version, tables: { users: table<User>() } });

const DUPLICATE = {
  code: "RAFT_INVALID_COMMAND",
  outcome: "rejected",
  statusCode: 409,
  issues: [
    { path: ["email"], message: "another row has the same email in the unique index byEmail" },
  ],
};

const failure = (call: Promise<unknown>) =>
  call.then(() => "no error").catch((error: unknown) => error);
const keysIn = ({ entries }: { entries: readonly { key: string }[] }) =>
  entries.map(({ key }) => key);
const numbers = (length: number) => Array.from({ length }, (_, at) => at);

async function open(modules: readonly Module[] = [people]) {
  const db = await testCluster({ modules });
  onTestFinished(() => db.close());
  return { db, users: db.table(people, "users"), ...db.use(people) };
}

/** Starts members whose builds cover two rows per heartbeat. */
async function start(modules: readonly Module[], size = 3, options: JournalOptions = {}) {
  const cluster = Cluster.prepare({ size, policy: () => [2] });
  const { clock, network } = cluster;
  const bounds = { ...STORE_BOUNDS, indexRows: 2, unusedIndexMs: 6000 };
  const optionsOf = (own: readonly Module[]): JournalOptions => ({
    ...(storeOfBuild(FORMAT_VERSION, { clock, modules: own }, bounds) as unknown as JournalOptions),
    ...options,
  });
  for (const id of cluster.ids) await cluster.boot(id, undefined, optionsOf(modules));
  const link = network.clientLink("client");
  const db = Client.connect({ endpoints: ["n1:1"], link, clock, random: seededRandom(1) });
  onTestFinished(async () => {
    await clock.settle(db.close());
    await cluster.stop();
  });
  const done = <Value>(call: Promise<Value>) => clock.settle(call);
  const users = db.table(people, "users");
  return {
    cluster,
    clock,
    db,
    users,
    done,
    fill: (count: number) =>
      done(
        Promise.all(
          numbers(count).map((at) =>
            users.put(`u${at}`, { email: `e${at}`, city: "Oslo", age: at }),
          ),
        ),
      ),
    states: async () => (await done(db.listIndexes())).map(({ name, state }) => `${name} ${state}`),
    deploy: async (id: string, own: readonly Module[], ms = 1000) => {
      await cluster.shutDown(id);
      await cluster.boot(id, undefined, optionsOf(own));
      await clock.advance(ms);
    },
    lead: async (id: string) => done(failure((await cluster.leader()).transferLeadership(id))),
    addLearner: async (id: string, own: readonly Module[]) => {
      const place = { members: undefined, join: ["n1:1"], address: `${id}:1` };
      await cluster.boot(id, new MemoryDisk(), { ...optionsOf(own), ...place });
      await done(db.changeMembers({ add: [{ id, address: `${id}:1`, learner: true }] }));
    },
  };
}

const READY = ["byCity ready", "byEmail ready", "perCity ready", "total ready"];

describe("an index equals a scan of its table", () => {
  test("each way to write or remove a row changes the indexes", async () => {
    const { db, users, save, audit } = await open();
    const lease = await db.grantLease();
    const oslo = { city: "Oslo", age: 1 };
    await save({ command: oslo, moved: oslo, deleted: oslo });
    await Promise.all(["put", "x/1", "x/2"].map((key) => users.put(key, oslo)));
    await users.put("brief", oslo, { ttlMs: 1000 });
    await users.put("leased", oslo, { lease });
    await db.transaction((tx) => {
      tx.table(users).put("transaction", { city: "Rome", age: 1 });
      tx.table(users).put("transaction", oslo);
    });
    expect(await users.perCity.get("Oslo")).toBe(9);

    await users.compareAndSet("moved", { type: "value", value: oslo }, { city: "Rome", age: 1 });
    await users.delete("deleted");
    await users.deletePrefix("x/");
    await lease.release();
    await db.advance(1001);

    const rows = ["command Oslo", "moved Rome", "put Oslo", "transaction Oslo"];
    expect(await audit()).toEqual({ total: 4, listed: rows, rows });
    expect(await users.perCity.get("Oslo")).toBe(3);
  });

  test("a value that is no object, or lacks the first field, is only in a count without fields", async () => {
    const { db, users } = await open();
    const values = [
      "text",
      7,
      Uint8Array.of(1),
      null,
      ["a"],
      new Date(0),
      { city: null },
      { city: {} },
    ];

    for (const [at, value] of values.entries()) await db.put(`people/users/${at}`, value);
    await db.increment("people/users/1");
    await db.put("people/#1/", { city: "Oslo", age: 1 });

    expect(keysIn(await users.byCity.range())).toEqual([]);
    expect(keysIn(await users.byEmail.range())).toEqual([]);
    expect(await users.total.get()).toBe(values.length);
  });

  test("a query sees rows, entries and counts at one log index while writes go on", async () => {
    const { users, audit } = await open();
    const write = (at: number) => users.put(`u${at % 250}`, { city: `c${at % 7}`, age: at });
    await Promise.all(numbers(150).map(write));

    const writing = (async () => {
      for (const at of numbers(60)) await Promise.all([write(at * 13), users.delete(`u${at * 2}`)]);
    })();
    const audits = [await audit(), await audit(), await audit()];
    await writing;

    for (const { total, listed, rows } of audits)
      expect([listed, total]).toEqual([rows, rows.length]);
    expect(audits[0]).not.toEqual(audits[2]);
  });
});

describe("rows that lack a later field of an index", () => {
  const planner = defineModule("planner", {
    tables: {
      tasks: table<{ owner?: string; dueAt?: number | null }>()
        .index("listed", "owner", "dueAt")
        .unique("single", "owner", "dueAt")
        .count("counted", "owner", "dueAt"),
    },
  });

  async function sixTasks() {
    const tasks = (await open([planner])).db.table(planner, "tasks");
    const times = {
      a: {},
      b: { dueAt: 3 },
      c: { dueAt: null },
      d: { dueAt: 1 },
      e: {},
      f: { dueAt: 2 },
    };
    for (const [key, time] of Object.entries(times))
      await tasks.put(key, { owner: "ann", ...time });
    await tasks.put("no owner", { dueAt: 1 });
    return tasks;
  }

  test.each(["listed", "single"] as const)(
    "%s has them last, and within no bounds of that field",
    async (name) => {
      const index = (await sixTasks())[name];
      const keysOf = async (range: object) => keysIn(await index.range(range)).join("");

      expect(await keysOf({})).toBe("dfbace");
      expect(await keysOf({ start: "ann" })).toBe("dfbace");
      expect(await keysOf({ equal: ["ann"], reverse: true })).toBe("ecabfd");
      expect(await keysOf({ equal: ["ann"], start: 2 })).toBe("fb");
      expect(await keysOf({ equal: ["ann"], end: 2 })).toBe("d");
    },
  );

  test("a search for null finds nothing", async () => {
    const { listed, single, counted } = await sixTasks();
    const none = null as never;

    for (const range of [
      { equal: [none] },
      { equal: ["ann", none] },
      { start: none },
      { end: none },
    ])
      expect(keysIn(await listed.range({ equal: ["ann"], ...range } as never))).toEqual([]);
    expect([await single.get("ann", none), await counted.get("ann", none)]).toEqual([undefined, 0]);
  });
});

describe("pages of an index", () => {
  test("a cursor stays valid after its row was deleted, and an empty one is the beginning", async () => {
    const { users, inCity } = await open();
    for (const at of numbers(9))
      await users.put(`u${at}`, { city: ["Osl", "Oslo", "Oslo2"][at % 3] ?? "", age: -at });

    const first = await inCity("Oslo");
    await users.delete("u4");

    expect(keysIn(first)).toEqual(["u7", "u4"]);
    expect(await inCity("Oslo", first.next)).toMatchObject({
      entries: [{ key: "u1" }],
      more: false,
    });
    expect(keysIn(await inCity("Oslo", ""))).toEqual(["u7", "u1"]);
  });

  test("a cursor of another index, table or equal is refused, and so is a damaged one", async () => {
    const others = defineModule("others", { tables: people.tables });
    const { db, users, inCity } = await open([people, others]);
    for (const at of numbers(3))
      await users.put(`u${at}`, { email: `e${at}`, city: "Oslo", age: at });

    const { next: after = "" } = await users.byCity.range({ limit: 1 });

    for (const read of [
      () => users.byEmail.range({ after }),
      () => users.byEmail.scan({ after }).next(),
      () => db.table(others, "users").byCity.range({ after }),
      () => inCity("Oslo", after),
      () => users.byCity.range({ after: after.slice(0, -4) }),
      () => users.byCity.range({ after: "u1" }),
    ])
      await expect(read()).rejects.toThrow("must be the `next` of a page of by");
    expect(keysIn(await users.byCity.range({ after }))).toEqual(["u1", "u2"]);
  });

  test("pages go on after a row whose key is the prefix of its table", async () => {
    const { db, users } = await open();
    for (const key of ["", "a"]) await db.put(`people/users/${key}`, { city: "Oslo", age: 1 });
    const range = { equal: ["Oslo", 1], limit: 1 } as const;

    const first = await users.byCity.range(range);
    const second = await users.byCity.range({ ...range, after: first.next });

    expect([keysIn(first), keysIn(second)]).toEqual([[""], ["a"]]);
  });

  test("a page of a client ends at about 256 KiB, and the longest fields and keys fit into a cursor", async () => {
    const wide = defineModule("wide", {
      tables: {
        rows: table<Record<"a" | "b" | "c" | "d" | "rest", string>>().index(
          "all",
          "a",
          "b",
          "c",
          "d",
        ),
      },
    });
    const rows = (await open([wide])).db.table(wide, "rows");
    const long = "\uffff".repeat(256);
    const keys = numbers(3).map((at) => `${"\uffff".repeat(1013)}${at}`);
    for (const key of keys)
      await rows.put(key, { a: long, b: long, c: long, d: long, rest: "r".repeat(200_000) });

    const page = await rows.all.range();
    const scanned = [];
    for await (const { key } of rows.all.scan({ start: long, end: `${long}z` })) scanned.push(key);

    expect([page.entries.length, page.more, scanned]).toEqual([1, true, keys]);
  });

  test.each([
    [
      { equal: [undefined] },
      "byCity: city must be a string, a number, a boolean or a date, not undefined",
    ],
    [{ equal: ["a"], start: Number.NaN }, "byCity: age must be"],
    [{ equal: ["a", 1], end: 2 }, "byCity got more values than it has fields (city, age)"],
    [{ after: "a b" }, "must be the `next` of a page"],
    [{ limit: 1001 }, "limit"],
    [{ prefix: "a" }, "prefix"],
  ])("the range %j is refused", async (range, text) => {
    const { users } = await open();

    expect(await failure(users.byCity.range(range as never))).toMatchObject({
      code: "RAFT_INVALID_COMMAND",
      message: expect.stringContaining(text),
    });
  });
});

describe("a unique index refuses a duplicate", () => {
  test.each(["put", "command"])("of 100 concurrent writes by %s, one succeeds", async (way) => {
    const { users, save, withEmail } = await open();
    const write = (id: string) =>
      way === "put" ? users.put(id, { email: "x" }) : save({ [id]: { email: "x" } });

    const ends = await Promise.all(numbers(100).map((at) => failure(write(`u${at}`))));

    const winner = ends.indexOf("no error");
    expect(ends.toSpliced(winner, 1)).toMatchObject(numbers(99).map(() => DUPLICATE));
    expect(await withEmail("x")).toEqual({ key: `u${winner}`, value: { email: "x" } });
    expect(await users.total.get()).toBe(1);
  });

  test("a refused write of any kind changes nothing, not even a lifetime or a job", async () => {
    const { db, users } = await open();
    await users.put("a", { email: "x" });
    await users.put("b", { email: "y" }, { ttlMs: 1000 });
    const lease = await db.grantLease();

    const errors = [
      await failure(users.put("b", { email: "x" }, { lease })),
      await failure(users.compareAndSet("c", { type: "absent" }, { email: "x" })),
      await failure(
        db.transaction({ then: [{ type: "put", key: "people/users/c", value: { email: "x" } }] }),
      ),
      await failure(
        db.transaction((tx) => {
          tx.enqueue("mails", 1);
          for (const id of ["c", "d"]) tx.table(users).put(id, { email: "z" });
        }),
      ),
    ];

    expect(errors).toMatchObject(errors.map(() => DUPLICATE));
    expect(await users.get("b")).toMatchObject({ value: { email: "y" }, expiresInMs: 1000 });
    expect([await users.total.get(), await users.byEmail.get("z")]).toEqual([2, undefined]);
    expect(await db.listQueues()).toEqual([]);
  });

  test("a write whose lease has ended leaves no entry", async () => {
    const { users } = await open();

    expect(await failure(users.put("a", { email: "x" }, { lease: { id: 999 } }))).toMatchObject({
      code: "RAFT_OWNERSHIP_LOST",
    });
    expect([await users.byEmail.get("x"), await users.total.get()]).toEqual([undefined, 0]);
  });

  test("two rows can swap their values, and an expired row frees its value", async () => {
    const { db, users, save } = await open();
    await save({ a: { email: "x" }, b: { email: "y" } });
    await users.put("brief", { email: "z" }, { ttlMs: 10 });

    await save({ a: { email: "y" }, b: { email: "x" } });
    await db.advance(11);
    await users.put("c", { email: "z" });

    expect(keysIn(await users.byEmail.range())).toEqual(["b", "a", "c"]);
  });

  test("a job whose writes are refused fails with the reason", async () => {
    const { db, users } = await open();
    await users.put("a", { email: "x" });
    const queue = db.queue("sign-ups");
    await queue.configure({ maxAttempts: 1 });
    await queue.enqueue(1, { id: "j" });

    void queue.work((_, tx) => tx.use(people).save({ b: { email: "x" } }));
    await db.advance(0);

    expect(await queue.get("j")).toMatchObject({
      state: "dead",
      error: expect.stringContaining("unique index byEmail"),
    });
  });

  test("a string of 257 characters is refused without a 409, and a search for it finds nothing", async () => {
    const { users, save, withEmail } = await open();
    await users.put("a", { email: "x".repeat(256) });

    const error = await failure(save({ b: { email: "x".repeat(257) } }));

    expect(error).toMatchObject({
      code: "RAFT_INVALID_COMMAND",
      message: expect.stringContaining("at most 256 characters"),
    });
    expect(error).not.toHaveProperty("statusCode");
    expect(await withEmail("x".repeat(10_000))).toBeUndefined();
  });
});

describe("commands read unique indexes and counts", () => {
  test("a command sees its own writes", async () => {
    const { save, trace } = await open();
    await save({ a: { email: "x", city: "Oslo" } });

    const seen = await trace([
      ["a", { email: "x", city: "Oslo", age: 1 }],
      ["a", { city: "Rome" }],
      ["b", { email: "x", city: "Oslo" }],
      ["a", null],
      ["b", null],
    ]);

    expect(seen).toEqual(["a 1 1", "undefined 0 1", "b 1 2", "b 1 1", "undefined 0 0"]);
  });

  test("concurrent commands keep to a count, and none of them runs twice", async () => {
    const { db, users, join, claim } = await open();
    await users.put("first", {});
    const before = (await db.status()).lastIndex;

    const ends = await Promise.all(numbers(64).map((at) => failure(join(`u${at}`, "Oslo", 40))));
    const owners = await Promise.all(numbers(10).map((at) => claim(`c${at}`, "x")));

    expect(ends.filter((end) => end === "no error")).toHaveLength(40);
    expect(new Set(owners)).toEqual(new Set(["c0"]));
    // The commands share their entries. A second run would need another one.
    expect((await db.status()).lastIndex - before).toBe(3);
  });

  test("a command runs again if a put has changed a count or a missing entry", async () => {
    const { users, join, claim } = await open();
    await users.put("first", {});

    const [, , error, owner] = await Promise.all([
      users.put("a", { city: "Oslo" }),
      users.put("b", { email: "x" }),
      failure(join("c", "Oslo", 1)),
      claim("d", "x"),
    ]);

    expect([error, owner]).toMatchObject([{ message: "full" }, "b"]);
  });
});

describe("declaring an index builds it", () => {
  test("the indexes of a new cluster are complete before the first write", async () => {
    const { users, done } = await start([people]);

    const ends = await done(
      Promise.all(["a", "b"].map((id) => failure(users.put(id, { email: "x" })))),
    );

    expect(ends).toMatchObject(["no error", DUPLICATE]);
  });

  test("a follower redirects a write that would not fit into its queue behind a declaration", async () => {
    const { users, done, lead } = await start([people], 3, { limits: { maxProposalBytes: 100 } });
    for (const id of ["n1", "n2", "n1"]) {
      await lead(id);

      expect(await done(failure(users.put(id, { age: 1 })))).toBe("no error");
    }
  });

  test("a write that does not fit behind a declaration reaches the leader if its member is cut off", async () => {
    const limits = { maxProposalBytes: 100 };
    const { cluster, clock, users, done, lead } = await start([people], 3, { limits });
    await lead("n1");
    await done(users.put("a", { age: 1 }));
    await lead("n2");

    cluster.cutOff("n1");
    await clock.advance(3000);

    expect(await done(failure(users.put("b", { age: 1 })))).toBe("no error");
  });

  test("a build goes on through writes and changes of the leader, and no call gets a partial answer", async () => {
    const { db, users, done, deploy, lead, fill, states } = await start([plainOf()]);
    await fill(60);
    for (const id of ["n1", "n2", "n3"]) await deploy(id, [people], 300);
    await done(db.waitForLeader());
    const hasty = db.use(people, { timeoutMs: 100 });

    for (const call of [
      hasty.carelessTotal,
      hasty.careless,
      () => users.total.get({ timeoutMs: 100 }),
    ])
      expect(await done(failure(call()))).toMatchObject({
        code: "RAFT_NOT_READY",
        outcome: "rejected",
        message: expect.stringMatching(/people.users.total is being built: \d+ rows so far/),
      });
    for (const at of numbers(6)) {
      await lead(`n${1 + (at % 3)}`);
      await done(
        db.use(people).save({ [`u${at * 9}`]: null, [`u${at * 9 + 1}`]: { city: "Rome", age: 1 } }),
      );
    }
    expect(await states()).toContain("total building");
    await done(db.waitForRelease());

    const { total, listed, rows } = await done(db.use(people).audit());
    expect([total, listed, await states()]).toEqual([54, rows, READY]);
  });

  test("a learner with new code gets its indexes from a leader with old code", async () => {
    const { cluster, db, users, done, fill, addLearner } = await start([plainOf()]);
    await fill(3);

    await addLearner("n4", [people]);
    await done(cluster.node("n4").ready());

    expect(await done(users.perCity.get("Oslo"))).toBe(3);
    expect((await done(db.waitForLeader())).remark).toBeUndefined();
  });

  test("an old duplicate holds the first instance with the index, until it is corrected", async () => {
    const { cluster, db, users, done, deploy, fill } = await start([plainOf()]);
    await fill(5);
    await done(users.put("u3", { email: "e1" }));

    await deploy("n3", [people], 3000);

    const text =
      'byEmail refuses 1 row, which you must change or delete: "u1" and "u3" have the same email';
    expect(cluster.node("n3").status().waitingFor).toContain(text);
    expect((await done(db.listReleases()))[1]?.instances).toMatchObject([{ state: "held" }]);
    await done(users.put("u1", { email: "other" }));
    await done(cluster.node("n3").ready());
    expect(await done(users.byEmail.get("e1"))).toMatchObject({ key: "u3" });
    expect(await done(failure(users.put("z", { email: "e0" })))).toMatchObject(DUPLICATE);
  });

  test("a cluster of one starts with old conflicts, names them, and admits no new ones", async () => {
    const { db, users, done, deploy, fill } = await start([plainOf()], 1);
    const long = "x".repeat(257);
    await fill(5);
    await done(Promise.all([users.put("u3", { email: "e1" }), users.put("v", { email: long })]));

    await deploy("n1", [people], 3000);

    expect((await done(db.status())).remark).toContain(
      '2 rows, which you must change or delete: "v"',
    );
    for (const email of ["e1", "e4"])
      expect(await done(failure(users.put("z", { email })))).toMatchObject(DUPLICATE);
    expect(await done(failure(users.byEmail.get("e1")))).toMatchObject({ code: "RAFT_CONFLICT" });
    await done(
      Promise.all([
        users.put("u3", { email: "e1", age: 5 }),
        users.put("v", { email: long, age: 5 }),
      ]),
    );
  });

  test("writes and commands wait for an incomplete unique index, and hold up no other call", async () => {
    const { db, users, done, deploy, fill, states } = await start([plainOf()], 1);
    await fill(20);
    await deploy("n1", [people], 300);

    const [twin, fresh] = [
      failure(users.put("a", { email: "e9" })),
      users.put("b", { email: "x" }),
    ];
    const claimed = db.use(people).claim("c", "y");
    await done(users.put("u1", { email: "e1", age: 5 }));

    expect(await states()).toContain("byEmail building");
    expect(await done(Promise.all([twin, fresh, claimed]))).toMatchObject([
      DUPLICATE,
      { status: "ok" },
      "c",
    ]);
  });

  test("no duplicate gets in while a unique index is widened", async () => {
    const [narrow, wide] = [uniqueBy("email"), uniqueBy("email", "city")];
    const { clock, users, done, deploy, fill } = await start([narrow]);
    await fill(40);

    for (const id of ["n1", "n2", "n3"]) {
      await deploy(id, [wide], 0);
      for (const _ of numbers(5)) {
        expect(await done(failure(users.put("a", { email: "e9", city: "Oslo" })))).toMatchObject({
          statusCode: 409,
        });
        await clock.advance(100);
      }
    }

    await clock.advance(1000);
    await done(users.put("a", { email: "e9", city: "Rome" }));
  });
});

function uniqueBy(...fields: [keyof User, ...(keyof User)[]]) {
  return defineModule("people", { tables: { users: table<User>().unique("mail", ...fields) } });
}

describe("an index follows the code that declares it", () => {
  test("the index of a canary refuses writes until the canary is withdrawn, and is dropped later", async () => {
    const { clock, users, done, deploy, fill, states } = await start([plainOf()]);
    await fill(5);

    await deploy("n3", [uniqueBy("email")]);
    expect(await done(failure(users.put("z", { email: "e0" })))).toMatchObject({ statusCode: 409 });
    await deploy("n3", [plainOf()]);
    await done(users.put("z", { email: "e0" }));

    expect(await states()).toEqual(["mail ready"]);
    await clock.advance(7000);
    expect(await states()).toEqual([]);
  });

  test("an index that a canary has removed is still enforced", async () => {
    const { users, done, deploy, lead, fill } = await start([uniqueBy("email")]);
    await fill(5);

    await deploy("n3", [plainOf()], 7000);
    await lead("n3");

    expect(await done(failure(users.put("z", { email: "e0" })))).toMatchObject({ statusCode: 409 });
  });

  test("a renamed index is not built again", async () => {
    const { clock, db, done, deploy, fill } = await start([peopleOf(1)]);
    await fill(5);

    for (const id of ["n1", "n2", "n3"]) await deploy(id, [uniqueBy("email")]);
    await clock.advance(8000);

    expect(await done(db.listIndexes())).toMatchObject([
      { name: "mail", rows: 0, isEnforced: true },
    ]);
  });

  test("a member that starts without modules drops no index", async () => {
    const { deploy, fill, states } = await start([people], 1);
    await fill(5);

    await deploy("n1", [], 8000);

    expect(await states()).toEqual(READY);
  });
});

describe("the limits of a declaration", () => {
  const users = table<Record<string, string>>();
  test.each([
    ["a reserved name", () => users.index("range", "a")],
    ["a name twice", () => users.index("a", "a").count("a")],
    ["a field twice", () => users.index("a", "a", "a")],
    ["no field", () => users.unique("a", ...([] as unknown as ["a"]))],
    ["five fields", () => users.index("a", "a", "b", "c", "d", "e")],
    ["nine indexes", () => numbers(9).reduce((all, at) => all.index(`i${at}`, `f${at}`), users)],
  ])("%s throws", (_, declare) => {
    expect(declare).toThrow(expect.objectContaining({ code: "RAFT_INVALID_OPTION" }));
  });

  test("no index can hide a property of the table of a client", async () => {
    const view = (await open()).db.table("t");
    const names = [
      ...Object.keys(view),
      ...Object.getOwnPropertyNames(Object.getPrototypeOf(view)),
    ];

    for (const name of names) expect(() => users.count(name), name).toThrow("reserved");
  });

  test("a member refuses more than 1,024 indexes", () => {
    const eight = "abcdefgh".split("").reduce((all, name) => all.count(name), users);
    const tables = Object.fromEntries(numbers(129).map((at) => [`t${at}`, eight]));

    expect(() =>
      storeOfBuild(FORMAT_VERSION, { modules: [defineModule("m", { tables })] }),
    ).toThrow("at most 1024");
  });
});
