/** Tests indexes with three real services that are killed, deployed and restored. `SEED=...` repeats the choices, but not the timing. */

import { fork, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { connect, defineModule, isRaftError, table, type Client } from "../../../src/index.ts";
import { IDS, memberEnvironment } from "../../support/example.ts";
import { seededRandom } from "../../support/random.ts";
import {
  endpointsFrom,
  freePorts,
  Program,
  quorate,
  temporaryFolder,
} from "../../tools/cli/support.ts";
import { seed } from "../../support/seed.ts";
import { makeLeader } from "../../support/leadership.ts";

vi.setConfig({ testTimeout: 600_000 });

const LONG_TIMEOUT = { timeout: 180_000, interval: 100 };
const CITIES = ["Bern", "Berne", "Lagos", "Lima"];

type User = { email: string; city: string; since: number };

/** The same as release 2 of `people-module.mjs`, with types. A client does not run the functions. */
const people = defineModule("people", {
  version: 2,
  tables: {
    users: table<User>()
      .unique("byEmail", "email")
      .count("perCity", "city")
      .index("byCity", "city", "since"),
  },
  commands: { swap: (_tables, _first: string, _second: string): void => undefined },
});

const userOf = (n: number): User => ({
  email: `${n}@example.com`,
  city: CITIES[n % 4] ?? "",
  since: n % 1000,
});

async function services(release: number, folder?: string, ids: readonly string[] = IDS) {
  const [cwd, port] = [folder ?? (await temporaryFolder()), await freePorts()];
  const running = new Map<string, ChildProcess>();
  const stop = async (id: string, signal: NodeJS.Signals): Promise<void> => {
    const child = running.get(id);
    running.delete(id);
    if (child?.kill(signal) === true) await once(child, "exit");
  };
  const start = async (id: string, number: number, until = "ready"): Promise<void> => {
    const alone = ids.length === 1 && { QUORATE_PEERS: `${id}=127.0.0.1:${port}` };
    const env = { ...process.env, ...memberEnvironment(id, port), ...alone, RELEASE: `${number}` };
    const program = new URL("people-service.mjs", import.meta.url);
    const child = fork(program, [until], { cwd, env, execArgv: [], stdio: "ignore" });
    running.set(id, child);
    await once(child, "message");
  };
  const endpoints = endpointsFrom(port).split(",").slice(0, ids.length).join();
  // A write of a new unique value waits for the whole build, which the kills prolong.
  const db = connect({ endpoints, timeoutMs: 300_000 });
  onTestFinished(async () => {
    await db.close();
    await Promise.all(ids.map((id) => stop(id, "SIGKILL")));
  });
  await Promise.all(ids.map((id) => start(id, release)));
  return {
    db,
    users: db.table(people, "users"),
    run: (...args: readonly string[]) => new Program(...args, "--endpoints", endpoints).ended,
    restart: (id: string, number: number) => stop(id, "SIGTERM").then(() => start(id, number)),
    /** Does not wait until the new process is ready, because that can take until its indexes are built. */
    crash: (id: string, number: number) =>
      stop(id, "SIGKILL").then(() => start(id, number, "running")),
    owner: async (id: string, email: string): Promise<unknown> => {
      const child = running.get(id) as ChildProcess;
      child.send(email);
      return ((await once(child, "message"))[0] as { owner?: string }).owner;
    },
  };
}

async function fill(db: Client, rows: number): Promise<void> {
  for (let first = 0; first < rows; first += 500) {
    const numbers = Array.from({ length: 500 }, (_, at) => first + at);
    await db.transaction({
      then: numbers.map((n) => ({ type: "put", key: `people/users/${n}`, value: userOf(n) })),
    });
  }
}

async function all<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
  const list = [];
  for await (const item of items) list.push(item);
  return list;
}

const compare = (a: string | number, b: string | number): number => (a < b ? -1 : Number(a > b));

/** Checks that each index equals a scan of the table, and returns the number of rows. No row may change meanwhile. */
async function audit(db: Client): Promise<number> {
  const users = db.table(people, "users");
  const rows = (await all(users.scan())).map(({ key, value }) => ({ key, value }));
  expect(await all(users.byEmail.scan())).toEqual(
    rows.toSorted((a, b) => compare(a.value.email, b.value.email)),
  );
  expect(await all(users.byCity.scan())).toEqual(
    rows.toSorted((a, b) => compare(a.value.city, b.value.city) || a.value.since - b.value.since),
  );
  for (const city of CITIES)
    expect(await users.perCity.get(city)).toBe(
      rows.filter(({ value }) => value.city === city).length,
    );
  return rows.length;
}

const statesIn = async (db: Client) =>
  Object.fromEntries((await db.listIndexes()).map(({ name, state }) => [name, state]));
const READY = { byEmail: "ready", perCity: "ready", byCity: "ready" };

