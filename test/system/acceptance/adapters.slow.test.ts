/** Uses the adapters with their real libraries and three real members, while the leader is killed. Two members are embedded, and a third client connects. */

import { once } from "node:events";
import { setImmediate } from "node:timers/promises";
import { expect, test } from "vitest";
import { rateLimitStore } from "../../../src/integrations/adapters/index.ts";
import {
  chats,
  Gate,
  limitedApp,
  logIn,
  SESSION_APPS,
  untilEnd,
  type Chat,
} from "../../integrations/adapters/support.ts";
import { setUp } from "./adapters.support.ts";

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
