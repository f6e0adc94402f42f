/** Tests `quorate http` as a process, and runs the `curl` lines of its guide. */

import { execFile, spawnSync } from "node:child_process";
import { writeFile } from "node:fs/promises";
import { request } from "node:https";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { expect, onTestFinished, test, vi } from "vitest";
import { ROUTES } from "../../../src/integrations/http/routes.ts";
import { Client } from "../../../src/store/client/client.ts";
import { kvStore } from "../../../src/store/member/kv-store.ts";
import { RaftNode } from "../../../src/raft/node/node.ts";
import { memoryStorage } from "../../../src/raft/storage/memory.ts";
import { createSecret, createToken } from "../../../src/raft/transport/tokens.ts";
import { TcpClientLink } from "../../../src/raft/transport/tcp-client.ts";
import { TcpTransport } from "../../../src/raft/transport/tcp.ts";
import {
  freePorts,
  Program,
  QUICK,
  quorate,
  startMember,
  temporaryFolder,
} from "../../tools/cli/support.ts";
import { certificate } from "../../raft/transport/fixtures.ts";
import { Caller, LONG_TIMEOUT, seats, statusOn } from "./support.ts";
import { guideText } from "../../support/guides.ts";

const pathOf = (path: string): string => fileURLToPath(new URL(path, import.meta.url));
const guide = guideText("http");
const hasTools = ["curl", "jq", "bash"].every(
  (tool) => spawnSync(tool, ["--version"]).status === 0,
);
const run = promisify(execFile);

/** Starts a cluster of one member. */
async function startStore(secret?: string) {
  const address = `127.0.0.1:${await freePorts()}`;
  const parts = { storage: memoryStorage(), transport: new TcpTransport({ secret }) };
  const members = [{ id: "n1", address }];
  const node = await RaftNode.start({
    id: "n1",
    members,
    ...parts,
    ...kvStore({ modules: [seats], commandTimeoutMs: 60_000 }),
  });
  onTestFinished(() => node.stop());
  const client = Client.connect({ endpoints: [address], link: new TcpClientLink({ secret }) });
  onTestFinished(() => client.close());
  await client.delete("none");
  return { address, client, transport: parts.transport };
}

async function startServer(address: string, ...more: readonly string[]) {
  const options = ["--listen", "127.0.0.1:0", "--endpoints", address, "--timeout", "30000"];
  const program = new Program("http", ...options, ...more);
  const [, url = ""] = await program.shows(/^Listening on (\S+)\n/);
  return { program, front: new Caller(url) };
}

/** Hides what differs from run to run. */
const masked = (text: string): string =>
  text
    .replaceAll(/"(lease|after|idempotencyKey)":"[^"]*"/g, '"$1":"..."')
    .replaceAll(/"(index|modifiedIndex|token)":\d+/g, '"$1":0');

