/** Text from user code reaches only operators with credentials. All members are real processes. */

import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { temporaryFolder } from "../../tools/cli/support.ts";
import { banksOf } from "./banks.ts";

const ADDRESS = "ann@example.org»\nn9  127.0.0.1:9  leader  bob@example.org";

test("an exception stays out of /readyz, the metrics and the report, and forges no row of the status", async () => {
  const banks = await banksOf(["right"]);
  const report = join(await temporaryFolder(), "report.json");
  await banks.at(1).propose("address", ADDRESS);
  await banks.at(1).close();
  const bank = await banks.start(1, "bad upgrade");
  await bank.says(/no mail for ann@example.org/);

  const readiness = await bank.ask("page", "/readyz");
  await banks.run("report", report);
  const { stdout } = await banks.run("status");

  const saved = await readFile(report, "utf8");
  expect(JSON.stringify(JSON.parse(saved))).toContain("«RAFT_APPLY_FAILED: see its log»");
  for (const text of [readiness, saved, await bank.ask("metrics")])
    expect(text).not.toContain("example.org");
  expect(bank.log()).toContain("no mail for ann@example.org");
  expect(stdout).toContain("no mail for ann@example.org");
  expect(stdout).not.toMatch(/^n9/m);
});
