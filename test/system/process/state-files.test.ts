/** A new member gets a large state as the files of LevelDB, while clients write and processes are killed. */

import { randomBytes } from "node:crypto";
import { readdirSync, watch } from "node:fs";
import { open } from "node:fs/promises";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { connect } from "../../../src/index.ts";
import { LONG_TIMEOUT_MS } from "../../tools/cli/support.ts";
import { Hosts } from "./hosts.ts";

const FIRST = ["n1", "n2", "n3"] as const;
const KEYS = Array.from({ length: 75 }, (_, n) => `large/${100 + n}`);

/** Returns a cluster that is led by n1, and whose log has lost its beginning. */
async function largeCluster(
  ids: readonly string[],
  killable: readonly string[] = [],
): Promise<Hosts> {
  const snapshot = { keepEntries: 20 };
  const hosts = await Hosts.cluster(ids, { killable, snapshot });
  const client = connect({
    endpoints: ids.map((id) => hosts.address(id)),
    timeoutMs: LONG_TIMEOUT_MS,
  });
  for (const key of KEYS) await client.put(key, randomBytes(160_000));
  await client.close();
  await hosts.transferLeadership("n1");
  return hosts;
}

function namesIn(hosts: Hosts, id: string, pattern: RegExp): readonly string[] {
  return readdirSync(join(hosts.folder(id), "state")).filter((name) => pattern.test(name));
}

/** Resolves when a file or a folder with this name appears in the state of a member, or vanishes. */
function untilChange(hosts: Hosts, id: string, pattern: RegExp): Promise<void> {
  return new Promise((resolve) => {
    const watcher = watch(
      join(hosts.folder(id), "state"),
      (_, name) => pattern.test(name ?? "") && resolve(),
    );
    onTestFinished(() => watcher.close());
  });
}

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

async function expectEqualStates(hosts: Hosts, count: number): Promise<void> {
  const members = Array.from({ length: count }, () => ({ result: "equal" }));
  await vi.waitFor(async () => {
    expect(await hosts.onLeader((leader) => leader.call("verify"))).toMatchObject({ members });
  }, LONG_TIMEOUT_MS);
  for (const id of await hosts.memberIds())
    expect(namesIn(hosts, id, /^(received|moving)/)).toEqual([]);
}

test.each([[FIRST], [["n1", "n2"]]])(
  "the leader of %j hands over if a filter is damaged, keeps running, and gets another state @slow",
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

test("the only voter keeps running with a damaged filter, sends its records, and heals from the new member @slow", async () => {
  const hosts = await largeCluster(["n1"]);
  await damageFilters(hosts);
  await hosts.join("n2", "n1");

  expect(await hosts.change({ add: hosts.addressesOf("n2") })).toEqual(["n1", "n2"]);

  await hosts.member("n1").logs(/has replaced its state/);
  await expectEqualStates(hosts, 2);
});

test.each([
  ["the receiver", "the first file", "n4", /^received/],
  ["the receiver", "the removal of its database", "n4", /^(CURRENT|LOG)$/],
  ["the receiver", "the move of the files", "n4", /^moving/],
  ["the sender", "the first file", "n1", /^received/],
])(
  "no write is lost and no litter stays if %s is killed at %s @nightly",
  async (_, __, victim, sign) => {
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
  },
);