test("all curl lines of the guide print what the guide shows", async ({ skip }) => {
  skip(!hasTools, "curl, jq or bash was not found");
  const { front } = await startServer((await startStore()).address);
  const blocks = [...guide.matchAll(/^```sh\n([^]*?)```/gm)].map(([, block = ""]) => block);
  const lines = blocks.filter((block) => block.includes("curl ")).join("");
  // The lines do not renew their lease, which must outlast the test.
  const script = lines.replaceAll("15000", "600000");

  const own = script.replaceAll("127.0.0.1:7180", new URL(front.url).host);
  const { stdout } = await run("bash", ["-euo", "pipefail", "-c", own]);

  const shown = [...script.matchAll(/^# (\{.*\n)/gm)].map(([, line]) => line);
  expect(shown.length).toBeGreaterThan(15);
  expect(masked(stdout)).toBe(masked(shown.join("")));
});

test("the guide lists each call, and says whether it is safe to repeat like the table of routes", () => {
  const rows = [...guide.matchAll(/^\| `([a-z/-]+)` \|.* \| (yes|no) \|$/gm)];

  expect(rows.map(([, name, isSafe]) => [name, isSafe])).toEqual(
    Object.entries(ROUTES).map(([name, { repeat }]) => [name, repeat === "unsafe" ? "no" : "yes"]),
  );
});

test("the server answers polls on SIGTERM, finishes a request, ends no lease, and exits with 0", async () => {
  const { address, client } = await startStore();
  const { program, front } = await startServer(address);
  const { lease } = await front.call("leases/grant", { holder: "backup.sh", ttlMs: 60_000 });
  await front.call("locks/acquire", { name: "l", lease, request: 1 });
  const body = '{"key":"k","value":1}';
  const unfinished = await front.begin("keys/put", "", body.length, "expect: 100-continue\r\n");
  await statusOn(unfinished);
  const poll = front.post("locks/acquire", { name: "l", lease, request: 2 });
  await vi.waitFor(async () => expect(await client.listLocks()).toHaveLength(2), LONG_TIMEOUT);

  program.signal("SIGTERM");

  expect(await poll).toMatchObject({
    body: { status: "waiting" },
    headers: { connection: "close" },
  });
  unfinished.write(body);
  expect(await statusOn(unfinished)).toBe(200);
  expect(await program.ended).toMatchObject({ code: 0, stderr: "" });
  expect((await quorate("locks", "--endpoints", address)).stdout).toMatch(
    /held .* {2}backup\.sh\n/,
  );
});

test("after a restore, an old lease gets 410 although its index has a lease, and an old position delivers the state", async () => {
  const [folder, address] = [await temporaryFolder(), `127.0.0.1:${await freePorts()}`];
  const launch = async (data: string) => {
    const options = ["--id", "n1", "--peers", `n1=${address}`, "--data", join(folder, data)];
    const member = startMember("node", ...options, ...QUICK);
    await member.shows(/ leader in term /);
    return member;
  };
  const first = await launch("old");
  const [{ front }, { front: idle }] = await Promise.all([
    startServer(address),
    startServer(address),
  ]);
  const lease = await front.grant();
  const value = { at: { $date: "2030-01-31T12:00:00.000Z", $bytes: null } };
  await idle.call("keys/put", { key: "k", value, lease });
  const { after } = await front.call("watch/next", { key: "k" });
  const file = join(folder, "backup");
  expect((await quorate("backup", file, "--endpoints", address)).code).toBe(0);
  await first.stop();

  await quorate(
    "bootstrap",
    "--backup",
    file,
    "--id",
    "n1",
    "--address",
    address,
    "--data",
    join(folder, "new"),
  );
  await launch("new");

  const { index: _, ...state } = await front.call("watch/next", { key: "k", after });
  expect(state).toMatchObject({ type: "state", changes: [{ key: "k", value }] });
  const put = { type: "put", key: "k", value: 2, lease };
  for (const [name, body] of [
    ["leases/renew", { lease }],
    ["leases/release", { lease }],
    ["locks/acquire", { name: "l", lease, request: 1 }],
    ["transaction", { then: [put] }],
  ] as const)
    expect((await front.post(name, body)).status, name).toBe(410);
  // The restored lease has the old index, and a server that has not seen the new cluster yet accepts its text.
  const [, cluster = ""] = (await front.grant()).split("-");
  await idle.call("leases/renew", { lease: lease.replace(/(?<=-)\w+/, cluster) });
  // Only the id of the cluster differs from that of a current position.
  const [, oldCluster = ""] = lease.split("-");
  const foreign = String(state["after"]).replace(cluster, oldCluster);
  expect((await idle.call("watch/next", { key: "k", after: foreign }))["type"]).toBe("state");
});

test("a server with HTTPS and a token file answers a caller that has the token, and never prints it", async ({
  skip,
}) => {
  skip(!hasTools, "curl, jq or bash was not found");
  const [token, file] = ["a-token-of-the-test", join(await temporaryFolder(), "token")];
  await writeFile(file, `${token}\n`);
  const [ca = "", cert = "", key = ""] = ["ca.crt", "n1.crt", "n1.key"].map((name) =>
    pathOf(`../../raft/transport/certificates/${name}`),
  );
  const options = ["--bearer-file", file, "--https-cert", cert, "--https-key", key];
  const { program, front } = await startServer((await startStore()).address, ...options);
  const { port } = new URL(front.url);
  const target = [
    "--cacert",
    ca,
    "--resolve",
    `n1:${port}:127.0.0.1`,
    `https://n1:${port}/v1/keys/get`,
  ];
  const get = async (bearer: string): Promise<string> =>
    (
      await run("curl", [
        "--noproxy",
        "*",
        "--json",
        '{"key":"k"}',
        "--oauth2-bearer",
        bearer,
        ...target,
      ])
    ).stdout;

  expect(await get(token)).toMatch(/^\{"index":\d+\}\n$/);
  expect(await get("wrong")).toContain("RAFT_FORBIDDEN");

  program.signal("SIGTERM");
  expect(await program.ended).toEqual({
    code: 0,
    stdout: `Listening on ${front.url}\n`,
    stderr: "",
  });
});

test("a server that gets the secret is only an application, and shares its leases with those that get its token or that of an operator", async () => {
  const [secret, folder] = [createSecret(), await temporaryFolder()];
  const { address, client } = await startStore(secret);
  const startWith = async (name: string, text: string): Promise<Caller> => {
    await writeFile(join(folder, name), `${text}\n`);
    return (await startServer(address, "--secret-file", join(folder, name))).front;
  };
  const [front, other, operator] = await Promise.all([
    startWith("secret", secret),
    startWith("token", createToken(secret, "http")),
    startWith("operator", createToken(secret, "ann", "operator")),
  ]);
  const lease = await front.grant();
  const foreign = await client.grantLease();

  await other.call("leases/renew", { lease });
  await operator.call("leases/renew", { lease });
  const forced = await front.post("leases/release", {
    lease: lease.replace(/\d+$/, String(foreign.id)),
  });

  expect(forced).toMatchObject({ status: 403, body: { code: "RAFT_FORBIDDEN" } });
  expect(await client.listLeases()).toHaveLength(2);
});

test("a server takes a secret that needs quotes", async () => {
  const [secret, file] = [`"#${createSecret()}"`, join(await temporaryFolder(), "secret")];
  const { address, client } = await startStore(secret);
  await writeFile(file, `${secret}\n`);

  const { front } = await startServer(address, "--secret-file", file);
  await front.grant();

  expect(await client.listLeases()).toHaveLength(1);
});

test("SIGHUP makes the server load its secret, its token and its certificate again, unless they are invalid", async () => {
  const [old, next, folder] = [createSecret(), createSecret(), await temporaryFolder()];
  const { address, transport } = await startStore(old);
  const write = async (secret: string, token: string, owner: string): Promise<string[]> => {
    const { cert, key } = certificate(owner);
    const files = {
      "secret-file": secret,
      "bearer-file": token,
      "https-cert": cert,
      "https-key": key,
    };
    for (const [name, content] of Object.entries(files))
      await writeFile(join(folder, name), content);
    return Object.keys(files).flatMap((name) => [`--${name}`, join(folder, name)]);
  };
  const [first, second] = ["the-first-token-of-the-test", "the-second-token-of-the-test"];
  const { program, front } = await startServer(address, ...(await write(old, first, "n1")));
  /** Rejects unless the server has a certificate with this name. */
  const statusWith = (token: string, servername: string) =>
    new Promise<number | undefined>((resolve, reject) => {
      const headers = { "content-type": "application/json", authorization: `Bearer ${token}` };
      const options = {
        method: "POST",
        headers,
        servername,
        ca: certificate("n1").ca,
        agent: false,
      };
      request(`${front.url}/v1/leases/grant`, options, (answer) =>
        resolve(answer.resume().statusCode),
      )
        .on("error", reject)
        .end("{}");
    });

  await write("hidden", "hidden", "n2");
  program.signal("SIGHUP");
  await program.shows(/keeps its former[^]*keeps its former/);
  expect(await statusWith(first, "n1")).toBe(200);
  transport.setCredentials({ secret: [next, old] });
  await write(next, second, "n2");
  program.signal("SIGHUP");
  await program.shows(/has loaded[^]*has loaded/);
  transport.setCredentials({ secret: next });

  expect([await statusWith(first, "n2"), await statusWith(second, "n2")]).toEqual([401, 200]);
  program.signal("SIGTERM");
  const { code, stderr } = await program.ended;
  expect(code).toBe(0);
  for (const text of ["hidden", old, next, first, second]) expect(stderr).not.toContain(text);
});

test("quorate http refuses to listen beyond loopback without protection, with the exit code 2", async () => {
  const { code, stderr } = await new Program("http", "--listen", "0.0.0.0:0").ended;

  expect([code, stderr]).toEqual([
    2,
    expect.stringMatching(/^RAFT_INVALID_OPTION: .*--bearer-file/),
  ]);
});
