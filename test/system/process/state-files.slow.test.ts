/** A new member gets a large state as the files of LevelDB, while clients write and processes are killed. */

import { open } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import type { Hosts } from "./hosts.ts";
import {
  FIRST,
  largeCluster,
  namesIn,
  untilChange,
  expectEqualStates,
} from "./state-files.support.ts";

/** Flips a bit in the checksum of the filter of n1's oldest table file, which neither a snapshot nor a `get` notices. */
async function damageFilters(hosts: Hosts): Promise<void> {
  for (const name of namesIn(hosts, "n1", /\.ldb$/)
    .toSorted()
    .slice(0, 1)) {
    const file = await open(join(hosts.folder("n1"), "state", name), "r+");
    const bytes = await file.readFile();
    const at = bytes.lastIndexOf("filter.leveldb") - 4;
    if (at > 0) await file.write(Buffer.of((bytes[at] ?? 0) ^ 1), 0, 1, at);
    await file.close();
  }
}

test.each([[FIRST], [["n1", "n2"]]])(
  "the leader of %j hands over if a filter is damaged, keeps running, and gets another state",
  async (ids) => {
    const hosts = await largeCluster(ids);
    await damageFilters(hosts);
    const added = await hosts.join("n4", "n2");
    const moved = untilChange(hosts, "n4", /^moving/);

    await hosts.change({ add: hosts.addressesOf("n4") });

    await moved;
    await added.logs(/cannot use the files of n1: .*is damaged/);
    await hosts.member("n1").logs(/has replaced its state/);
    expect((await hosts.leader()).id).not.toBe("n1");
    await expectEqualStates(hosts, ids.length + 1);
    // Its files are intact now.
    await hosts.transferLeadership("n1");
    await hosts.join("n5", "n2");
    const movedAgain = untilChange(hosts, "n5", /^moving/);
    await hosts.change({ add: hosts.addressesOf("n5") });
    await movedAgain;
    expect((await hosts.leader()).id).toBe("n1");
  },
);

test("the only voter keeps running with a damaged filter, sends its records, and heals from the new member", async () => {
  const hosts = await largeCluster(["n1"]);
  await damageFilters(hosts);
  await hosts.join("n2", "n1");

  expect(await hosts.change({ add: hosts.addressesOf("n2") })).toEqual(["n1", "n2"]);

  await hosts.member("n1").logs(/has replaced its state/);
  await expectEqualStates(hosts, 2);
});
