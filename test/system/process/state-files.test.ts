/** A new member gets a large state as the files of LevelDB, while clients write and processes are killed. */

import { randomBytes } from "node:crypto";
import { readdirSync, watch } from "node:fs";
import { open } from "node:fs/promises";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { connect } from "../../../src/index.ts";
import { LONG_TIMEOUT_MS } from "../../tools/cli/support.ts";
import { Machines } from "./machines.ts";

const FIRST = ["n1", "n2", "n3"] as const;
const KEYS = Array.from({ length: 75 }, (_, n) => `large/${100 + n}`);

/** Returns a cluster that is led by n1, and whose log has lost its beginning. */
async function largeCluster(
  ids: readonly string[],
  killable: readonly string[] = [],
): Promise<Machines> {
  const snapshot = { keepEntries: 20 };
  const machines = await Machines.cluster(ids, { killable, snapshot });
  const client = connect({
    endpoints: ids.map((id) => machines.address(id)),
    timeoutMs: LONG_TIMEOUT_MS,
  });
  for (const key of KEYS) await client.put(key, randomBytes(160_000));
  await client.close();
  await machines.transferLeadership("n1");
  return machines;
}

function namesIn(machines: Machines, id: string, pattern: RegExp): readonly string[] {
  return readdirSync(join(machines.folder(id), "state")).filter((name) => pattern.test(name));
}

/** Resolves when a file or a folder with this name appears in the state of a member, or vanishes. */
function untilChange(machines: Machines, id: string, pattern: RegExp): Promise<void> {
  return new Promise((resolve) => {
    const watcher = watch(
      join(machines.folder(id), "state"),
      (_, name) => pattern.test(name ?? "") && resolve(),
    );
    onTestFinished(() => watcher.close());
  });
}

/** Flips a bit in the checksum of the filter of n1's oldest table file, which neither a snapshot nor a `get` notices. */
async function damageFilters(machines: Machines): Promise<void> {
  for (const name of namesIn(machines, "n1", /\.ldb$/)
    .toSorted()
    .slice(0, 1)) {
    const file = await open(join(machines.folder("n1"), "state", name), "r+");
    const bytes = await file.readFile();
    const at = bytes.lastIndexOf("filter.leveldb") - 4;
    if (at > 0) await file.write(Buffer.of((bytes[at] ?? 0) ^ 1), 0, 1, at);
    await file.close();
  }
}

async function expectEqualStates(machines: Machines, count: number): Promise<void> {
  const members = Array.from({ length: count }, () => ({ result: "equal" }));
  await vi.waitFor(async () => {
    expect(await machines.onLeader((leader) => leader.call("verify"))).toMatchObject({ members });
  }, LONG_TIMEOUT_MS);
  for (const id of await machines.memberIds())
    expect(namesIn(machines, id, /^(received|moving)/)).toEqual([]);
}

test.each([[FIRST], [["n1", "n2"]]])(
  "the leader of %j hands over if a filter is damaged, keeps running, and gets another state @slow",
  async (ids) => {
    const machines = await largeCluster(ids);
    await damageFilters(machines);
    const added = await machines.join("n4", "n2");
    const moved = untilChange(machines, "n4", /^moving/);

    await machines.change({ add: machines.addressesOf("n4") });

    await moved;
    await added.logs(/cannot use the files of n1: .*is damaged/);
    await machines.member("n1").logs(/has replaced its state/);
    expect((await machines.leader()).id).not.toBe("n1");
    await expectEqualStates(machines, ids.length + 1);
    // Its files are intact now.
    await machines.transferLeadership("n1");
    await machines.join("n5", "n2");
    const movedAgain = untilChange(machines, "n5", /^moving/);
    await machines.change({ add: machines.addressesOf("n5") });
    await movedAgain;
    expect((await machines.leader()).id).toBe("n1");
  },
);

test("the only voter keeps running with a damaged filter, sends its records, and heals from the new member @slow", async () => {
  const machines = await largeCluster(["n1"]);
  await damageFilters(machines);
  await machines.join("n2", "n1");

  expect(await machines.change({ add: machines.addressesOf("n2") })).toEqual(["n1", "n2"]);

  await machines.member("n1").logs(/has replaced its state/);
  await expectEqualStates(machines, 2);
});

test.each([
  ["the receiver", "the first file", "n4", /^received/],
  ["the receiver", "the removal of its database", "n4", /^(CURRENT|LOG)$/],
  ["the receiver", "the move of the files", "n4", /^moving/],
  ["the sender", "the first file", "n1", /^received/],
])(
  "no write is lost and no litter stays if %s is killed at %s @nightly",
  async (_, __, victim, sign) => {
    const machines = await largeCluster(FIRST, [victim]);

    await machines.underLoad(FIRST, async () => {
      await machines.join("n4", "n2");
      const isTime = untilChange(machines, "n4", sign);
      const changed = machines.change({ add: machines.addressesOf("n4") });
      await isTime;
      await machines.member(victim).kill();
      await (victim === "n1" ? machines.start("n1", ...FIRST) : machines.join("n4", "n2"));
      expect(await changed).toContain("n4");
      await expectEqualStates(machines, 4);
      // The check of the writes knows only the keys of the load.
      const client = connect({ endpoints: [machines.address("n2")], timeoutMs: LONG_TIMEOUT_MS });
      await Promise.all(KEYS.map((key) => client.delete(key)));
      await client.close();
    });
  },
);
