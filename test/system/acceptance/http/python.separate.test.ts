/** Runs the Python programs of the guide. */

import { expect, test, vi } from "vitest";
import { LONG_TIMEOUT_MS } from "../../../tools/cli/support.ts";
import { preparePython, python, startStore, type Store } from "./support.ts";

const TTL_MS = 3000;

async function start(): Promise<Store> {
  const store = await startStore(1);
  preparePython(store.ports, TTL_MS);
  return store;
}

test("the Python worker runs jobs, goes on after it has lost its lease, and ends the lease on Ctrl-C", async () => {
  const { client } = await start();
  const mail = client.queue("mail");
  const worker = python("worker.py");

  await mail.result((await mail.enqueue({ order: 7 })).id);
  for (const { id } of await client.listLeases()) await client.revokeLease(id);
  await mail.result((await mail.enqueue({ order: 8 })).id);
  await worker.stop("SIGINT");

  expect((await client.get("mailed/7")).value).toBe(1);
  expect((await client.get("mailed/8")).value).toBe(1);
  expect(await client.listLeases()).toEqual([]);
});

test("the Python worker reports errors, enforces time limits, and keeps a job for longer than the TTL", async () => {
  const { client } = await start();
  const naps = client.queue("naps");
  await naps.enqueue("no number", { id: "wrong", maxAttempts: 1 });
  await naps.enqueue(600, { id: "slow", maxAttempts: 1, attemptTimeoutMs: 200 });
  await naps.enqueue((1.5 * TTL_MS) / 1000, { id: "long", maxAttempts: 1 });

  python("-c", 'import time, worker; worker.work("naps", lambda job: time.sleep(job["data"]))');

  await naps.result("long");
  expect((await naps.get("wrong"))?.error).toContain("TypeError");
  expect((await naps.get("slow"))?.error).toContain("the job has taken too long");
});

test("the Python lock waits for a holder in Node, and the next holder in Node waits for Python", async () => {
  const { client } = await start();
  const first = await client.lock("report").acquire();
  const firstToken = first.token;
  const program = python("lock.py");
  await vi.waitFor(async () => {
    expect(await client.listLocks()).toHaveLength(2);
  }, LONG_TIMEOUT_MS);
  expect(program.output).toBe("");

  await first.release();
  const last = await client.lock("report").acquire();

  const tokens = (await program.shows(/with the token (\d+)/g, 3)).map(Number);
  expect(tokens[0]).toBeGreaterThan(firstToken);
  expect(tokens[0]).toBeLessThan(last.token);
});

test("the Python lock raises Lost if no server renews its lease", async () => {
  const { servers } = await start();
  const program = python(
    "-uc",
    `import lock, store, time
with lock.lock("report") as (_, lease):
    print("holding")
    try:
        while True: lease.check(); time.sleep(0.01)
    except store.Lost: print("lost")`,
  );
  await program.shows(/holding/g);

  for (const server of servers) server.signal("SIGSTOP");

  expect(await program.shows(/^lost$/gm)).toHaveLength(1);
});

test("a Python program with a wrong token ends with the message of the server", async () => {
  await start();
  vi.stubEnv("QUORATE_HTTP_TOKEN", "wrong");

  expect(await python("worker.py").shows(/RuntimeError: .*token/g)).toHaveLength(1);
});
