/** Tests of the command line with a cluster that uses mutual TLS. */

import { fileURLToPath } from "node:url";
import { expect, test } from "vitest";
import type { Answers } from "../../../src/tools/dashboard/api.ts";
import {
  clusterArguments,
  endpointsFrom,
  freePorts,
  Program,
  quorate,
  startMember,
  temporaryFolder,
  untilLed,
} from "./support.ts";

function file(name: string): string {
  return fileURLToPath(new URL(`../../raft/transport/certificates/${name}`, import.meta.url));
}

function tls(name: string): readonly string[] {
  return [
    "--tls-cert",
    file(`${name}.crt`),
    "--tls-key",
    file(`${name}.key`),
    "--tls-ca",
    file("ca.crt"),
  ];
}

/**
 * Starts `quorate dashboard`. The result tries to create a key, and returns the status of the page's server and the keys that the
 * page shows then.
 */
async function pageThatCreates(
  ...args: readonly string[]
): Promise<(key: string) => Promise<readonly [status: number, keys: readonly string[]]>> {
  const [link] = await new Program("dashboard", ...args).shows(/http:\S+/);
  return async (key) => {
    const body = JSON.stringify({ key, json: "1" });
    const { status } = await fetch(`${link}?do=save-key`, { method: "POST", body });
    const { items } = (await (await fetch(`${link}?ask=rows`)).json()) as Answers["rows"];
    return [status, items.map((shown) => shown.key)];
  };
}

test("a cluster with TLS serves clients and the dashboard with a valid certificate, and refuses others", async () => {
  const folder = await temporaryFolder();
  const basePort = await freePorts();
  const members = clusterArguments(folder, basePort).map((args, at) =>
    startMember(...args, ...tls(`n${at + 1}`)),
  );
  await untilLed(members);
  const endpoints = ["--endpoints", endpointsFrom(basePort)];

  expect(await quorate("kv", "put", "k", "v", ...tls("client"), ...endpoints)).toMatchObject({
    code: 0,
  });
  expect(await quorate("kv", "get", "k", ...tls("client"), ...endpoints)).toMatchObject({
    stdout: "v",
  });
  const certified = [...tls("client"), ...endpoints];
  const [readOnly, writable] = await Promise.all([
    pageThatCreates(...certified),
    pageThatCreates("--allow-changes", ...certified),
  ]);
  expect(await readOnly("refused")).toEqual([403, ["k"]]);
  expect(await writable("created")).toEqual([200, ["created", "k"]]);

  const stranger = await quorate("kv", "get", "k", "--timeout", "500", ...endpoints);
  expect(stranger).toMatchObject({ code: 1, stdout: "" });
  expect(stranger.stderr).toMatch(/^RAFT_TIMEOUT: /);
  const unsigned = ["--tls-cert", file("other-n2.crt"), "--tls-key", file("other-n2.key")];
  const forged = await quorate("status", ...unsigned, "--tls-ca", file("ca.crt"), ...endpoints);
  expect(forged.stdout.match(/unreachable/g)).toHaveLength(3);
  expect(forged.code).toBe(1);

  for (const { code, stderr } of await Promise.all(members.map((member) => member.stop()))) {
    expect(stderr).toMatch(/ info {2}stopped\n$/);
    expect(code).toBe(0);
  }
});
