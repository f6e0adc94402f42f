/** The space of a file system. */

import type { StatsFs } from "node:fs";
import { expect, test } from "vitest";
import { spaceIn } from "../../../src/raft/util/folders.ts";

const MIB = 2 ** 20;

test.each([
  ["differs from bsize, as on virtiofs", { bsize: MIB, frsize: 4096 }],
  ["is not reported", { bsize: 4096 }],
])("the space of a disk is right if frsize %s", (_, sizes) => {
  const space = spaceIn({ ...sizes, bavail: 5120, blocks: 25_600 } as StatsFs);

  expect(space).toEqual({ freeBytes: 20 * MIB, totalBytes: 100 * MIB });
});
