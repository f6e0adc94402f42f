/** Tests of `quorate node` with a name server that does not respond. */

import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect, onTestFinished, test, vi } from "vitest";
import { freePorts, Program, temporaryFolder } from "./support.ts";

const HOOK = fileURLToPath(new URL("hanging-lookup.cjs", import.meta.url));

/** Starts n1 at `address` in a process whose name lookups hang. The addresses of its peers need a lookup. */
async function startMember(address: string): Promise<Program> {
  const folder = await temporaryFolder();
  const pipe = join(folder, "pipe");
  execFileSync("mkfifo", [pipe]);
  vi.stubEnv("HANGING_FILE", pipe).stubEnv("NODE_OPTIONS", `--require ${HOOK}`);
  onTestFinished(() => void vi.unstubAllEnvs());
  const peers = `n1=${address},n2=peers.invalid:7002,n3=peers.invalid:7003`;
  return new Program("node", "--id", "n1", "--peers", peers, "--data", folder, "--insecure");
}

test("a member stops although the name lookups of its peers hang (not Windows: needs mkfifo)", async () => {
  const member = await startMember(`127.0.0.1:${await freePorts()}`);
  await member.shows(/looks up peers\.invalid/);
  await member.shows(/n1 info {2}listens on/);
  member.signal("SIGTERM");
  const { code, stderr } = await member.ended;
  expect(code).toBe(0);
  expect(stderr).toMatch(/n1 info {2}stopped\n/);
  // A lookup that is still running is not repeated.
  expect(stderr.match(/looks up peers\.invalid/g)).toHaveLength(1);
});

test("a member stops although the name lookup of its own address hangs (not Windows: needs mkfifo)", async () => {
  const member = await startMember("n1.invalid:7000");
  await member.shows(/looks up n1\.invalid/);
  member.signal("SIGTERM");
  const { code, stderr } = await member.ended;
  expect(code).toBe(0);
  expect(stderr).not.toContain("RAFT_");
});
