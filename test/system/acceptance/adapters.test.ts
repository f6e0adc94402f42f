/** Uses the adapters with their real libraries and three real members, while the leader is killed. Two members are embedded, and a third client connects. */
// @module-tag slow

import { fork } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { setImmediate } from "node:timers/promises";
import { Keyv } from "keyv";
import { expect, onTestFinished, test } from "vitest";
import { connect } from "../../../src/index.ts";
import { keyvStore, rateLimitStore } from "../../../src/integrations/adapters/index.ts";
import {
  chats,
  Gate,
  limitedApp,
  logIn,
  SESSION_APPS,
  untilEnd,
  type Chat,
} from "../../integrations/adapters/support.ts";
import { application } from "../../store/embed/application.ts";
import { start, threeMembers } from "../../store/embed/members.ts";

const MEMBER = `
  import { embed } from "quorate";

  process.on("disconnect", () => process.exit());
  const logger = { info() {}, warn() {}, error() {} };
  await embed({ ...JSON.parse(process.argv[2]), thread: false, logger });`;

async function setUp() {
  const [cwd, { optionsOf, addressOf }] = await Promise.all([
    application({ "main.js": MEMBER }),
    threeMembers(),
  ]);
  const leader = fork(join(cwd, "main.js"), [JSON.stringify(optionsOf(3))], { cwd, execArgv: [] });
  const kill = async (): Promise<void> => {
    if (leader.kill("SIGKILL")) await once(leader, "exit");
  };
  onTestFinished(kill);
  const embedded = (n: number) => start({ ...optionsOf(n), consistency: "lease" });
  const [first, second] = await Promise.all([embedded(1), embedded(2)]);
  const remote = connect([3, 1, 2].map(addressOf));
  onTestFinished(() => remote.close());
  await expect.poll(() => remote.transferLeadership("n3")).toBeUndefined();
  return { first, second, remote, kill };
}

test("of 50 parallel requests to two applications, exactly 20 pass", async () => {
  const { first, remote, kill } = await setUp();
  const apps = await Promise.all(
    [first, remote].map((db) =>
      limitedApp(rateLimitStore(db, "login", { timeoutMs: 30_000 }), { limit: 20 }),
    ),
  );

  const requests = Array.from({ length: 50 }, (_, n) => fetch(apps[n % 2] ?? ""));
  await Promise.race(requests).then(kill);

  const statuses = (await Promise.all(requests)).map(({ status }) => status);
  expect(statuses.toSorted((a, b) => a - b)).toEqual(statuses.map((_, n) => (n < 20 ? 200 : 429)));
});

test.each(["express-session", "@fastify/session"] as const)(
  "a session of %s holds at all instances, needs at most one write for 1,000 requests, and ends for good",
  async (library) => {
    const { first, second, remote, kill } = await setUp();
    const gate = new Gate();
    const apps = await Promise.all(
      [first, second, remote].map((db) => SESSION_APPS[library](db, gate)),
    );
    const ask = await logIn(apps[0] ?? "");
    const before = (await remote.get("none")).index;

    for (let n = 0; n < 100; n += 1) {
      const answers = Array.from({ length: 10 }, (_, at) => ask(apps[at % 3] ?? ""));
      if (n === 50) await kill();
      expect(new Set(await Promise.all(answers))).toEqual(new Set(["ann 0"]));
    }
    // Each election adds entries, too.
    expect((await remote.get("none")).index - before).toBeLessThan(10);
    const slow = ask(`${apps[0]}/slow-visit`);
    await gate.arrived;
    await ask(`${apps[2]}/logout`);
    gate.open();
    await slow;

    expect(await Promise.all(apps.map(ask))).toEqual(apps.map(() => "guest 0"));
  },
);

test("10,000 broadcasts arrive once and in order, and Keyv keeps its entries @nightly", async () => {
  const { first, second, remote, kill } = await setUp();
  const [a, b, c] = (await chats([remote, first, second])) as [Chat, Chat, Chat];
  const received = (await Promise.all([a.join(), b.join(), c.join()])).map(untilEnd);
  const [writer, reader] = [remote, first].map((db) => new Keyv({ store: keyvStore(db) }));

  for (let n = 0; n < 10_000; n += 1) {
    a.io.emit("count", n);
    if (n === 5050) await kill();
    if (n % 200 !== 0) continue;
    await writer?.set("count", n);
    expect(await reader?.get("count")).toBe(n);
  }
  a.io.emit("end");

  for (const events of await Promise.all(received))
    expect(events.map(([, n]) => n)).toEqual([...Array(10_000).keys()]);
});

test("without the log, each server of socket.io emits gap at a failover, and packets stay in order", async () => {
  const { first, second, remote, kill } = await setUp();
  const all = await chats([first, second, remote], undefined, false);
  const [{ io }] = all as [Chat];
  const received = (await Promise.all(all.map((chat) => chat.join()))).map(untilEnd);
  const gaps = all.map((chat) => once(chat.io.of("/").adapter, "gap"));

  for (let n = 0; n < 90; n += 1) {
    io.emit("count", n);
    if (n === 30) await kill();
    if (n === 59) await Promise.all(gaps);
    await setImmediate();
  }
  io.emit("end");

  for (const events of await Promise.all(received)) {
    const counts = events.map(([, n]) => Number(n));
    expect(counts).toEqual([...new Set(counts)].toSorted((a, b) => a - b));
    expect(counts.filter((n) => n >= 60)).toHaveLength(30);
  }
  expect(await io.fetchSockets()).toHaveLength(3);
});
