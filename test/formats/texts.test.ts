/** Members put these texts into entries, results and messages, and code of any release decides by them. */

import { expect, test } from "vitest";
import { MISSED } from "../../src/raft/cluster/verification/checksum.ts";
import { WAS_CANCELLED } from "../../src/store/jobs/protocol/jobs.ts";
import { JOURNAL_IS_FULL } from "../../src/store/jobs/protocol/journals.ts";
import { isAboutInvalidRow, readRow } from "../../src/store/modules/protocol/rows.ts";

test("the reasons that are compared are those of 0.4.0", () => {
  expect([MISSED, WAS_CANCELLED, JOURNAL_IS_FULL]).toEqual([
    "it had passed the log index of the check",
    "the job was cancelled",
    "the journal of a workflow must have at most 10,000 entries and 16 MiB, plus 48 MiB for the results of children: call flow.restart in long work",
  ]);
});

test("the error of a row that cannot be read begins as in 0.4.0, and a worker knows it", () => {
  const type = { prefix: "shop/orders/", migrations: [] };

  expect(() => readRow(type, "1", "a row", "unknown")).toThrow(/^the row "shop\/orders\/1" /);
  expect(isAboutInvalidRow('shop.pay has failed: the row "shop/orders/1" does not fit')).toBe(true);
});
