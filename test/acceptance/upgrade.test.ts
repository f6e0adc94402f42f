/**
 * Upgrades a cluster from an earlier commit to this checkout, one member at a time, while clients of both builds use it.
 *
 *     npm run test:upgrade                        from the last release, 0.2.0
 *     COMMIT=HEAD~5 npm run test:upgrade          from another commit
 *
 * The test builds the earlier commit, which takes half a minute and needs the history of the repository and the npm registry. So it is
 * not a part of `npm test`.
 */

import { execFile } from "node:child_process";
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { expect, onTestFinished, test } from "vitest";
import { clientsOf } from "../../bench/quorate/build.ts";
import { LocalCluster } from "../../src/cli/local-cluster/cluster.ts";
import { isRaftError } from "../../src/errors.ts";
import { KvClient } from "../../src/kv/client/client.ts";
import { freePorts, PROGRAM, temporaryFolder, TIMING } from "../cli/support.ts";

const RELEASE = "c31c0c16";
const commit = process.env["COMMIT"] ?? RELEASE;

/** Calls of each client between two steps of the upgrade. */
const CALLS = 200;
/** Time in milliseconds until a client tries again to transfer the leadership. */
const RETRY_MS = 50;
const TIMEOUT_MS = 20 * 60_000;

const ROOT = fileURLToPath(new URL("../..", import.meta.url));
const run = promisify(execFile);

/** Builds a commit in a new folder, and returns this folder. */
async function build(folder: string): Promise<string> {
  const [archive, checkout] = [join(folder, "source.tar"), join(folder, "source")];
  await mkdir(checkout);
  await run("git", ["archive", "--output", archive, commit], { cwd: ROOT });
  await run("tar", ["-xf", archive, "-C", checkout]);
  await run("npm", ["ci", "--no-audit", "--no-fund"], { cwd: checkout });
  await run("npm", ["run", "build"], { cwd: checkout });
  return checkout;
}

/** Repeats a call until the end of the test. */
class Repeated {
  /** Number of calls that have succeeded. */
  calls = 0;
  readonly #ending = new AbortController();
  readonly #ended: Promise<void>;

  constructor(call: () => Promise<unknown>) {
    this.#ended = this.#repeat(call);
    // `step` and `end` report it.
    this.#ended.catch(() => undefined);
  }

  /** Resolves after some more calls. Rejects with the first error. */
  async step(): Promise<void> {
    const enough = this.calls + CALLS;
    const wait = async (): Promise<void> => {
      while (this.calls < enough) await delay(10);
    };
    await Promise.race([wait(), this.#ended]);
  }

  async end(): Promise<void> {
    this.#ending.abort();
    await this.#ended;
  }

  async #repeat(call: () => Promise<unknown>): Promise<void> {
    const { signal } = this.#ending;
    while (!signal.aborted) {
      await call();
      this.calls += 1;
    }
  }
}

/** Increments a key, and checks that each increment takes effect once. */
function counting(client: KvClient, key: string): Repeated {
  const counter = new Repeated(async () => {
    const { value } = await client.increment(key);
    expect(value).toBe(counter.calls + 1);
  });
  return counter;
}

/** Takes and releases a lock. */
function locking(client: KvClient): Repeated {
  return new Repeated(() => client.lock("door").run(() => true));
}

/** Follows a counter, and checks that no increment is missing. */
async function follow(client: KvClient, key: string, until: () => number): Promise<void> {
  let last = 0;
  for await (const { type, changes } of client.watch({ key })) {
    for (const { value } of changes) {
      // A member that has just started has no earlier changes, and delivers the state instead.
      if (type === "state") expect(value).toBeGreaterThanOrEqual(last);
      else expect(value).toBe(last + 1);
      last = Number(value);
    }
    if (last === until()) return;
  }
}

/** Reads all keys from the state of one member. */
async function keysOf(client: KvClient, leader: string): Promise<unknown> {
  for (;;) {
    try {
      await client.transferLeadership(leader);
      return (await client.range()).entries;
    } catch (error) {
      // A member that has just started may need more time.
      if (!isRaftError(error, "RAFT_TRANSFER_FAILED")) throw error;
      await delay(RETRY_MS);
    }
  }
}

/** Members of 0.2.0 cannot compare their states. */
async function checkMixed(
  client: KvClient,
  upgraded: string,
  old: readonly string[],
): Promise<void> {
  if (commit !== RELEASE) return;
  await keysOf(client, old[0] ?? "");
  await expect(client.verify()).rejects.toMatchObject({ code: "RAFT_INVALID_COMMAND" });
  await keysOf(client, upgraded);
  const { outcome, members } = await client.verify();
  const unchecked = members.filter(({ reason }) => reason?.includes("older version"));
  expect([outcome, unchecked.map(({ id }) => id)]).toEqual(["equal", old]);
}

test(
  `a cluster is upgraded from ${commit} one member at a time, and no client notices it`,
  { timeout: TIMEOUT_MS },
  async () => {
    const folder = await temporaryFolder();
    const checkout = await build(folder);
    const options = { folder: join(folder, "data"), basePort: await freePorts() };
    const oldProgram = join(checkout, "dist/src/cli/main.js");
    const before = new LocalCluster({ ...options, nodeArguments: TIMING, program: oldProgram });
    const after = new LocalCluster({ ...options, nodeArguments: TIMING, program: PROGRAM });
    onTestFinished(() => Promise.all([before.stop(), after.stop()]).then(() => undefined));
    await before.start();

    const { endpoints, ids } = before;
    const connectOld = await clientsOf(checkout);
    const clients = [connectOld({ endpoints }), KvClient.connect({ endpoints })] as const;
    const [oldClient, client] = clients;
    onTestFinished(() => Promise.all(clients.map((each) => each.close())).then(() => undefined));
    const counter = counting(client, "new");
    const users = [counting(oldClient, "old"), counter, locking(client)];
    let total: number | undefined;
    const followed = follow(client, "new", () => total ?? Infinity);
    for (const id of ids) {
      await Promise.all(users.map((user) => user.step()));
      await before.member(id).stop();
      await after.launch(id);
      if (id === ids[1]) await checkMixed(client, id, ids.slice(2));
    }
    await Promise.all(users.map((user) => user.step()));
    await Promise.all(users.map((user) => user.end()));
    total = counter.calls + 1;
    await client.increment("new");
    await followed;

    const { members } = await client.verify();
    expect(members.map(({ result }) => result)).toEqual(ids.map(() => "equal"));
    const states: unknown[] = [];
    for (const id of ids) states.push(await keysOf(client, id));
    expect(states).toEqual(states.map(() => states[0]));
  },
);
