/** Three processes of `replicate` with a million rows, under load. With `--silent=false`, it prints how long the release holds commands. */

import { fork } from "node:child_process";
import { once } from "node:events";
import { rm } from "node:fs/promises";
import { expect, onTestFinished, test } from "vitest";
import { threeMembers } from "../../store/embed/members.ts";

test("a million rows go through a release, a kill and a wiped member without a lost write", async () => {
  const { optionsOf, addressOf } = await threeMembers();
  const paid: string[] = [];
  const waits: number[] = [];
  async function start(n: number, version: number) {
    const { id, peers, data } = optionsOf(n);
    const args = [`${version}`, JSON.stringify({ id, peers, data })];
    const child = fork(new URL("million-member.mjs", import.meta.url), args, { execArgv: [] });
    const exited = once(child, "exit");
    const kill = async () => {
      child.kill("SIGKILL");
      await exited;
    };
    onTestFinished(kill);
    child.on("message", (message: { paid?: string[]; waitedMs: number; answer?: unknown }) => {
      if (message.paid === undefined) return void child.emit("answer", message.answer);
      paid.push(...message.paid);
      waits.push(message.waitedMs);
    });
    await once(child, "answer");
    const ask = async (...request: unknown[]): Promise<unknown> => {
      child.send(request);
      const died = exited.then(() => Promise.reject(new Error(`${id} has ended`)));
      return (await Promise.race([once(child, "answer"), died]))[0];
    };
    return { n, ask, kill };
  }
  const members = await Promise.all([1, 2, 3].map((n) => start(n, 1)));
  const restart = async (n: number) => (members[n - 1] = await start(n, 2));
  async function leader() {
    for (;;) for (const member of members) if (await member.ask("leads")) return member;
  }
  for (let n = 0; n < 100; n += 1) await members[0]?.ask("fill", 10_000);

  waits.length = 0;
  for (const { n, ask, kill } of members) {
    await ask("close").then(kill);
    await (await restart(n)).ask("ready");
  }
  // An upgrade of this size costs an election, during which the last member becomes ready.
  for (const { ask } of members)
    await expect.poll(() => ask("version"), { timeout: 240_000 }).toBe(2);
  // The snapshot after the switch runs next to these commands.
  const rounds = waits.length;
  await expect.poll(() => waits.length, { timeout: 120_000 }).toBeGreaterThan(rounds + 600);
  const longest = waits.toSorted((a, b) => b - a).slice(0, 10);
  process.stdout.write(
    `the longest commands of the release took ${longest.map(Math.round).join(", ")} ms\n`,
  );
  const killed = await leader();
  await killed.kill();
  const wiped = await restart(killed.n);
  await wiped.ask("ready").then(wiped.kill);
  await rm(optionsOf(wiped.n).data, { recursive: true });
  await restart(wiped.n);
  await (await leader()).ask("replace", { id: `n${wiped.n}`, address: addressOf(wiped.n) });

  expect(paid.length).toBeGreaterThan(1000);
  for (const { ask } of members)
    expect(await ask("audit", paid)).toEqual({ rows: 1e6, cents: 100, wrong: [] });
  expect(await (await leader()).ask("verify")).toEqual(["equal", "equal", "equal"]);
}, 600_000);
