/** Replaces secrets and certificates of running members under load: with SIGHUP for processes, and with the method of `embed`. */

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { connect, type Connected, type ConnectOptions } from "../../../src/index.ts";
import type { Client } from "../../../src/store/client/client.ts";
import { createSecret, createToken } from "../../../src/raft/transport/tokens.ts";
import {
  clusterArguments,
  endpointsFrom,
  freePorts,
  Program,
  quorate,
  temporaryFolder,
} from "../../tools/cli/support.ts";
import { Lines, start, threeMembers } from "../../store/embed/members.ts";
import { certificate } from "../../raft/transport/fixtures.ts";

const TIMEOUT_MS = 90_000;
const REFUSED = { code: "RAFT_HANDSHAKE_REFUSED" };

function client(options: ConnectOptions): Connected {
  const connected = connect({ timeoutMs: 30_000, ...options });
  onTestFinished(() => connected.close());
  return connected;
}

/** Increments a key in several loops. The result stops them, and checks that each call has succeeded and has counted once. */
function load(db: Client, key: string): () => Promise<void> {
  const state = { isRunning: true, count: 0 };
  const loops = Promise.allSettled(
    Array.from({ length: 8 }, async () => {
      for (; state.isRunning; state.count += 1) await db.increment(key);
    }),
  );
  return async () => {
    state.isRunning = false;
    expect((await loops).filter(({ status }) => status === "rejected")).toEqual([]);
    expect(state.count).toBeGreaterThan(8);
    expect(await db.get(key)).toMatchObject({ value: state.count });
  };
}

function files(name: string, authorities: string | Buffer) {
  const { cert, key } = certificate(name);
  return { "tls-cert": cert, "tls-key": key, "tls-ca": authorities };
}

function renewed(id: string): string {
  return id.replace("n1", "n1-renewed");
}

/** Starts three processes. `filesOf` returns the content of the file of each option. */
async function processes(filesOf: (id: string) => Record<string, string | Buffer>) {
  const [folder, port] = [await temporaryFolder(), await freePorts()];
  const write = (at: number, of: typeof filesOf): string[] =>
    Object.entries(of(`n${at + 1}`)).flatMap(([option, content]) => {
      writeFileSync(join(folder, `${option}${at}`), content);
      return [`--${option}`, join(folder, `${option}${at}`)];
    });
  const members = clusterArguments(folder, port).map(
    (args, at) => new Program(...args, ...write(at, filesOf)),
  );
  await Promise.all(members.map((member) => member.shows(/ leader in term | follows /)));
  let reloads = 0;
  return {
    folder,
    endpoints: endpointsFrom(port).split(","),
    /** Changes the files of one member after the other, with a write after each. Resolves when all have reacted. */
    async reload(of: typeof filesOf, db: Client): Promise<void> {
      reloads += 1;
      for (const [at, member] of members.entries()) {
        write(at, of);
        member.signal("SIGHUP");
        await member.shows(
          new RegExp(`(?:(?:has loaded its|keeps its former) credentials[^]*?){${reloads}}`),
        );
        await db.put("step", reloads);
      }
    },
    async logs(): Promise<string> {
      for (const member of members) member.signal("SIGTERM");
      const ended = await Promise.all(members.map((member) => member.ended));
      expect(ended.map(({ code }) => code)).toEqual([0, 0, 0]);
      return ended.map(({ stderr }) => stderr).join("");
    },
  };
}

