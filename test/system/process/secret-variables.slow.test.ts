/** Tests that all commands, `embed` and `connect` read `QUORATE_SECRET` and `QUORATE_SECRET_FILE` in the same way. */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, expect, test, vi } from "vitest";
import { connect, embed } from "../../../src/index.ts";
import { silentLogger } from "../../../src/raft/util/logging.ts";
import { createSecret, createToken } from "../../../src/raft/transport/tokens.ts";
import { TcpClientLink } from "../../../src/raft/transport/tcp-client.ts";
import {
  clusterArguments,
  freePorts,
  Program,
  quorate,
  temporaryFolder,
} from "../../tools/cli/support.ts";
import { certificate } from "../../raft/transport/fixtures.ts";

const secret = createSecret();
const token = createToken(secret, "shop");

afterEach(() => void vi.unstubAllEnvs());

async function setFile(content: string): Promise<string> {
  const path = join(await temporaryFolder(), "secret");
  writeFileSync(path, `${content}\n`);
  vi.stubEnv("QUORATE_SECRET_FILE", path);
  return path;
}

async function put(address: string, given?: string): Promise<void> {
  await using client = connect({ endpoints: [address], secret: given, timeoutMs: 20_000 });
  await client.put("k", 1);
}

test("quorate node and connect prefer QUORATE_SECRET_FILE, and SIGHUP reads it again", async () => {
  vi.stubEnv("QUORATE_SECRET", createSecret());
  const path = await setFile(secret);
  const port = await freePorts();
  const address = `127.0.0.1:${port}`;
  const [args = []] = clusterArguments(await temporaryFolder(), port, ["n1"]);
  const member = new Program(...args);
  await member.shows(/leader in term/);
  await put(address, token);

  const next = createSecret();
  writeFileSync(path, next);
  member.signal("SIGHUP");
  await member.shows(/has loaded its credentials/);

  await put(address, next);
  await put(address);
  expect(await quorate("status", "--endpoints", address)).toMatchObject({ code: 0 });
  expect((await quorate("token", "shop")).stdout).toBe(`${createToken(next, "shop")}\n`);
});

test("embed reads QUORATE_SECRET_FILE", async () => {
  await setFile(secret);
  const address = `127.0.0.1:${await freePorts()}`;
  const data = await temporaryFolder();
  await using db = await embed({
    data,
    id: "n1",
    peers: `n1=${address}`,
    thread: false,
    logger: silentLogger,
  });

  await put(address, token);

  expect(await db.get("k")).toMatchObject({ value: 1 });
});

test("a member that finds a token in a variable names the variable, but not the token", async () => {
  const data = await temporaryFolder();
  const problem = "a member needs the secret itself, and not a token";
  vi.stubEnv("QUORATE_SECRET", token);
  await expect(embed({ data })).rejects.toThrow(`QUORATE_SECRET: ${problem}`);
  const started = new Program("start", "--data", data, "--base-port", String(await freePorts()));
  const { stdout, stderr } = await started.ended;
  expect(stderr).toContain(`QUORATE_SECRET: ${problem}`);
  expect(stdout + stderr).not.toContain(token);

  await setFile(token);
  await expect(embed({ data })).rejects.toThrow(`QUORATE_SECRET_FILE: ${problem}`);
});

test("a QUORATE_SECRET_FILE that cannot be read is refused without its value, unless an option replaces it", () => {
  vi.stubEnv("QUORATE_SECRET_FILE", secret);

  expect(() => connect("a:1")).toThrow(
    /^QUORATE_SECRET_FILE must be the path of a file that can be read, got ENOENT$/,
  );
  expect(() => new TcpClientLink({ secret })).not.toThrow();
  expect(() => new TcpClientLink({ tls: certificate("client") })).not.toThrow();
});

test("a client with a link of its own, and a command with --secret-file, do not read QUORATE_SECRET_FILE", async () => {
  const path = await setFile(secret);
  vi.stubEnv("QUORATE_SECRET_FILE", `${path}.missing`);
  const endpoints = ["127.0.0.1:1"];
  const flags = ["--endpoints", ...endpoints, "--secret-file", path, "--timeout", "100"];

  const { stderr } = await quorate("kv", "get", "k", ...flags);

  expect(stderr).not.toContain("QUORATE_SECRET_FILE");
  expect(stderr).toContain("127.0.0.1:1");
  await connect({ endpoints, link: new TcpClientLink({ secret }) }).close();
});
