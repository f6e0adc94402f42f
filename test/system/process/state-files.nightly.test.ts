/** Kills members at each step of a transfer of state files. */

import { expect, test } from "vitest";
import { connect } from "../../../src/index.ts";
import { LONG_TIMEOUT_MS } from "../../tools/cli/support.ts";
import {
  FIRST,
  KEYS,
  largeCluster,
  untilChange,
  expectEqualStates,
} from "./state-files.support.ts";

test.each([
  ["the receiver", "the first file", "n4", /^received/],
  ["the receiver", "the removal of its database", "n4", /^(CURRENT|LOG)$/],
  ["the receiver", "the move of the files", "n4", /^moving/],
  ["the sender", "the first file", "n1", /^received/],
])("no write is lost and no litter stays if %s is killed at %s", async (_, __, victim, sign) => {
  const hosts = await largeCluster(FIRST, [victim]);

  await hosts.underLoad(FIRST, async () => {
    await hosts.join("n4", "n2");
    const isTime = untilChange(hosts, "n4", sign);
    const changed = hosts.change({ add: hosts.addressesOf("n4") });
    await isTime;
    await hosts.member(victim).kill();
    await (victim === "n1" ? hosts.start("n1", ...FIRST) : hosts.join("n4", "n2"));
    expect(await changed).toContain("n4");
    await expectEqualStates(hosts, 4);
    // The check of the writes knows only the keys of the load.
    const client = connect({ endpoints: [hosts.address("n2")], timeoutMs: LONG_TIMEOUT_MS });
    await Promise.all(KEYS.map((key) => client.delete(key)));
    await client.close();
  });
});