test(
  "SIGHUP changes the secret and revokes a name without a failed call, and no output has a secret",
  async () => {
    const [old, next] = [(await quorate("secret")).stdout.trim(), createSecret()];
    const cluster = await processes(() => ({ "secret-file": `${old}\n`, "revoked-file": "" }));
    const { endpoints, folder } = cluster;
    const secretFile = ["--secret-file", join(folder, "secret-file0")];
    const tokenOf = async (name: string): Promise<string> =>
      (await quorate("token", name, ...secretFile)).stdout;
    const tokens = [await tokenOf("shop"), await tokenOf("gone"), await tokenOf("late")];
    const [shop, gone, late] = tokens.map((secret) => client({ endpoints, secret })) as [
      Connected,
      Connected,
      Connected,
    ];
    await Promise.all([gone.put("a", 1), late.put("b", 1)]);
    const finish = load(shop, "count");

    await cluster.reload(() => ({ "secret-file": next.slice(0, 20) }), shop);
    await cluster.reload(
      () => ({ "secret-file": `${next}\n${old}\n`, "revoked-file": "gone\r\n" }),
      shop,
    );
    await expect(gone.get("a")).rejects.toThrow("the name gone is revoked");
    await late.put("b", 2);
    await shop.setCredentials({ secret: await tokenOf("shop") });
    await cluster.reload(() => ({ "secret-file": next }), shop);

    await finish();
    await expect(late.get("b")).rejects.toMatchObject(REFUSED);
    const report = join(folder, "report");
    expect(
      await quorate("report", report, "--endpoints", endpoints.join(), ...secretFile),
    ).toMatchObject({ code: 0 });
    const mistakes = [
      await quorate("status", `--secret=${next}`),
      await quorate("status", "--secret-file", next),
    ];
    const output = [
      await cluster.logs(),
      readFileSync(report),
      ...mistakes.map(({ stderr }) => stderr),
    ].join();
    expect(output).toContain("keeps its former credentials: a secret must have at least 32");
    for (const hidden of [old, next, ...tokens.map((token) => token.slice(-65))])
      expect(output).not.toContain(hidden.slice(0, 20));
  },
  TIMEOUT_MS,
);

test(
  "SIGHUP changes certificates and authorities without a failed call",
  async () => {
    const { ca } = certificate("n1");
    const both = [ca, certificate("n1", "other-ca").ca].join("");
    const cluster = await processes((id) => files(id, ca));
    const shop = client({ endpoints: cluster.endpoints, tls: certificate("client") });
    const finish = load(shop, "count");

    await cluster.reload((id) => files(renewed(id), both), shop);
    // Only connections from the time of both authorities must end, and that of the shop may be older.
    await client({ endpoints: cluster.endpoints, tls: certificate("client") }).status();
    await shop.setCredentials({ tls: certificate("client-renewed") });
    await cluster.reload((id) => files(renewed(id), ca), shop);

    await finish();
    const logs = await cluster.logs();
    expect(logs).toContain("an authority was removed");
    expect(logs).not.toContain("keeps its former");
  },
  TIMEOUT_MS,
);

test(
  "embedded members change their secret without a failed call, also for a process that takes over later",
  async () => {
    const [old, next, logger] = [createSecret(), createSecret(), new Lines()];
    const { optionsOf, addressOf } = await threeMembers();
    vi.stubEnv("QUORATE_SECRET", old);
    onTestFinished(() => void vi.unstubAllEnvs());
    const threaded = await start({ ...optionsOf(1), thread: true, logger });
    const [n2, n3, standby] = [
      await start(optionsOf(2)),
      await start(optionsOf(3)),
      await start(optionsOf(1)),
    ];
    await Promise.all([threaded.ready(), n2.ready(), n3.ready()]);
    const visit = (secret?: string) =>
      client({ endpoints: [1, 2, 3].map(addressOf), secret }).get("count");
    await visit();
    const finish = load(standby, "count");

    await expect(threaded.setCredentials({ secret: "short" })).rejects.toMatchObject({
      code: "RAFT_INVALID_OPTION",
    });
    for (const changes of [{ secret: [next, old] }, { revoked: ["gone"] }, { secret: next }]) {
      for (const db of [threaded, n2, n3, standby]) {
        await db.setCredentials(changes);
        await db.put("step", 1);
      }
    }
    await expect(visit()).rejects.toMatchObject(REFUSED);
    await threaded.close();
    await standby.ready();

    await finish();
    await expect(visit()).rejects.toMatchObject(REFUSED);
    await expect(visit(createToken(next, "gone"))).rejects.toThrow("the name gone is revoked");
    await visit(createToken(next, "shop"));
    await logger.shows(/has loaded its credentials; revoked names: 1/);
  },
  TIMEOUT_MS,
);
