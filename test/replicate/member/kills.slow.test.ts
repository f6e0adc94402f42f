/** A cluster recovers from kills without an operator, although some commands throw. */

import { expect, test } from "vitest";
import { lostIn } from "./kills.support.ts";

test.each([1, 3])("%i members recover from 3 kills of all", async (size) =>
  expect(await lostIn(size, 3)).toEqual([]),
);
