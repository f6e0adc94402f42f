/** Tests that the command line never passes the control characters of an application to the terminal. */

import { syncBuiltinESMExports } from "node:module";
import os from "node:os";
import { expect, onTestFinished, test, vi } from "vitest";
import { systemClock } from "../../../src/raft/index.ts";
import { Client } from "../../../src/store/client/client.ts";
import { lineLogger } from "../../../src/raft/util/logging.ts";
import { FakeParticipant, refuse } from "../../store/support/fake-participant.ts";
import { freePorts, Program, quorate, startMember, temporaryFolder, untilLed } from "./support.ts";
import { twoPhase } from "../../../src/integrations/two-phase/index.ts";

const EVIL = "a\u001b[31m\u0007\r\n\t\u007f\u009b\u202e\u2066z";
const SHOWN = String.raw`a\u001b[31m\u0007\r\n\t\u007f\u009b\u202e\u2066z`;

/** Matches control characters other than the line breaks and tabs of the output itself. */
const RAW = /(?![\n\t])[\p{Cc}\p{Bidi_Control}]/u;

/** Starts a member in which each name, key, value, host and reason is `EVIL`. */
async function startStore() {
  // `vi.mock` would not reach the built modules, and would stay in the sources that later test files share.
  const spy = vi.spyOn(os, "hostname").mockReturnValue(EVIL);
  syncBuiltinESMExports();
  onTestFinished(() => {
    spy.mockRestore();
    syncBuiltinESMExports();
  });
  const [address, data] = [`127.0.0.1:${await freePorts()}`, await temporaryFolder()];
  const member = startMember("node", "--id", "n1", "--peers", `n1=${address}`, "--data", data);
  await untilLed([member]);
  const client = Client.connect({ endpoints: [address], timeoutMs: 60_000 });
  onTestFinished(() => client.close());
  await client.put(EVIL, EVIL);
  const run = (...args: readonly string[]) => quorate(...args, "--endpoints", address);
  return { address, client, data, member, run };
}

test("all commands show control characters in escaped form, and JSON keeps its value", async () => {
  const { client, data, member, run } = await startStore();
  const queue = client.queue(EVIL);
  await queue.enqueue(EVIL, { id: EVIL });
  void queue.work((job) => job.deadLetter(EVIL));
  await queue.result(EVIL).catch(() => undefined);
  await queue.enqueue(EVIL, { id: `${EVIL}2`, key: EVIL, delayMs: 600_000 });
  await client.topic(EVIL).subscribe(EVIL);
  await client.schedule(EVIL, { queue: EVIL, cron: "@yearly" });
  const { token } = await client.lock(EVIL).acquire();
  const participant = new FakeParticipant();
  participant.before.commit = refuse;
  await twoPhase(client, EVIL, { [EVIL]: participant }).run((tx) =>
    tx.prepare(EVIL, () => undefined),
  );
  const later = Date.now() + 60_000;
  vi.spyOn(systemClock, "wallTime").mockReturnValue(later);
  onTestFinished(() => void vi.restoreAllMocks());

  expect(JSON.parse((await run("kv", "get", EVIL, "--json")).stdout)).toMatchObject({
    value: EVIL,
  });
  expect(await client.listLeases()).toMatchObject([{ host: EVIL }]);
  for (const command of [
    ["kv", "range"],
    ["kv", "range", "--json"],
    ["kv", "get", `${EVIL}?`],
    ["kv", "cas", EVIL, "1", "--expect-absent"],
    ["locks"],
    ["locks", "--json"],
    ["jobs", "list"],
    ["jobs", "list", EVIL],
    ["jobs", "list", "missing"],
    ["jobs", "list", "missing", "--json"],
    ["jobs", "show", EVIL, EVIL],
    ["jobs", "dead", EVIL],
    ["jobs", "pause", EVIL],
    ["jobs", "subscriptions"],
    ["schedules"],
    ["two-phase"],
    ["status"],
    ["locks", "release", EVIL, String(token)],
    ["members", "replace", EVIL],
    [EVIL],
  ]) {
    const { stdout, stderr } = await run(...command);
    const [output, name] = [stdout + stderr, JSON.stringify(command)];
    expect(output, name).toContain(SHOWN);
    // No name is escaped only in part, for example without its line break.
    expect(output.replaceAll(SHOWN, ""), name).not.toContain("[31m");
    expect(output, name).not.toMatch(RAW);
  }
  await client.close();
  await member.stop();
  for (const format of [[], ["--json"]]) {
    const { stdout } = await quorate("log", data, "--limit", "1000", ...format);
    expect(stdout).toContain(SHOWN);
    expect(stdout).not.toMatch(RAW);
  }
});

test("kv watch prints one line for each change, with tabs only between its fields", async () => {
  const watch = new Program("kv", "watch", "--endpoints", (await startStore()).address);

  const [, fields] = await watch.shows(/\tput\t([^]*z)\n/);

  expect(fields).toBe(`${SHOWN}\t${SHOWN}`);
});

test("kv get prints the exact value to a pipe, and escapes it for a terminal", async () => {
  const { run } = await startStore();
  const { isTTY } = process.stdout;
  onTestFinished(() => void (process.stdout.isTTY = isTTY));

  process.stdout.isTTY = false;
  expect((await run("kv", "get", EVIL)).stdout).toBe(EVIL);
  process.stdout.isTTY = true;
  expect((await run("kv", "get", EVIL)).stdout).toBe(`${SHOWN.replace("\\n\\t", "\n\t")}\n`);
});

test("the colours of the command line work next to the same sequence in a name", async () => {
  const { address, client } = await startStore();
  await client.queue("\u001b[1m").enqueue(1);
  vi.stubEnv("FORCE_COLOR", "1");
  vi.stubEnv("NO_COLOR", undefined);
  onTestFinished(() => void vi.unstubAllEnvs());

  const { stdout } = await new Program("jobs", "list", "--endpoints", address).ended;

  expect(stdout.split("\u001b").map((part) => part.slice(0, 4))).toEqual(["", "[1mQ", "[22m"]);
  expect(stdout).toContain("\n\\u001b[1m  no workers");
});

test("a message of a member is one line of its log", () => {
  const lines: string[] = [];

  lineLogger("n1", (line) => lines.push(line)).warn(EVIL);

  expect(lines.join("").slice(25)).toBe(`n1 warn  ${SHOWN}\n`);
});
