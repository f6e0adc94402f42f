/** Tests `quorate bootstrap` and `quorate backup --without-leader`. One name leads to all instances, which differ in their addresses on loopback. */

import { randomBytes } from "node:crypto";
import dns from "node:dns";
import { existsSync, readdirSync } from "node:fs";
import { readFile, writeFile } from "node:fs/promises";
import { syncBuiltinESMExports } from "node:module";
import { join } from "node:path";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { connect, type Embedded } from "../../../../src/index.ts";
import { MemberClient, TcpClientLink } from "../../../../src/raft/client/index.ts";
import { readBackup } from "../../../../src/tools/admin/index.ts";
import { createSecret, createToken } from "../../../../src/raft/transport/tokens.ts";
import { start } from "../../../store/embed/members.ts";
import { freePorts, quorate, temporaryFolder } from "../support.ts";

/** Makes the names that end in `.test` resolve to these addresses, except `missing.test`. */
function serveNames(hosts: ReadonlySet<string>): void {
  const { lookup } = dns;
  type Done = (error: Error | null, found?: dns.LookupAddress[]) => void;
  const answer = (host: string, options: dns.LookupAllOptions, done: Done): void => {
    if (!host.endsWith(".test")) return lookup(host, options, done);
    if (host === "missing.test") return done(new Error(`getaddrinfo ENOTFOUND ${host}`));
    done(
      null,
      [...hosts].map((address) => ({ address, family: 4 })),
    );
  };
  const spy = vi.spyOn(dns, "lookup").mockImplementation(answer as never);
  syncBuiltinESMExports();
  onTestFinished(() => {
    spy.mockRestore();
    syncBuiltinESMExports();
  });
}

/** Returns a platform on which the instance `iN` has the address 127.0.0.N. */
async function platform() {
  const [folder, port, secret] = [await temporaryFolder(), await freePorts(), createSecret()];
  const [name, hosts] = [`shop-${port}.test:${port}`, new Set<string>()];
  const running = new Map<number, Embedded>();
  serveNames(hosts);
  for (const role of ["operator", "application"] as const)
    await writeFile(join(folder, role), createToken(secret, "ann", role), { mode: 0o600 });
  const as = (role: string, ...args: string[]) =>
    quorate(...args, "--secret-file", join(folder, role));
  const launch = async (n: number): Promise<Embedded> => {
    const place = { id: `i${n}`, data: join(folder, `i${n}`), address: `127.0.0.${n}:${port}` };
    const db = await start({ ...place, discover: name, secret, timeoutMs: 60_000 });
    hosts.add(`127.0.0.${n}`);
    running.set(n, db);
    return db;
  };
  return {
    name,
    port,
    hosts,
    secret,
    as,
    file: join(folder, "backup"),
    run: (...args: string[]) => as("operator", ...args),
    startAll: async (...all: number[]) =>
      (await Promise.all(all.map(launch))) as [Embedded, ...Embedded[]],
    kill: (...all: number[]) =>
      Promise.all(
        all.map(async (n) => {
          await running.get(n)?.close({ timeoutMs: 1 });
          running.delete(n);
          hosts.delete(`127.0.0.${n}`);
        }),
      ),
    clusters: () =>
      Promise.all([...running.values()].map(async (db) => (await db.member.status()).clusterUid)),
  };
}

/** Returns the standard error of the command that is running. */
function printed(): string {
  return vi.mocked(process.stderr).write.mock.calls.join();
}