test(`indexes are built through nine kills, while rows are written, swapped and expire (seed ${seed})`, async () => {
  const ROWS = 60_000;
  const { db, users, crash, run } = await services(1);
  await fill(db, ROWS);
  const random = seededRandom(seed);
  const any = (): number => Math.floor(random() * ROWS);
  const [over, unexpected] = [new AbortController(), [] as unknown[]];
  let fresh = ROWS;
  const writes = [
    () => db.use(people).swap(`${any()}`, `${any()}`),
    () => users.put(`${any()}`, userOf((fresh += 1))),
    () => users.put(`${any()}`, userOf((fresh += 1)), { ttlMs: 300 }),
    () => users.delete(`${any()}`),
  ];
  const writing = [...writes, ...writes].map(async (write) => {
    while (!over.signal.aborted) await write().catch((error: unknown) => unexpected.push(error));
  });

  let killsDuringBuilds = 0;
  for (const id of IDS) await crash(id, 2);
  for (let kills = 3; kills < 9; kills += 1) {
    if (Object.values(await statesIn(db)).includes("building")) killsDuringBuilds += 1;
    await crash((await db.waitForLeader()).id, 2);
  }
  await db.waitForRelease();
  over.abort();
  await Promise.all(writing);
  await users.put("last", userOf(fresh + 1), { ttlMs: 1000 });
  await expect.poll(async () => (await users.get("last")).value, LONG_TIMEOUT).toBeUndefined();

  expect(await audit(db)).toBeGreaterThan(ROWS / 2);
  expect(unexpected).toEqual([]);
  expect(killsDuringBuilds).toBeGreaterThanOrEqual(3);
  expect(await run("verify")).toMatchObject({ code: 0 });
});

test("one of 100 concurrent writes gets a unique value, and lease reads of every service see each new owner", async () => {
  const { users, owner, db } = await services(2);
  const results = await Promise.allSettled(
    Array.from({ length: 100 }, (_, n) => users.put(`${n}`, userOf(0))),
  );
  const errors = results.flatMap((each) =>
    each.status === "rejected" ? [each.reason as Error] : [],
  );
  expect(errors).toHaveLength(99);
  for (const error of errors) {
    expect(isRaftError(error, "RAFT_INVALID_COMMAND")).toBe(true);
    expect(error).toMatchObject({ statusCode: 409, outcome: "rejected" });
    expect(error.message).toContain("byEmail");
  }

  await users.put("a", userOf(1));
  await users.put("b", userOf(2));
  for (let round = 0; round < 300; round += 1) {
    await db.use(people).swap("a", "b");
    const owners = await Promise.all(IDS.map((id) => owner(id, userOf(1).email)));
    expect(owners.join("")).toBe(round % 2 === 0 ? "bbb" : "aaa");
  }
});

test("a duplicate holds the new instance, a rollback rebuilds nothing, and an index that a release lacks is no longer enforced", async () => {
  const { db, users, restart, run } = await services(1);
  await fill(db, 5000);
  await users.put("twin", userOf(7));

  const held = restart("n1", 2);
  await expect
    .poll(async () => (await run("status")).stdout, LONG_TIMEOUT)
    .toContain('"7" and "twin" have the same email');
  await users.delete("twin");
  await held;
  await expect.poll(() => statesIn(db), LONG_TIMEOUT).toEqual(READY);

  for (const release of [1, 2])
    for (const id of IDS) {
      await restart(id, release);
      await makeLeader(db, id);
      await users.put(`${release}${id}`, { ...userOf(0), email: `${release}${id}` });
      expect(await statesIn(db)).toEqual(READY);
    }
  expect(await audit(db)).toBe(5006);

  for (const id of IDS) await restart(id, 3);
  // It is only dropped after ten minutes. The simulator checks that.
  await expect
    .poll(
      async () => (await db.listIndexes()).filter(({ isEnforced }) => !isEnforced),
      LONG_TIMEOUT,
    )
    .toMatchObject([{ name: "byCity", state: "ready" }]);
  expect(await run("verify")).toMatchObject({ code: 0 });
});

test("a restored backup and an imported export have right indexes", async () => {
  const [old, folder] = [await services(2), await temporaryFolder()];
  const [backup, exported] = [join(folder, "backup"), join(folder, "export")];
  await fill(old.db, 5000);
  expect(await old.run("backup", backup)).toMatchObject({ code: 0 });
  await writeFile(exported, (await old.run("export")).stdout);

  const flags = ["--data", join(folder, "data/n1"), "--id", "n1", "--address", "127.0.0.1:7000"];
  expect(await quorate("bootstrap", "--backup", backup, ...flags)).toMatchObject({ code: 0 });
  const restored = await services(2, folder, ["n1"]);
  expect(await statesIn(restored.db)).toEqual(READY);
  expect(await audit(restored.db)).toBe(5000);

  const imported = await services(2, undefined, ["n1"]);
  expect(await imported.run("import", exported)).toMatchObject({ code: 0 });
  expect(await audit(imported.db)).toBe(5000);

  await imported.users.delete("7");
  await imported.users.put("twin", userOf(7));
  const refused = await imported.run("import", exported, "--overwrite");
  expect([refused.code, refused.stderr]).toEqual([2, expect.stringContaining("the same email")]);
  await audit(imported.db);
});
