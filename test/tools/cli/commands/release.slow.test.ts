/** Tests `quorate release`, and what the page says about releases. */

import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { defineModule, table } from "../../../../src/index.ts";
import { Client, partsOf } from "../../../../src/store/client/client.ts";
import { describeRollout } from "../../../../src/tools/dashboard/rollout.ts";
import { start, threeMembers } from "../../../store/embed/members.ts";
import { freePorts, LONG_TIMEOUT_MS, quorate, temporaryFolder } from "../support.ts";

const shop = defineModule("shop", { tables: { users: table<number>() } });
const renamed = defineModule("shop", { tables: { members: table<number>() } });
const ADVICE = 'add .storedAs("users")';

test("an operator sees why an instance is held, accepts it, and promotes its release", async () => {
  const { addressOf, optionsOf } = await threeMembers();
  const peers = `n1=${addressOf(1)},n2=${addressOf(2)}`;
  const release = (...args: string[]) => quorate("release", ...args, "--endpoints", addressOf(1));
  const db = await start({ ...optionsOf(1), peers, modules: [shop] });
  const old = await start({ ...optionsOf(2), peers, modules: [shop] });
  await db.table(shop, "users").put("ann", 1, { timeoutMs: LONG_TIMEOUT_MS });
  await old.close();

  const next = await start({ ...optionsOf(2), peers, modules: [renamed] });

  await vi.waitFor(
    async () => expect((await release()).stdout).toMatch(/no +shop +n2 \(held\)[^]*storedAs/),
    LONG_TIMEOUT_MS,
  );
  expect((await describeRollout(db)).remarks.join()).toContain(ADVICE);
  // Workers name their release with this id.
  const id = partsOf(next).leases.calls.release?.()?.id;
  expect((await release("accept")).stdout).toMatch(
    new RegExp(`^Accepted: the table shop.users is gone .*\nThe release ${id} is accepted.\n$`),
  );
  expect(await release("accept", id ?? "")).toMatchObject({
    code: 1,
    stderr: expect.stringContaining(`no instance of the release ${id} is held`),
  });
  expect((await release("promote")).stdout).toBe(`The release ${id} is active.\n`);
});

test.for([
  ["users", 0, "The code fits all rows"],
  ["members", 1, ADVICE],
] as const)("the check of a backup with the table %s exits with %i", async ([name, code, text]) => {
  const folder = await temporaryFolder();
  const [backup, modules] = [join(folder, "backup"), join(folder, "shop.mjs")];
  const db = await start({ data: join(folder, "data"), modules: [shop] });
  await db.table(shop, "users").put("ann", 1);
  await db.backup((stream) => writeFile(backup, stream));
  const library = new URL("../../../../dist/src/index.js", import.meta.url).href;
  await writeFile(
    modules,
    `import { defineModule, table } from "${library}";
     export const shop = defineModule("shop", { tables: { ${name}: table() } });`,
  );

  const ended = await quorate("release", "check", "--modules", modules, "--backup", backup);

  expect(ended).toMatchObject({ code, stdout: expect.stringContaining(text) });
});

const heldAs = (db: Client) =>
  vi.waitUntil(async () => {
    const all = await db.listReleases();
    return all.at(-1)?.instances[0]?.state === "held" && all;
  }, LONG_TIMEOUT_MS);

test("accept stops if a finding appears that the operator has not seen", async () => {
  const data = await temporaryFolder();
  const address = `127.0.0.1:${await freePorts()}`;
  const options = { id: "n1", peers: `n1=${address}`, data };
  const old = await start({ ...options, modules: [shop] });
  await old.table(shop, "users").put("ann", 1);
  await old.close();
  const failing = (name: string) => {
    const users = table<number>().migrate("m", () => JSON.parse(name) as number);
    return start({ ...options, modules: [defineModule("shop", { tables: { users } })] });
  };
  const first = await failing("x");
  const seen = await heldAs(first);
  await first.close();
  const second = await failing("y");
  await heldAs(second);
  // The command reads the findings just before the instance is replaced.
  const list = vi.spyOn(Client.prototype, "listReleases").mockResolvedValueOnce(seen);
  onTestFinished(() => list.mockRestore());

  const ended = await quorate("release", "accept", "--endpoints", address);

  expect(ended).toMatchObject({ code: 1, stderr: expect.stringContaining("has new findings") });
  expect((await second.listReleases()).at(-1)?.instances).toMatchObject([{ state: "held" }]);
});

test("promote gives up at its --timeout", async () => {
  const address = `127.0.0.1:${await freePorts()}`;
  await start({ id: "n1", peers: `n1=${address}`, data: await temporaryFolder() }).then((db) =>
    db.ready(),
  );
  const releases = [{ id: "0123456789abcdef", isActive: false, instances: [] }];
  const list = vi.spyOn(Client.prototype, "listReleases").mockResolvedValue(releases);
  onTestFinished(() => list.mockRestore());

  const ended = await quorate("release", "promote", "--timeout", "3000", "--endpoints", address);

  expect(ended).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/could not promote|within 3000 ms/),
  });
  expect(list.mock.calls.length).toBeLessThanOrEqual(8);
});
