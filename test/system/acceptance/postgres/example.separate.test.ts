/** Runs examples/transfer.ts against two real servers, with the tables of the guide. */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { copyFileSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { Client } from "../../../../src/store/client/client.ts";
import { postgresParticipant, twoPhase } from "../../../../src/integrations/two-phase/index.ts";
import {
  freePorts,
  LONG_TIMEOUT_MS,
  quorate,
  startMember,
  temporaryFolder,
  untilLed,
} from "../../../tools/cli/support.ts";
import { startPostgres } from "./server.ts";

const pathOf = (path: string): string =>
  fileURLToPath(new URL(`../../../../${path}`, import.meta.url));

/** A copy of the example in the folder in which `pg` is installed. */
const EXAMPLE = join(import.meta.dirname, "transfer.copy.ts");
copyFileSync(pathOf("examples/transfer.ts"), EXAMPLE);
afterAll(() => rmSync(EXAMPLE));

function startExample(env: Readonly<Record<string, string>>, ...args: readonly string[]) {
  const child = spawn(process.execPath, [EXAMPLE, ...args], {
    env: { ...process.env, ...env },
  });
  onTestFinished(() => void child.kill("SIGKILL"));
  let output = "";
  for (const stream of [child.stdout, child.stderr])
    stream.setEncoding("utf8").on("data", (text: string) => (output += text));
  return { child, ended: once(child, "close").then(() => ({ code: child.exitCode, output })) };
}

test("the example moves money in both databases or in neither, and finishes the transfer of another process", async () => {
  const address = `127.0.0.1:${await freePorts()}`;
  const data = await temporaryFolder();
  const member = startMember("node", "--id", "n1", "--peers", `n1=${address}`, "--data", data);
  const [east, west] = await Promise.all([startPostgres(), startPostgres(), untilLed([member])]);
  const [, table = ""] =
    /^table="(.*)"$/m.exec(readFileSync(pathOf("docs/guides/two-phase.md"), "utf8")) ?? [];
  for (const server of [east, west]) await server.column(table);
  await east.column("insert into accounts values ('ann', 1000)");
  const env = { QUORATE_ENDPOINTS: address, EAST: east.url(), WEST: west.url() };
  const balances = async () =>
    (
      await Promise.all([east, west].map((each) => each.column("select cents from accounts")))
    ).flat();

  // The second database refuses, after the first one has prepared its change.
  expect(await startExample(env, "600").ended).toEqual({
    code: 1,
    output: 'nothing was moved: the participant "west" was not prepared: bob has no account\n',
  });
  await west.column("insert into accounts values ('bob', 0)");
  expect(await startExample(env, "600").ended).toEqual({ code: 0, output: "moved 600 cents\n" });
  expect(await balances()).toEqual([400, 600]);

  // Another process loses its connection to the second database after the decision.
  await using client = Client.connect({ endpoints: [address], timeoutMs: LONG_TIMEOUT_MS });
  const lost = {
    ...postgresParticipant(west.pool()),
    commit: () => Promise.reject(new Error("lost")),
  };
  await twoPhase(client, "transfers", { east: postgresParticipant(east.pool()), west: lost }).run(
    async (tx) => {
      await tx.prepare("east", (db) => db.query("update accounts set cents = cents - 100"));
      await tx.prepare("west", (db) => db.query("update accounts set cents = cents + 100"));
    },
  );
  const listed = async () => (await quorate("two-phase", "--endpoints", address)).stdout;
  expect(await listed()).toMatch(/^transfers .* west +east /m);
  const recovery = startExample(env);
  await expect.poll(listed, { timeout: LONG_TIMEOUT_MS }).toMatch("are finished");
  recovery.child.kill("SIGINT");

  expect(await recovery.ended).toEqual({ code: 0, output: "" });
  expect(await balances()).toEqual([300, 700]);
  expect(await client.get("transfers")).toMatchObject({ value: 1 });
});
