/** Compares drafts with plain JavaScript on many random commands. */

import { expect, test } from "vitest";
import { check } from "./equivalence.support.ts";

test("many random commands give the results of plain JavaScript", async () => {
  await expect(check(5000)).resolves.toBeUndefined();
}, 600_000);
