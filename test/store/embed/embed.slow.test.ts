/** Tests `embed` with real members. */

import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { once } from "node:events";
import { describe, expect, onTestFinished, test } from "vitest";
import { connect } from "../../../src/index.ts";
import { freePorts, occupy, temporaryFolder } from "../../tools/cli/support.ts";
import { manualSystemTime } from "../../support/strangers.ts";
import { certificate } from "../../raft/transport/fixtures.ts";
import { ask, Lines, start, threeMembers } from "./members.ts";
import { makeLeader } from "../../support/leadership.ts";

describe("the member of a folder", () => {
  test("its status, readiness and metrics are available with and without the member", async () => {
    const [data, logger] = [await temporaryFolder(), new Lines()];
    const first = await start({ data, thread: true, logger });
    const second = await start({ data });
    await first.queue("mail").enqueue({ to: "ann" });

    expect([first.member.isHere, second.member.isHere]).toEqual([true, false]);
    await logger.shows(/leader in term/);
    for (const db of [first, second]) {
      await db.ready();
      expect(await db.member.status()).toMatchObject({ id: "n1", role: "leader" });
      expect(await ask(db, "/healthz")).toBe("200 ok\n");
      expect(await ask(db, "/readyz")).toBe("200 ready\n");
      expect(await ask(db, "/metrics")).toContain('\nquorate_leader{member="n1"} 1');
      expect(await ask(db, "/metrics")).toContain('\nquorate_jobs{queue="mail",state="waiting"} 1');
      expect(await ask(db, "/status")).toBe("404 not found\n");
    }
  });

  test("a service is not ready from the call of close on, although the member of its folder still runs", async () => {
    const data = await temporaryFolder();
    const [first, second] = [await start({ data }), await start({ data })];
    await second.ready();

    const closed = second.close();

    const answers = await Promise.all([ask(second, "/readyz"), ask(second, "/healthz")]);
    await closed;
    expect(answers).toEqual(["503 not ready: it is closing\n", "200 ok\n"]);
    expect(await ask(first, "/readyz")).toBe("200 ready\n");
  });

  test("a backup that close interrupts rejects with RAFT_STOPPED", async () => {
    const db = await start({ data: await temporaryFolder() });
    await db.put("k", 1);

    const backup = db.backup(async (stream) => {
      await db.close();
      await stream.toArray();
    });

    await expect(backup).rejects.toMatchObject({ code: "RAFT_STOPPED" });
  });

  test("its handler does not ask the member for each request for expensive metrics", async () => {
    const db = await start({ data: await temporaryFolder() });
    await db.ready();
    const time = manualSystemTime();
    let asked = 0;
    const onRequest = (event: unknown): void => {
      if (!/.\/metrics$/.test((event as { request: { path: string } }).request.path)) return;
      asked += 1;
      time.now += 300;
    };
    subscribe("http.client.request.start", onRequest);
    onTestFinished(() => void unsubscribe("http.client.request.start", onRequest));

    const answers = [await ask(db, "/metrics"), await ask(db, "/metrics")];

    expect([asked, answers[1]]).toEqual([1, answers[0]]);
  });

  test("its events arrive with and without the member", async () => {
    const { optionsOf } = await threeMembers();
    const both = [await start(optionsOf(1)), await start(optionsOf(1))];
    const events = both.flatMap(({ member }) =>
      ["role", "leader", "members"].map((name) => once(member, name)),
    );

    await Promise.all([start(optionsOf(2)), start(optionsOf(3))]);

    const [, , [members] = []] = await Promise.all(events);
    expect(members).toHaveLength(3);
  });
});

