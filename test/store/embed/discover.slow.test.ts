/** Tests `embed` with the option `discover`, on real sockets and disks. A list of addresses stands for the name. */

import { randomBytes } from "node:crypto";
import { existsSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { hostname } from "node:os";
import { join } from "node:path";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import type { Embedded, EmbedOptions } from "../../../src/index.ts";
import { MemberClient } from "../../../src/raft/client/index.ts";
import { addressFor } from "../../../src/replicate/member/identity.ts";
import { settingsOf } from "../../../src/store/embed/options.ts";
import { freePorts, quorate, temporaryFolder } from "../../tools/cli/support.ts";
import { ask, Lines, start } from "./members.ts";
import { makeLeader } from "../../support/leadership.ts";

/** Returns the options of six instances, each with a folder and a port of its own. */
async function instances() {
  const folder = await temporaryFolder();
  const ports = [await freePorts(), await freePorts()].flatMap((port) => [
    port,
    port + 1,
    port + 2,
  ]);
  const addresses = ports.map((port) => `127.0.0.1:${port}`);
  const optionsOf = (n: number): EmbedOptions & { data: string } => ({
    data: join(folder, `${n}`),
    address: addresses[n],
    discover: n < 3 ? addresses.slice(0, 3) : addresses,
    electionTimeoutMs: 300,
  });
  const bootstrap = async (): Promise<void> => {
    const client = MemberClient.connect(addresses[0] ?? "");
    onTestFinished(() => client.close());
    await client.bootstrap();
  };
  const startAll = (...all: number[]) => Promise.all(all.map((n) => start(optionsOf(n))));
  return { optionsOf, bootstrap, startAll };
}

const idsIn = async (db: Embedded) => (await db.waitForLeader()).members.map(({ id }) => id);

describe("discover", () => {
  test("an instance is alive but not ready before bootstrap, and its calls name the command", async () => {
    const { optionsOf, bootstrap, startAll } = await instances();
    const logger = new Lines();
    const db = await start({ ...optionsOf(0), logger });
    const others = await startAll(1, 2);
    await logger.shows(/run "quorate bootstrap"/);

    expect(await ask(db, "/healthz")).toBe("200 ok\n");
    expect(await ask(db, "/readyz")).toMatch(/^503 .*quorate bootstrap/);
    await expect(db.put("k", 1, { timeoutMs: 500 })).rejects.toThrow("quorate bootstrap");
    const waiting = db.put("k", 2, { timeoutMs: 60_000 });
    await bootstrap();

    await Promise.all([waiting, db.ready()]);
    expect(db.member.id).toMatch(RegExp(`^${hostname().slice(0, 5)}.*-[0-9a-f]{6}$`));
    await expect(bootstrap()).rejects.toThrow("there is a cluster already");
    const metrics = await Promise.all([db, ...others].map((each) => ask(each, "/metrics")));
    // The three members share a thread, so each answer has the metrics of all of them.
    const lines = new Set(metrics.join("").match(/^quorate_tolerated_failures.*/gm));
    expect([...lines]).toEqual([expect.stringMatching(/ 1$/)]);
  });

  test.each([false, true])(
    "each line of the log has the id of the member (thread: %s)",
    async (thread) => {
      const { optionsOf } = await instances();
      const lines: string[] = [];
      const spy = vi
        .spyOn(process.stderr, "write")
        .mockImplementation((line) => lines.push(String(line)) > 0);
      onTestFinished(() => spy.mockRestore());

      const db = await start({ ...optionsOf(0), thread, logger: undefined });
      await db.close();

      expect(lines.join("")).toContain("listens on");
      const names = lines.flatMap((line) => /^\S+Z (\S+) /.exec(line)?.[1] ?? []);
      expect(new Set(names)).toEqual(new Set([db.member.id]));
    },
  );

  test("a job that was running during a backup runs again after the restore, without a warning", async () => {
    const { optionsOf } = await instances();
    const folder = await temporaryFolder();
    const file = join(folder, "backup");
    const source = await start({ data: join(folder, "source"), leaseTtlMs: 2000 });
    const { address } = await source.member.status();
    await source.queue("backups").enqueue(null, { id: "a" });
    await new Promise((resolve) => {
      void source
        .queue("backups")
        .work(async () => resolve(await quorate("backup", file, "--endpoints", address)));
    });
    const [lines, warnings] = [new Lines(), new Lines()];
    const logger = { info: lines.info, warn: warnings.warn, error: warnings.error };
    const [db] = await Promise.all([0, 1, 2].map((n) => start({ ...optionsOf(n), logger })));

    await quorate("bootstrap", optionsOf(0).address ?? "", "--backup", file, "--jobs=run");
    await Promise.race([lines.shows(/the job "a"/), warnings.shows(/the job "a"/)]);

    expect(warnings.text).not.toContain('the job "a"');
    expect(lines.text).toContain("runs again: it was running before the cluster was restored");
    await new Promise((resolve) => void db?.queue("backups").work(() => resolve(true)));
  });

  test("a deployment replaces all instances at once without a failed call", async () => {
    const { bootstrap, startAll } = await instances();
    const old = await startAll(0, 1, 2);
    await bootstrap();
    await old[0]?.put("kept", "yes");
    const fresh = await startAll(3, 4, 5);
    const [db] = fresh as [Embedded];
    const over = new AbortController();
    let count = 0;
    const counting = (async () => {
      for (; !over.signal.aborted; count += 1)
        await db.increment("count", 1, { timeoutMs: 60_000 });
    })();

    await Promise.all(old.map((each) => each.close()));
    over.abort();
    await counting;

    // A voter that has not seen its successor in time stops without it, and is replaced later.
    await expect
      .poll(async () => (await idsIn(db)).toSorted(), { timeout: 30_000 })
      .toEqual(fresh.map(({ member }) => member.id).toSorted());
    expect([(await db.get("kept")).value, (await db.get("count")).value]).toEqual(["yes", count]);
  });

  test("a leader whose file is damaged heals while a fourth instance starts and a follower leaves", async () => {
    const { optionsOf, bootstrap } = await instances();
    const logger = new Lines();
    const options = { logger, snapshot: { everyEntries: 20, keepEntries: 1 }, timeoutMs: 60_000 };
    const all = await Promise.all([0, 1, 2].map((n) => start({ ...optionsOf(n), ...options })));
    const [db, leaving] = all as [Embedded, Embedded];
    await bootstrap();
    for (let n = 0; n < 80; n += 1) await db.put(`large/${n}`, randomBytes(160_000));
    await makeLeader(db, db.member.id);
    const folder = join(optionsOf(0).data, "state");
    const [largest = ""] = readdirSync(folder)
      .flatMap((name) => (name.endsWith(".ldb") ? join(folder, name) : []))
      .toSorted((a, b) => statSync(b).size - statSync(a).size);
    const bytes = readFileSync(largest);
    writeFileSync(largest, bytes.with(80_000, (bytes[80_000] ?? 0) ^ 1), { flag: "r+" });

    const fourth = await start({ ...optionsOf(3), ...options });
    await logger.shows(/as a learner/);
    await Promise.all([leaving.close(), fourth.ready()]);

    // Another leader may have sent the files. A comparison then finds the damage.
    const members = [1, 2, 3].map(() => ({ result: "equal" }));
    await vi.waitFor(async () => expect(await db.verify()).toMatchObject({ members }), 60_000);
    expect(logger.text).toContain("state is damaged");
    expect(logger.text).not.toContain("the member has stopped");
    expect(await ask(db, "/healthz")).toBe("200 ok\n");
  });

  test("only the last process of a folder leaves, even if it did not run the member", async () => {
    const { optionsOf, bootstrap, startAll } = await instances();
    const [db] = (await startAll(0, 1, 2)) as [Embedded];
    await bootstrap();
    const [first, second] = [
      await start({ ...optionsOf(3), thread: true }),
      await start(optionsOf(3)),
    ];
    const third = await start(optionsOf(3));
    await first.ready();
    const { id } = first.member;
    const before = await db.waitForLeader();

    await first.close();
    await second.ready();
    expect([second.member.id, await idsIn(db)]).toEqual([id, expect.arrayContaining([id])]);
    // The members have not changed. Only an election can add an entry.
    const { lastIndex, currentTerm } = await db.waitForLeader();
    expect(lastIndex - before.lastIndex).toBeLessThanOrEqual(currentTerm - before.currentTerm);
    await Promise.all([second.close(), third.close()]);

    expect(await idsIn(db)).not.toContain(id);
    expect(readdirSync(join(optionsOf(3).data, "users"))).toEqual([]);
    const again = await start(optionsOf(3));
    await again.ready();
    expect(again.member.id).toBe(id);
  });

  test("close stops waiting for a successor after its time limit", async () => {
    const { optionsOf, bootstrap } = await instances();
    const slow = { electionTimeoutMs: 3_000 };
    const all = await Promise.all([0, 1, 2].map((n) => start({ ...optionsOf(n), ...slow })));
    await bootstrap();
    const startedAt = performance.now();
    await Promise.all(all.map((db) => db.close({ timeoutMs: 100 })));
    expect(performance.now() - startedAt).toBeLessThan(30_000);
  });

  test("close works as the listener of a signal", async () => {
    const db = await start({ data: join(await temporaryFolder(), "data") });
    await db.close("SIGTERM" as never);
    await expect(db.get("k")).rejects.toMatchObject({ code: "RAFT_STOPPED" });
  });

  test("an unused folder from another host is moved aside, so that the instances of an image differ", async () => {
    const { optionsOf } = await instances();
    await (await start({ ...optionsOf(0), id: "builder" })).close();
    const db = await start(optionsOf(0));
    expect(db.member.id).not.toBe("builder");
    expect(readdirSync(optionsOf(0).data)).toContainEqual(expect.stringMatching(/^unused-/));
    expect(existsSync(join(optionsOf(0).data, "log"))).toBe(true);
  });

  test("a folder from another host is not moved aside if its state is older than its blank log", async () => {
    const options = (await instances()).optionsOf(0);
    await (await start({ data: options.data })).close();
    for (const name of ["guard", "log"]) rmSync(join(options.data, name), { recursive: true });
    await (await start({ ...options, id: "former" })).close();

    await start(options);

    expect(readdirSync(options.data).join()).not.toContain("unused-");
  });

  test("the address is the one of this host to which the name leads, unless there are several", async () => {
    expect(await addressFor(["192.0.2.1:7000", "127.0.0.1:7001"])).toBe("127.0.0.1:7001");
    expect(await addressFor(["[::1]:7001", "127.0.0.1:7001"])).toBe("127.0.0.1:7001");
    await expect(addressFor(["127.0.0.1:7001", "127.0.0.1:7002"])).rejects.toThrow(
      "set the address",
    );
  });

  test("QUORATE_EPHEMERAL_DISK is true or false, and only counts with discover", () => {
    const [discover, name] = ["a:1", "QUORATE_EPHEMERAL_DISK"];
    expect(settingsOf({ discover }, { [name]: "true" }).member.ephemeralDisk).toBe(true);
    expect(settingsOf({ discover }, { [name]: "false" }).member.ephemeralDisk).toBe(false);
    expect(settingsOf({}, { [name]: "true" }).member.ephemeralDisk).toBeUndefined();
    expect(() => settingsOf({ discover }, { [name]: "no" })).toThrow(name);
  });

  test("the options come from the environment, and exclude peers", () => {
    const environment = { QUORATE_DISCOVER: "a:1, b:1", QUORATE_ZONE: "east" };
    expect(settingsOf({}, environment).member).toMatchObject({
      discover: ["a:1", "b:1"],
      zone: "east",
    });
    expect(() => settingsOf({}, { ...environment, QUORATE_PEERS: "a=a:1" })).toThrow(
      "excludes peers",
    );
    expect(() => settingsOf({ discover: "shop" }, {})).toThrow("host:port");
    expect(() =>
      settingsOf({ discover: "shop:1", tls: { cert: "c", key: "k", ca: "a" } }, {}),
    ).toThrow("tls needs id");
  });
});