// Other systems have only one address on loopback.
describe.runIf(process.platform === "linux")("the worst case", () => {
  test("rules 133 and 134: three survivors without a majority become a new cluster, with higher fencing tokens", async () => {
    const { name, port, secret, file, run, startAll, kill } = await platform();
    const old = await startAll(1, 2, 3, 4, 5);
    expect(await run("bootstrap", name)).toMatchObject({ code: 0, stderr: "" });
    const learners = async () =>
      (await old[0].waitForLeader()).members.filter((each) => each.learner);
    await expect.poll(learners).toHaveLength(2);
    const status = async () => (await run("status", "--endpoints", name)).stdout;
    await expect.poll(async () => (await status()).match(/ learner /g)).toHaveLength(2);
    const voters = (await old[0].waitForLeader()).members.flatMap(({ id, learner }) =>
      learner ? [] : Number(id[1]),
    );
    const [kept = 0, ...lost] = voters;
    const db = old[kept - 1] as Embedded;
    const large = randomBytes(700_000);
    await db.put("large", large);
    const lock = await db.lock("l").acquire();
    const { token } = lock;
    await lock.release();
    const writtenAfter = Date.now();
    await db.put("last", "yes");
    await Promise.all(old.map((each) => each.get("last")));
    // Unlike `kill`, this gives them no chance to hand over their votes.
    for (const n of lost) await old[n - 1]?.setCredentials({ secret: createSecret() });
    await kill(...lost);
    const writtenBefore = Date.now();
    await expect.poll(async () => (await db.member.status()).leader).toBeUndefined();
    // Until the leader has stepped down, it would still give its data to a new instance.
    await startAll(6);
    // A learner may still name the survivor as its leader, but no lost voter.
    for (const { member } of old.filter((_, at) => !voters.includes(at + 1)))
      await expect
        .poll(async () => (await member.status()).leaderHint?.id ?? `i${kept}`)
        .toBe(`i${kept}`);

    // The name leads to each address in turn, and one of them is the empty instance.
    vi.stubEnv("QUORATE_DISCOVER", name);
    onTestFinished(() => void vi.unstubAllEnvs());
    for (let turn = 0; turn < 4; turn += 1)
      expect((await run("status")).stdout).toContain("No member leads");
    vi.unstubAllEnvs();

    const refused = await run("backup", file, "--endpoints", `127.0.0.${kept}:${port}`);
    expect(refused.stderr).toContain("quorate backup --without-leader");
    const { code, stdout } = await run("backup", file, "--without-leader", "--endpoints", name);
    expect(code).toBe(0);
    expect(stdout).toContain("Later writes are missing");
    expect(stdout).toContain(`Unreachable members: ${lost.map((n) => `i${n}`).join(", ")}.`);
    const { stdout: checked } = await run("backup", file, "--check");
    const lastWriteAt = Date.parse(/last write was at (\S+)\./.exec(checked)?.[1] ?? "");
    // Cluster time can differ a little from the wall clock.
    expect(lastWriteAt).toBeGreaterThan(writtenAfter - 1000);
    expect(lastWriteAt).toBeLessThan(writtenBefore + 1000);
    const relayed = await run(
      "backup",
      file,
      "--force",
      "--json",
      "--without-leader",
      "--endpoints",
      `127.0.0.${kept}:${port}`,
    );
    expect(JSON.parse(relayed.stdout)).toMatchObject({ unreachable: lost.map((n) => `i${n}`) });

    const early = await run("bootstrap", `127.0.0.6:${port}`, "--backup", file);
    expect(early.stderr).toContain("there is a cluster already");
    const stale = connect({ endpoints: [name], secret, timeoutMs: 60_000 });
    onTestFinished(() => stale.close());
    await stale.get("last", { consistency: "local" });
    await kill(1, 2, 3, 4, 5);
    const [fresh] = await startAll(7, 8);
    const waiting = fresh.get("last");
    const bootstrapped = await run("bootstrap", name, "--backup", file);

    expect(bootstrapped).toMatchObject({ code: 0, stderr: "" });
    expect(bootstrapped.stdout).toContain("Bootstrapped a cluster of 3 instances from the backup");
    const refusal = () =>
      stale.get("last", { timeoutMs: 1000 }).catch((error: Error) => error.message);
    await expect
      .poll(refusal)
      .toMatch(/^[^;(]* belongs to another cluster [^;]* create a new client$/);
    expect((await fresh.waitForLeader()).members.map(({ learner }) => learner)).toEqual([
      false,
      false,
      false,
    ]);
    expect((await waiting).value).toBe("yes");
    expect(large.equals((await fresh.get("large")).value as Uint8Array)).toBe(true);
    expect((await fresh.get("_backup")).value).toBeUndefined();
    expect((await fresh.lock("l").acquire()).token).toBeGreaterThan(token + 2 ** 32);
    expect((await run("verify", "--endpoints", name)).code).toBe(0);
  });

  test("bad input gets a clear error and changes nothing", async () => {
    const { name, port, hosts, secret, file, as, run, startAll, kill, clusters } = await platform();
    const fails = async (running: ReturnType<typeof run>, text: RegExp): Promise<void> => {
      const { code, stdout, stderr } = await running;
      expect(stderr).toMatch(text);
      expect([code === 0, stdout, /^ +at /m.test(stderr)]).toEqual([false, "", false]);
    };
    const source = await start({ data: await temporaryFolder() });
    await source.put("large", randomBytes(400_000));
    await quorate("backup", file, "--endpoints", (await source.member.status()).address);
    const bytes = await readFile(file);
    await writeFile(`${file}.short`, bytes.subarray(0, -1));
    await writeFile(
      `${file}.flipped`,
      bytes.map((byte, at) => (at === 300_000 ? ~byte : byte)),
    );
    const rescue = ["backup", `${file}.new`, "--without-leader", "--endpoints"];
    const both = [[], ["--backup", file]];
    const brief = ["--timeout", "2000"];

    await startAll(1, 2);
    for (const flags of both) {
      await fails(
        run("bootstrap", `missing.test:${port}`, ...flags, ...brief),
        /^RAFT_CONNECTION_LOST: .*missing\.test/m,
      );
      await fails(
        run("bootstrap", name, ...flags, ...brief),
        /^RAFT_CHANGE_UNSAFE: a cluster needs 3 to 64 instances/m,
      );
    }
    await startAll(3);
    hosts.add("127.0.0.4");
    for (const flags of both) {
      await fails(
        run("bootstrap", name, ...flags, ...brief),
        /^RAFT_CHANGE_UNSAFE: 127\.0\.0\.4:\d+ does not answer/m,
      );
      await fails(
        as("application", "bootstrap", name, ...flags),
        /^RAFT_FORBIDDEN: .* may not bootstrap a cluster/,
      );
    }
    await kill(4);
    for (const kind of ["short", "flipped"])
      await fails(
        run("bootstrap", name, "--backup", `${file}.${kind}`),
        /^RAFT_CORRUPT: the backup /,
      );
    await fails(run("bootstrap", name, "--backup", `${file}.none`), /cannot read the backup/);
    await fails(
      run(...rescue, `missing.test:${port}`),
      /no member has a state .*ENOTFOUND missing\.test/,
    );
    await fails(run(...rescue, name), /no member has a state .*i1 has no data/);
    // An upload breaks off when the instance has stored a part of it.
    const snapshots = () =>
      readdirSync(join(file, "../i1/log")).filter((each) => each.startsWith("snapshot"));
    const backup = await readBackup(file);
    async function* broken(): AsyncGenerator<Uint8Array> {
      yield* backup.chunks;
      await expect.poll(snapshots).toHaveLength(1);
      throw new Error("cut off");
    }
    await using client = MemberClient.connect(`127.0.0.1:${port}`, {
      link: new TcpClientLink({ secret }),
    });
    await expect(client.bootstrap({ backup: { ...backup, chunks: broken() } })).rejects.toThrow(
      "cut off",
    );
    await expect.poll(snapshots).toEqual([]);
    expect(await clusters()).toEqual(["", "", ""]);

    const { code, stdout } = await run("bootstrap", name);
    expect([code, stdout]).toEqual([
      0,
      expect.stringMatching(/i1 .*\ni2 .*\ni3 .*\n\nBootstrapped a cluster of 3/),
    ]);
    await expect.poll(clusters).not.toContain("");
    const before = await clusters();
    for (const flags of both)
      await fails(
        run("bootstrap", name, ...flags),
        /^RAFT_INVALID_OPTION: there is a cluster already/,
      );
    const token = createToken(secret, "ann", "application");
    await using application = connect({ endpoints: [name], secret: token });
    await expect(application.backup(() => undefined)).rejects.toMatchObject({
      code: "RAFT_FORBIDDEN",
    });
    await fails(as("application", ...rescue, name), /^RAFT_FORBIDDEN: .* may not take a backup/);
    expect((await run(...rescue, name, "--keep", "2")).code).toBe(2);
    expect([await clusters(), existsSync(`${file}.new`)]).toEqual([before, false]);
  });

  test.each([false, true])(
    "bootstrap waits for the instances, and says for what (backup: %s)",
    async (hasBackup) => {
      const { name, hosts, file, run, startAll } = await platform();
      const source = await start({ data: await temporaryFolder() });
      await source.put("large", randomBytes(400_000));
      await quorate("backup", file, "--endpoints", (await source.member.status()).address);
      for (const n of [1, 2, 3]) hosts.add(`127.0.0.${n}`);

      const bootstrapping = run("bootstrap", name, ...(hasBackup ? ["--backup", file] : []));
      await expect.poll(printed).toMatch(/Waiting for the instances.*cannot connect/);
      const [db] = await startAll(1);
      await expect.poll(printed, { timeout: 30_000 }).toMatch(/127\.0\.0\.3:\d+ does not answer/);
      await startAll(2, 3);

      expect(await bootstrapping).toMatchObject({ code: 0 });
      expect((await db.get("large")).value !== undefined).toBe(hasBackup);
    },
  );

  test("a backup by name succeeds although the name also lists an instance without data", async () => {
    const { name, port, secret, hosts, file, run, startAll } = await platform();
    const [db] = await startAll(1, 2, 3);
    await run("bootstrap", name);
    await db.ready();
    const address = `127.0.0.4:${port}`;
    await start({ data: `${file}.data`, address, discover: [address], secret });
    hosts.add("127.0.0.4");

    // Each connection begins with another address of the name.
    for (let n = 0; n < 8; n += 1)
      expect(await run("backup", file, "--force", "--endpoints", name)).toMatchObject({ code: 0 });
  });
});