describe("one member per folder", () => {
  test("a cluster of one says so, and another process takes over with its calls and locks", async () => {
    const [data, logger] = [await temporaryFolder(), new Lines()];
    const first = await start({ data, logger });
    const second = await start({ data });
    const lock = await second.lock("report").acquire();

    const calls = Array.from({ length: 200 }, () => second.increment("count"));
    await first.close();
    await Promise.all([...calls, second.increment("count")]);

    expect(logger.text).toMatch(/listens on 127\.0\.0\.1:\d+[^]*is a cluster of one/);
    expect(await second.get("count")).toMatchObject({ value: 201 });
    expect([second.member.isHere, lock.signal.aborted]).toEqual([true, false]);
  });

  test("one process runs the member if several start at the same moment", async () => {
    const data = await temporaryFolder();
    const all = await Promise.all([1, 2, 3, 4].map(() => start({ data })));

    await Promise.all(all.map((db) => db.increment("count")));

    expect(all.filter(({ member }) => member.isHere)).toHaveLength(1);
    expect(await all[0]?.get("count")).toMatchObject({ value: 4 });
  });

  test("a process with another id is refused", async () => {
    const { optionsOf } = await threeMembers();
    await start(optionsOf(1));

    await expect(start({ ...optionsOf(1), id: "n2" })).rejects.toMatchObject({
      code: "RAFT_WRONG_NODE",
    });
  });

  test("a folder that was bootstrapped alone accepts peers only after it has grown", async () => {
    const { optionsOf, addressOf } = await threeMembers();
    const { data } = optionsOf(1);
    const alone = await start({ data });
    await alone.put("key", "kept");
    await alone.close();
    await expect(start(optionsOf(1))).rejects.toMatchObject({ code: "RAFT_WRONG_CLUSTER" });

    const reachable = await start({ data, address: addressOf(1) });
    const joined = await Promise.all([2, 3].map((n) => start(optionsOf(n))));
    await reachable.changeMembers({
      add: [2, 3].map((n) => ({ id: `n${n}`, address: addressOf(n) })),
    });
    await Promise.all(joined.map((db) => db.ready()));
    await reachable.close();

    await expect(start({ data })).rejects.toMatchObject({ code: "RAFT_WRONG_CLUSTER" });
    const grown = await start(optionsOf(1));
    await grown.ready();
    expect((await grown.member.status()).members).toHaveLength(3);
    expect(await grown.get("key")).toMatchObject({ value: "kept" });
  });
});

describe("options", () => {
  test("a port that stays in use is an error", async () => {
    const port = await freePorts();
    await occupy(port);
    const options = { data: await temporaryFolder(), address: `127.0.0.1:${port}` };

    await expect(start(options)).rejects.toMatchObject({ code: "RAFT_ADDRESS_IN_USE" });
  });

  test("a member with tls only accepts clients with a certificate", async () => {
    const { cert, key, ca } = certificate("n1");
    const tls = { cert: Buffer.from(cert), key: Buffer.from(key), ca: Buffer.from(ca) };
    const db = await start({ data: await temporaryFolder(), thread: true, tls });
    await db.put("key", 1);
    const { address } = await db.member.status();
    const client = connect({ endpoints: [address], tls: certificate("client") });
    const stranger = connect({ endpoints: [address], timeoutMs: 200 });
    onTestFinished(async () => {
      await Promise.all([client.close(), stranger.close()]);
    });

    expect(await client.get("key")).toMatchObject({ value: 1 });
    await expect(stranger.get("key")).rejects.toThrow(address);
  });

  test("a new member waits until it is added", async () => {
    const { optionsOf, addressOf } = await threeMembers();
    const first = await start({ data: optionsOf(1).data, address: addressOf(1) });
    await first.ready();
    const logger = new Lines();

    const second = await start({ ...optionsOf(2), logger });

    await logger.shows(/waits: .*add/);
    await expect(second.ready({ timeoutMs: 300 })).rejects.toThrow(/add/);
    expect((await first.member.status()).members).toHaveLength(1);
  });
});

test("before the bootstrap, calls say which peers are missing, and workers wait", async () => {
  const { optionsOf, addressOf } = await threeMembers();
  const [db] = await Promise.all([start(optionsOf(1)), start(optionsOf(2))]);
  const worked = new Promise((resolve, reject) => {
    db.queue("mail")
      .work(({ data }) => resolve(data))
      .catch(reject);
  });
  const missing = `needs all members: no answer yet from n3 at ${addressOf(3)}`;

  await Promise.all([
    expect(db.put("key", 1, { timeoutMs: 1000 })).rejects.toThrow(missing),
    expect(db.ready({ timeoutMs: 1000 })).rejects.toThrow(missing),
    expect(db.ready({ signal: AbortSignal.abort() })).rejects.toMatchObject({
      code: "RAFT_ABORTED",
    }),
  ]);
  await start(optionsOf(3));
  await db.ready();
  await db.queue("mail").enqueue("hello");

  expect(await worked).toBe("hello");
});

test("close stops workers, releases locks and hands over the leadership", async () => {
  const { optionsOf } = await threeMembers();
  const [first, second] = await Promise.all([
    start(optionsOf(1)),
    start(optionsOf(2)),
    start(optionsOf(3)),
  ]);
  await makeLeader(first, "n1");
  await first.lock("report").acquire();
  const working = first.queue("mail").work(() => undefined);
  const { currentTerm } = await first.member.status();

  await first.close();

  await working;
  expect((await second.member.status()).currentTerm).toBeGreaterThan(currentTerm);
  expect(await second.listLocks()).toEqual([]);
  await expect(first.ready()).rejects.toMatchObject({ code: "RAFT_STOPPED" });
});
