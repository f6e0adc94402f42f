/** `quorate bench --endpoints`, with a member in this process. */

import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { RunningCluster } from "../../bench/quorate/running-cluster.ts";
import type { Results } from "../../bench/results.ts";
import { connect } from "../../src/index.ts";
import { createSecret, createToken, memoryStorage, replicate } from "../../src/raft/index.ts";
import {
  clusterArguments,
  freePorts,
  Program,
  startMember,
  temporaryFolder,
} from "../tools/cli/support.ts";

/** Starts a cluster with a secret and one key. The benchmark gets the token of an application. */
async function setUp() {
  const [folder, port, secret] = [await temporaryFolder(), await freePorts(), createSecret()];
  await writeFile(join(folder, "secret"), secret);
  await writeFile(join(folder, "token"), createToken(secret, "bench"));
  const [args = []] = clusterArguments(folder, port, ["n1"]);
  const member = startMember(...args, "--secret-file", join(folder, "secret"));
  const db = connect({ endpoints: [`127.0.0.1:${port}`], secret, timeoutMs: 30_000 });
  onTestFinished(() => db.close());
  await db.put("key-000001", "mine");
  const changes = db.watch({ prefix: "" });
  await changes.next();
  const bench = (more: string): Program =>
    new Program(
      ...`bench --quick --clients 4 --endpoints 127.0.0.1:${port} ${more}`.split(" "),
      `--secret-file=${join(folder, "token")}`,
      `--report=${join(folder, "bench.html")}`,
    );
  const entries = async () => (await db.range({})).entries.map(({ key, value }) => [key, value]);
  return { member, bench, entries, firstWrite: () => changes.next() };
}

test("a running cluster is measured, and has only its own keys afterwards", async () => {
  const { bench, entries } = await setUp();

  const { code, stdout } = await bench("--json").ended;

  const { figures, failures, running } = JSON.parse(stdout) as Results;
  expect({ code, failures }).toEqual({ code: 0, failures: [] });
  expect([...new Set(figures.map(({ section }) => section))]).toEqual([
    "writes",
    "reads",
    "latency",
  ]);
  expect(figures.filter(({ what }) => /disk|server/.test(what))).toEqual([]);
  expect(running).toContain("has 1 member");
  expect(await entries()).toEqual([["key-000001", "mine"]]);
});

test("the keys are deleted after Ctrl-C, also if the signal comes again", async () => {
  const { bench, entries, firstWrite } = await setUp();
  const program = bench("--seconds 600");
  await firstWrite();

  program.signal("SIGINT");
  await program.shows(/deleting the keys/);
  program.signal("SIGINT");

  const { code, stderr } = await program.ended;
  expect(code).toBe(130);
  expect(stderr).not.toContain("may be left");
  expect(await entries()).toEqual([["key-000001", "mine"]]);
});

test("the command that deletes the keys is printed if the cluster is gone", async () => {
  const { member, bench, firstWrite } = await setUp();
  const program = bench("--seconds 600");
  const [, prefix] = await program.shows(/writes below (\S+)/);
  await firstWrite();

  await member.stop();
  program.signal("SIGTERM");

  expect((await program.ended).stderr).toContain(
    `npx quorate kv delete --prefix ${prefix} --endpoints`,
  );
});

test("a cluster of replicate is refused with the option that measures it", async () => {
  await using member = await replicate({
    name: "own",
    initial: {},
    commands: {},
    storage: memoryStorage(),
  });

  const connecting = RunningCluster.connect({
    endpoints: [member.node.status().address],
    credentials: {},
  });

  await expect(connecting).rejects.toThrow(/"own".*--state-machine/);
});
