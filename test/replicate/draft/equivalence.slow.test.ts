/** Compares drafts, patches and views with plain JavaScript. */

import { expect, test } from "vitest";
import { check } from "./equivalence.support.ts";

test("random commands give the results, the order and the shared objects of plain JavaScript", async () => {
  await expect(check(300)).resolves.toBeUndefined();
});
