/** Compares 8 and 100 connections that each put and get a value of 900 KiB in turn. It prints the ratio of their rates, and needs a quiet host. */

import { fork } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { connect } from "../../../src/index.ts";
import { application } from "../../store/embed/application.ts";
import { threeMembers } from "../../store/embed/members.ts";

const TURN_MS = 25_000;
const VALUE = randomBytes(900 * 1024);

const MEMBER = `
  import { embed } from "quorate";

  process.on("disconnect", () => process.exit());
  await embed({ ...JSON.parse(process.argv[2]), thread: false });`;

/** Returns the calls per second. Rejects if a call fails. */
async function rateOf(connections: number, endpoints: readonly string[]): Promise<number> {
  const clients = Array.from({ length: connections }, () => connect(endpoints));
  await Promise.all(clients.map((db) => db.put("session", 1)));
  const startedAt = performance.now();
  let calls = 0;
  const runs = clients.map(async (db, at) => {
    for (; performance.now() < startedAt + TURN_MS; calls += 2) {
      await db.put(`key${at}`, VALUE);
      await db.get(`key${at}`);
    }
    await db.close();
  });
  await Promise.all(runs);
  return (1000 * calls) / (performance.now() - startedAt);
}

test("large requests queue, and cause neither failures nor elections", async () => {
  const cwd = await application({ "main.js": MEMBER });
  const { optionsOf, addressOf } = await threeMembers();
  for (const n of [1, 2, 3]) {
    const member = fork(join(cwd, "main.js"), [JSON.stringify(optionsOf(n))], {
      cwd,
      execArgv: [],
    });
    onTestFinished(async () => {
      if (member.kill("SIGKILL")) await once(member, "exit");
    });
  }
  const endpoints = [1, 2, 3].map(addressOf);
  const db = connect(endpoints);
  onTestFinished(() => db.close());
  const { currentTerm } = await db.waitForLeader({ timeoutMs: 30_000 });

  const [few, many] = [await rateOf(8, endpoints), await rateOf(100, endpoints)];

  process.stdout.write(
    `calls per second: ${few.toFixed(1)} with 8 connections, ${many.toFixed(1)} with 100, ratio ${(many / few).toFixed(2)}\n`,
  );
  expect((await db.waitForLeader()).currentTerm).toBe(currentTerm);
});
