/** Tests of `quorate demo`, with short phases. */

import { readdir } from "node:fs/promises";
import { tmpdir } from "node:os";
import { expect, test } from "vitest";
import { KvClient } from "../../../../src/store/client/client.ts";
import { Program } from "../support.ts";

async function leftovers(): Promise<readonly string[]> {
  return (await readdir(tmpdir())).filter((name) => name.startsWith("quorate-demo-"));
}

test("three processes lose no acknowledged write if their leader is killed @smoke", async () => {
  expect(await new Program("demo", "--seconds", "1").ended).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/Killed the leader[^]*No acknowledged write was lost/),
  });
});

test("the demo kills the current leader, loses no acknowledged write and deletes its data @slow", async () => {
  const program = new Program("demo", "--seconds", "1");
  const [, endpoints = "", folder = "?"] = await program.shows(
    /members at (\S+, \S+, \S+)\. Their data is in .*(quorate-demo-\w+)/,
  );
  const [, first] = await program.shows(/(n\d) leads \(term \d+\)\./);
  // Another member leads before the first phase ends.
  const client = KvClient.connect(endpoints.split(", "));
  await client.transferLeadership();
  await client.close();

  const { code, stdout, stderr } = await program.ended;
  expect(stderr).toBe("");
  const [, killed] = /Killed the leader (n\d) with SIGKILL \(pid \d+\)/.exec(stdout) ?? [];
  const [, next, outageMs] =
    /\n(n\d) leads \(term \d+\)\. No write was acknowledged for ([\d,]+) ms/.exec(stdout) ?? [];
  expect(killed).toBeDefined();
  expect(killed).not.toBe(first);
  expect(next).not.toBe(killed);
  expect(Number(outageMs?.replace(",", ""))).toBeGreaterThan(0);
  expect(stdout.match(/ n\d .* all [\d,]+ acknowledged writes exactly once\n/g)).toHaveLength(3);
  expect(stdout).toMatch(/No acknowledged write was lost or applied twice\.\n$/);
  expect(stdout).not.toContain("\u001b");
  expect(code).toBe(0);
  expect(await leftovers()).not.toContain(folder);
});

test("the demo deletes its data if it is interrupted @slow", async () => {
  const program = new Program("demo");
  const [, folder = "?"] = await program.shows(/Their data is in .*(quorate-demo-\w+)/);
  await program.shows(/leads \(term \d+\)\./);
  program.signal("SIGINT");
  const { code, stderr } = await program.ended;
  expect(stderr).toBe("The demo was interrupted.\n");
  expect(code).toBe(1);
  expect(await leftovers()).not.toContain(folder);
});
