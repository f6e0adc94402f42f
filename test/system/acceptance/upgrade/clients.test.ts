/** Upgrades a cluster under clients of both builds, which must not notice it, and mixes members of both builds under hostile commands. */

import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { clientsOf, commandOf } from "../../../../bench/quorate/build.ts";
import { LocalCluster } from "../../../../src/tools/cli/local-cluster/cluster.ts";
import { isRaftError } from "../../../../src/raft/errors.ts";
import { serveHttp } from "../../../../src/store/http/index.ts";
import { KvClient } from "../../../../src/store/client/client.ts";
import type * as Commands from "../../../../src/store/protocol/commands.ts";
import { copyOf } from "../../../../src/store/protocol/values.ts";
import { createSecret, createToken } from "../../../../src/raft/transport/tokens.ts";
import { TcpClientLink } from "../../../../src/raft/transport/tcp-client.ts";
import { freePorts, PROGRAM, temporaryFolder, TIMING } from "../../../tools/cli/support.ts";
import { Caller } from "../../../store/http/support.ts";
import { LENIENT_VALUES, PLAIN_VALUES, putOf } from "../../../store/support/odd-commands.ts";
import { wrongKeys, harmfulCommands, largeValues } from "../../process/attacks.ts";
import { Clients, forEach, SmallMember, times } from "../../process/small-heap.ts";
import { commit, earlierBuild, FIRST_RELEASE, TIMEOUT_MS } from "./earlier-build.ts";
import { Repeated } from "./repeated.ts";

/** Time in milliseconds until a client tries again to transfer the leadership. */
const RETRY_MS = 50;

let checkout = "";
let oldProgram = "";

beforeAll(async () => {
  const [folder, remove] = await earlierBuild();
  checkout = folder;
  oldProgram = commandOf({ name: "other build", folder: checkout });
  return remove;
}, TIMEOUT_MS);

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
  if (commit !== FIRST_RELEASE) return;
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
    const options = { folder: join(folder, "data"), basePort: await freePorts() };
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

/** Returns the statuses of two puts over HTTP: with a lease of the caller, and with that of another client. */
async function putsOverHttp(client: KvClient): Promise<readonly number[]> {
  const server = await serveHttp(client, { listen: "127.0.0.1:0" });
  onTestFinished(() => server.close());
  const front = new Caller(server.url);
  const own = await front.grant(600_000);
  const foreign = own.replace(/\d+$/, String((await client.grantLease()).id));
  const put = (lease: string) => front.post("keys/put", { key: "a", value: lease, lease });
  return [(await put(own)).status, (await put(foreign)).status];
}

describe.runIf(commit === FIRST_RELEASE)("version 0.2.0", { timeout: TIMEOUT_MS }, () => {
  test("store rule 110: the verdicts on odd commands are those that the other tests expect", async () => {
    const url = pathToFileURL(join(checkout, "dist/src/kv/protocol/commands.js"));
    const { decodeCommand } = (await import(url.href)) as typeof Commands;
    for (const [name, value, stored] of [...PLAIN_VALUES, ...LENIENT_VALUES]) {
      const put = decodeCommand(putOf(value), 1) as Commands.KvCommand<"put"> | undefined;
      expect(put && copyOf(put.value), name).toEqual(stored);
    }
  });

  test("store rule 114: this build starts with a heap of 256 MiB on a log with which 0.2.0 crashes again and again", async () => {
    const [member] = await SmallMember.cluster("n1");
    const clients = new Clients(member);
    await member.start({ program: oldProgram });
    for (const put of largeValues()) await member.survives(clients.send(put));
    const [append = new Uint8Array(), ...others] = harmfulCommands();
    const appended = clients.raw.propose(append);
    await expect(member.survives(appended)).rejects.toThrow("out of memory");
    await member.start({ program: oldProgram });
    await expect(member.survives(appended)).rejects.toThrow("out of memory");

    await member.start();

    // The leader refuses the copy that the client sends again, so the client does not learn the outcome.
    await expect(member.survives(appended)).rejects.toMatchObject({ outcome: "unknown" });
    for (const command of others)
      await expect(clients.raw.propose(command)).rejects.toMatchObject({ outcome: "rejected" });
    await clients.kv.put("k", 1);
    expect(await member.survives(wrongKeys(clients))).toEqual([]);
  });

  test("store rule 113: a new follower with a heap of 256 MiB has the results of an old leader with a large heap", async () => {
    const [old, member] = await SmallMember.cluster("n1", "n2");
    const clients = new Clients(old, member);
    await Promise.all([old.start({ program: oldProgram, heapMiB: 4096 }), member.start()]);
    await keysOf(clients.kv, "n1");
    for (const put of largeValues()) await clients.send(put);
    const results = [];

    for (const command of harmfulCommands())
      results.push((await member.survives(clients.raw.propose(command))).result);

    expect(results.slice(0, 2)).toMatchObject([{ status: "committed" }, { status: "aborted" }]);
    await member.survives(keysOf(clients.kv, "n2"));
    expect(await member.survives(wrongKeys(clients))).toEqual([]);
  });

  test("store rules 112, 113 and 122: a new leader keeps harmful commands from an old follower, and both have the same keys", async () => {
    const [member, old] = await SmallMember.cluster("n1", "n2");
    const clients = new Clients(member, old);
    await Promise.all([member.start(), old.start({ program: oldProgram })]);
    await keysOf(clients.kv, "n1");
    for (const put of largeValues()) await old.survives(clients.send(put));
    const statusesOfPuts = await putsOverHttp(clients.kv);

    for (const command of harmfulCommands())
      await expect(clients.raw.propose(command)).rejects.toMatchObject({ outcome: "rejected" });
    const keys = await keysOf(clients.kv, "n1");

    expect(await old.survives(keysOf(clients.kv, "n2"))).toEqual(keys);
    expect(statusesOfPuts).toEqual([200, 403]);
  });

  test("store rule 122: a server for HTTP whose client is an operator checks leases for an old leader", async () => {
    const [[old], secret] = [await SmallMember.cluster("n1"), createSecret()];
    const link = new TcpClientLink({ secret: createToken(secret, "ann", "operator") });
    const client = KvClient.connect({ endpoints: [old.address], link, timeoutMs: 60_000 });
    onTestFinished(() => client.close());
    await old.start({ program: oldProgram, secret });
    await client.put("k", 1);

    expect(await putsOverHttp(client)).toEqual([200, 403]);
  });

  test("store rule 117: clients of both builds get the answers to 300 calls for values of 1 MB at once", async () => {
    const [member] = await SmallMember.cluster("n1");
    const options = { endpoints: [member.address], timeoutMs: 60_000 };
    await member.start();
    for (const client of [(await clientsOf(checkout))(options), KvClient.connect(options)]) {
      onTestFinished(() => client.close());
      const value = "v".repeat(1e6);
      await forEach(300, (n) => client.put(`${n}`, value), 8);

      const get = async (n: number) => (await client.get(`${n}`)).value === value;
      const replace = async (n: number) =>
        (await client.put(`${n}`, n, { previous: true })).previous?.value === value;

      for (const call of [get, replace])
        expect(await member.survives(Promise.all(times(300, call)))).not.toContain(false);
    }
  });
});
