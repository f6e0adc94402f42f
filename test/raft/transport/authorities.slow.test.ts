/** Files of authorities as people make them: joined with `cat`, or with only an intermediate. */

import { execSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, expect, test } from "vitest";
import { messageOf } from "../../../src/raft/errors.ts";
import { TcpClientLink } from "../../../src/raft/transport/tcp-client.ts";
import { TcpTransport } from "../../../src/raft/transport/tcp.ts";
import type { TlsOptions } from "../../../src/raft/transport/tls.ts";
import { temporaryFolder } from "../../tools/cli/support.ts";
import { certificate, closeAll, deliver, TestNode } from "./fixtures.ts";

afterEach(closeAll);

/** Returns the reason why a member refuses these options. */
function refusalOf(tls: TlsOptions): string | undefined {
  try {
    void new TcpTransport({ tls }).close();
    return undefined;
  } catch (error) {
    expect(error).toMatchObject({ code: "RAFT_INVALID_OPTION" });
    return messageOf(error);
  }
}

/** Resolves with the sender of a message between two members. */
async function senderBetween(tlsOf: (name: string) => TlsOptions): Promise<string> {
  const n1 = await TestNode.start("n1", { tls: tlsOf("n1") });
  const n2 = await TestNode.start("n2", { tls: tlsOf("n2") });
  n1.join(n2);
  return (await deliver(n1, n2)).from;
}

/** Makes a root, an intermediate, and the certificates of n1 and n2 under the intermediate. */
async function hierarchy() {
  const cwd = await temporaryFolder();
  const run = (command: string): string => String(execSync(command, { cwd, stdio: "pipe" }));
  const make = (name: string, rest: string) =>
    run(`openssl req -x509 -newkey ed25519 -nodes -keyout ${name}.key -out ${name}.crt ${rest}`);
  make("root", "-subj /CN=root");
  make("team", "-subj /CN=team -CA root.crt -CAkey root.key");
  const leaf = "-CA team.crt -CAkey team.key -addext basicConstraints=CA:FALSE";
  for (const name of ["n1", "n2"]) make(name, `-subj /CN=${name}/OU=quorate-member ${leaf}`);
  const read = (name: string): string => readFileSync(join(cwd, name), "utf8");
  const tlsOf = (name: string, ca: string, rest = "") => ({
    cert: read(`${name}.crt`).trim() + rest,
    key: read(`${name}.key`),
    ca,
  });
  return { run, tlsOf, root: read("root.crt"), team: read("team.crt") };
}

test("two authorities that are joined without a line break are both trusted", async () => {
  const ca = String(certificate("n1").ca).trim() + String(certificate("n1", "other-ca").ca);
  const tlsOf = (name: string) => ({ ...certificate(name === "n2" ? "other-n2" : name), ca });

  expect(await senderBetween(tlsOf)).toBe("n1/a");
});

test("a member refuses authorities that would not accept its own certificate, and keeps the former ones", async () => {
  const n1 = await TestNode.start("n1", { tls: certificate("n1") });
  const tls = certificate("n1", "other-ca");

  expect(() => n1.transport.setCredentials({ tls })).toThrow('not contain the authority "CN=ca"');

  expect(refusalOf(tls)).toContain('not contain the authority "CN=ca"');
  const n2 = await TestNode.start("n2", { tls: certificate("n2") });
  n2.join(n1);
  expect((await deliver(n2, n1)).from).toBe("n2/a");
});

test("an intermediate without its root is refused, and the advice makes it usable", async () => {
  const { run, tlsOf, team } = await hierarchy();

  const [, advice = ""] = /"(openssl .*?)"/.exec(refusalOf(tlsOf("n1", team)) ?? "") ?? [];

  expect(() => new TcpClientLink({ tls: tlsOf("n1", team) })).toThrow(advice);
  const trusted = run(advice.replace("FILE", "team.crt"));
  expect(await senderBetween((name) => tlsOf(name, trusted))).toBe("n1/a");
});

test("a chain without its intermediate is refused, and works with it in either file", async () => {
  const { tlsOf, root, team } = await hierarchy();

  expect(refusalOf(tlsOf("n1", root))).toMatch(/"CN=team".*append it to tls.cert/);

  expect(await senderBetween((name) => tlsOf(name, root, team))).toBe("n1/a");
  expect(await senderBetween((name) => tlsOf(name, team + root))).toBe("n1/a");
});
