/** The processes of the services, their load, and the checks of its results. A wrong result throws. */

import assert from "node:assert/strict";
import { fork } from "node:child_process";
import { once } from "node:events";
import { setTimeout as delay } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { connect } from "../../src/index.ts";
import { TcpClientLink } from "../../src/raft/client/index.ts";
import { programPath } from "../files.ts";
import type { Calls } from "./service.ts";

export type Service = Awaited<ReturnType<typeof startService>>;

/** Lifetime of a session, and of the window of a rate limit. */
const LIFETIME_MS = 20_000;
/** Maximum duration of any wait. */
const TIMEOUT_MS = 120_000;
/** The permanent data is larger than each cache. Its changes cause a snapshot every few minutes. */
const ITEMS = 500;
const ITEM_LENGTH = 60_000;
/** Each round replaces one of these rows, which have indexes. */
const TICKETS = 100;
const TEAMS = 5;

/** Resolves when the member listens. `ready` resolves when it belongs to the cluster, and the service takes calls. */
export async function startService(id: string, data: string, address: string, discover: string) {
  const flags = [address, `${LIFETIME_MS}`, `${TIMEOUT_MS}`];
  const child = fork(programPath("soak/service.js"), flags, {
    env: { ...process.env, QUORATE_ID: id, QUORATE_DATA: data, QUORATE_DISCOVER: discover },
    execArgv: [...process.execArgv, "--expose-gc"],
  });
  child.on("exit", () => assert(child.killed, `${id} has ended`));
  child.on("message", ([name, result]: [string, unknown]) => child.emit(name, result));
  child.setMaxListeners(0);
  const answer = (event: string, what = event) =>
    once(child, event, { signal: AbortSignal.timeout(TIMEOUT_MS) }).catch((cause: unknown) => {
      throw new Error(`the wait for "${what}" of ${id} has failed`, { cause });
    });
  const ready = answer("ready");
  await answer("started");
  let calls = 0;
  return {
    id,
    data,
    address,
    ready,
    pid: child.pid ?? 0,
    async call<Name extends keyof Calls>(name: Name, ...args: Parameters<Calls[Name]>) {
      child.send([`${(calls += 1)}`, name, args]);
      return (await answer(`${calls}`, name))[0] as Awaited<ReturnType<Calls[Name]>>;
    },
    async kill() {
      child.kill("SIGKILL");
      await answer("exit");
    },
  };
}

/** Writes `count` values, eight at a time, and reads each of them in all services. */
async function write(all: readonly Service[], prefix: string, count: number, length: number) {
  const lanes = Array.from({ length: 8 }, async (_, lane) => {
    for (let n = lane + 1; n <= count; n += 8) {
      await all[n % all.length]?.call("put", prefix + n, n, length);
      for (const each of all) check(prefix + n, await each.call("get", prefix + n), n);
    }
  });
  await Promise.all(lanes);
}

/** Writes the data often enough to fill the log, too. */
export async function fillCaches(all: readonly Service[]): Promise<void> {
  for (let pass = 0; pass < 3; pass += 1) await write(all, "item/", ITEMS, ITEM_LENGTH);
}

export async function burst(all: readonly Service[]): Promise<void> {
  await write(all, "large/", 300, 900 * 1024);
  await all[0]?.call("deletePrefix", "large/");
}

/** Runs round `n`, counted from 1, in which `b` must see what `a` has done. Returns the milliseconds of one write. */
export async function round(n: number, a: Service, b: Service): Promise<number> {
  for (const item of [2 * n, 2 * n + 1]) {
    const key = `item/${1 + (item % ITEMS)}`;
    // This caches the old value.
    await b.call("get", key);
    await a.call("put", key, n, ITEM_LENGTH);
    check("a lease read", await b.call("get", key), n);
  }

  const began = performance.now();
  await a.call("logIn", n);
  const writeMs = performance.now() - began;
  const user = `user${n % 100}`;
  const seen = [await b.call("session", n), await a.call("hit", user), await b.call("hit", user)];
  if (performance.now() - began < LIFETIME_MS / 2) check("a session and two hits", seen, [n, 1, 2]);

  const counts = await Promise.all([a, b].map((each) => each.call("countWithLock", `lock${n}`)));
  check("the counts under a lock", [Math.min(...counts), Math.max(...counts)], [2 * n - 1, 2 * n]);
  const [key, team] = [`t${n % TICKETS}`, n % TEAMS];
  await a.call("setTicket", key, n, team);
  const expected = [key, "none", [key], Math.ceil(Math.min(n, TICKETS) / TEAMS)];
  check("the reads through indexes", await b.call("lookUp", n, n - TICKETS, team), expected);

  await Promise.all([a.call("publish", n), a.call("enqueue", n)]);
  check("a signal", await b.call("signal", n), true);
  return writeMs;
}

/** Runs a client that takes a lock and follows a key. If it `vanishes`, the members must expire its session and its lock. */
export async function visit(n: number, endpoints: string[], vanishes: boolean): Promise<void> {
  const link = new TcpClientLink();
  const db = connect({ endpoints, link, timeoutMs: TIMEOUT_MS });
  const key = `visit/${n}`;
  await db.lock(key).acquire();
  const cache = await db.cache({ prefix: key });
  await cache.reached((await db.put(key, n)).index);
  check("a cache", cache.get(key), n);
  await db.delete(key);
  if (vanishes) await link.close();
  await db.close();
}

/** Waits until the background work of all rounds has taken effect exactly once, and all short-lived keys and locks have expired. */
export async function checkEnd(rounds: number, service: Service): Promise<void> {
  const [sum, endedAt] = [(rounds * (rounds + 1)) / 2, Date.now()];
  const becomes = async (what: string, read: () => Promise<unknown>, expected: unknown) => {
    while (!isDeepStrictEqual(await read(), expected) && Date.now() < endedAt + TIMEOUT_MS)
      await delay(500);
    check(what, await read(), expected);
  };
  for (const prefix of ["_sessions/", "_limits/", "large/"])
    await becomes(`keys in ${prefix}`, () => service.call("hasKeys", prefix), false);
  for (const key of ["sum/jobs", "sum/flows", "sum/children"])
    await becomes(key, () => service.call("get", key), sum);
  check("the repeated cron jobs", await service.call("get", "cron/repeats"), 0);
  await becomes("the numbers of messages", () => service.call("heard"), [rounds, rounds]);
  await becomes("the locks", () => service.call("locks"), []);
  await becomes("cron runs", async () => (await service.call("get", "cron/last")) > endedAt, true);
}

export function check(what: string, actual: unknown, expected: unknown): void {
  assert.deepEqual({ [what]: actual }, { [what]: expected });
}
