/** Tests `quorate tables`, and the selection of jobs by their group. */

import { expect, test } from "vitest";
import { start, threeMembers } from "../../../store/embed/members.ts";
import { LONG_TIMEOUT_MS, quorate } from "../support.ts";

test("an operator sees the sizes, and the jobs of a group in all queues", async () => {
  const { addressOf, optionsOf } = await threeMembers();
  const db = await start({ ...optionsOf(1), peers: `n1=${addressOf(1)}` });
  const run = async (...args: string[]) =>
    (await quorate(...args, "--endpoints", addressOf(1))).stdout;
  await db.put("old/users/ann", "x".repeat(5000), { timeoutMs: LONG_TIMEOUT_MS });
  await db.queue("mail").enqueue(1, { id: "a", group: "acme" });
  await db.queue("mail").enqueue(1, { id: "b", group: "other" });
  await db.queue("sms").enqueue(1, { id: "c", group: "acme" });
  await db.queue("sms").cancel("c");

  expect(await run("tables")).toMatch(/old\.users +undeclared table +1 +5\.0 kB\nmail +queue +2 /);
  expect(await run("jobs", "list", "--group", "acme")).toMatch(
    /\nmail +a +waiting +-\nsms +c +cancelled +-\n$/,
  );
  expect(JSON.parse(await run("jobs", "list", "sms", "--group", "acme", "--json"))).toMatchObject([
    { queue: "sms", id: "c" },
  ]);
});
