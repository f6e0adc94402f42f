/** Text from user code and keys of the state reach only operators with credentials. All members are real processes. */
// @module-tag slow

import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { temporaryFolder } from "../../tools/cli/support.ts";
import { banksOf } from "./banks.ts";

const ADDRESS = "ann@example.org»\nn9  127.0.0.1:9  leader  bob@example.org";

test("an exception and a key stay out of /readyz, the metrics and the report, and forge no row of the status", async () => {
  const banks = await banksOf(["canary", "right", "right"]);
  const report = join(await temporaryFolder(), "report.json");
  await banks.at(1).propose("mail", ADDRESS);
  await banks.at(1).propose("keep", ADDRESS);
  await banks.at(1).says(/ann@example.org.*instance of Tally/);
  await banks.at(2).says(/no mail for ann@example.org/);

  const readiness = await banks.at(2).ask("page", "/readyz");
  await banks.run("report", report);
  const { stdout } = await banks.run("status");

  expect(readiness).toMatch(
    /n2 answers no clients.*command \d+ \(mail\) «RAFT_APPLY_FAILED: see its log»/,
  );
  const saved = await readFile(report, "utf8");
  expect(JSON.stringify(JSON.parse(saved))).toContain("«RAFT_UNSUPPORTED: see its log»");
  for (const text of [
    readiness,
    saved,
    await banks.at(1).ask("metrics"),
    await banks.at(2).ask("metrics"),
  ])
    expect(text).not.toContain("example.org");
  expect(banks.at(2).log()).toContain("no mail for ann@example.org");
  expect(stdout).toContain("no mail for ann@example.org");
  expect(stdout).not.toMatch(/^n9/m);
});
