/** Tests `quorate release`, and what the page says about releases. */
// @module-tag slow

import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test, vi } from "vitest";
import { defineMachine, table } from "../../../../src/index.ts";
import { partsOf } from "../../../../src/store/client/client.ts";
import { describeRollout } from "../../../../src/tools/dashboard/rollout.ts";
import { start, threeMembers } from "../../../store/embed/members.ts";
import { PATIENCE_MS, quorate, temporaryFolder } from "../support.ts";

const shop = defineMachine("shop", { tables: { users: table<number>() } });
const renamed = defineMachine("shop", { tables: { members: table<number>() } });
const ADVICE = 'add .storedAs("users")';

test("an operator sees why an instance is held, accepts it, and promotes its release", async () => {
  const { addressOf, optionsOf } = await threeMembers();
  const peers = `n1=${addressOf(1)},n2=${addressOf(2)}`;
  const release = (...args: string[]) => quorate("release", ...args, "--endpoints", addressOf(1));
  const db = await start({ ...optionsOf(1), peers, machines: [shop] });
  const old = await start({ ...optionsOf(2), peers, machines: [shop] });
  await db.table(shop, "users").put("ann", 1, { timeoutMs: PATIENCE_MS });
  await old.close();

  const next = await start({ ...optionsOf(2), peers, machines: [renamed] });

  await vi.waitFor(
    async () => expect((await release()).stdout).toMatch(/no +shop +n2 \(held\)[^]*storedAs/),
    PATIENCE_MS,
  );
  expect((await describeRollout(db)).remarks.join()).toContain(ADVICE);
  // Workers name their release with this id.
  const id = partsOf(next).leases.calls.release?.();
  expect((await release("accept")).stdout).toMatch(
    new RegExp(`^Accepted: the table shop.users is gone .*\nThe release ${id} is accepted.\n$`),
  );
  expect((await release("promote")).stdout).toBe(`The release ${id} is in force.\n`);
});

test.for([
  ["users", 0, "The code fits all rows"],
  ["members", 1, ADVICE],
] as const)("the check of a backup with the table %s exits with %i", async ([name, code, text]) => {
  const folder = await temporaryFolder();
  const [backup, machines] = [join(folder, "backup"), join(folder, "shop.mjs")];
  const db = await start({ data: join(folder, "data"), machines: [shop] });
  await db.table(shop, "users").put("ann", 1);
  await db.backup((stream) => writeFile(backup, stream));
  const library = new URL("../../../../dist/src/index.js", import.meta.url).href;
  await writeFile(
    machines,
    `import { defineMachine, table } from "${library}";
     export const shop = defineMachine("shop", { tables: { ${name}: table() } });`,
  );

  const ended = await quorate("release", "check", "--machines", machines, "--backup", backup);

  expect(ended).toMatchObject({ code, stdout: expect.stringContaining(text) });
});
