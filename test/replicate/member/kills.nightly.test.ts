/** Kills all members many times. */

import { expect, test } from "vitest";
import { lostIn } from "./kills.support.ts";

test.each([1, 3])(
  "%i members recover from 100 kills of all",
  async (size) => expect(await lostIn(size, 100)).toEqual([]),
  900_000,
);
