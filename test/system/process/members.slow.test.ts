/**
 * Changes a cluster with real disks, connections and time while clients write and check every answer. The tests in `test/raft/node` cover each
 * change in more detail, in simulated time.
 */

import { expect, test } from "vitest";
import { quorate } from "../../tools/cli/support.ts";
import { ELECTION_TIMEOUT_MS, Hosts } from "./hosts.ts";

const FIRST = ["n1", "n2", "n3"] as const;
const LAST = ["n4", "n5", "n6"] as const;

test("members that were started next to a cluster of one say how to add them, and it grows to five and shrinks to one", async () => {
  const hosts = await Hosts.cluster(["n1"]);
  const others = ["n2", "n3", "n4", "n5"];
  const pauseMs = await hosts.underLoad(["n1"], async (progress) => {
    for (const id of ["n2", "n3"]) await hosts.start(id, ...FIRST);
    for (const id of ["n2", "n3"]) {
      await hosts.member(id).waitsFor(/there is already a cluster with n1/);
      const { code, stdout } = await quorate(
        "members",
        "--timeout",
        "500",
        "--endpoints",
        hosts.address(id),
      );
      expect(stdout).toMatch(
        new RegExp(`there is already a cluster with n1 at .* add ${id} to the cluster`),
      );
      expect(code).toBe(1);
    }
    await progress();
    expect(await hosts.member("n2").status()).toMatchObject({ members: [], lastIndex: 0 });

    expect(await hosts.change({ add: hosts.addressesOf("n2", "n3") })).toHaveLength(3);
    await progress();
    for (const id of ["n4", "n5"]) await hosts.join(id, "n1");
    expect(await hosts.change({ add: hosts.addressesOf("n4", "n5") })).toHaveLength(5);
    await progress();
    expect(await hosts.change({ remove: others })).toEqual(["n1"]);
  });
  expect(pauseMs).toBeLessThan(ELECTION_TIMEOUT_MS);
  const exits = others.map((id) => hosts.member(id).exited);
  expect(await Promise.all(exits)).toEqual(others.map(() => "RAFT_REMOVED"));
});

/** Makes the member `old` the leader, and replaces it by `next`. `onChange` runs during the replacement. */
async function replaceLeader(
  hosts: Hosts,
  old: string,
  next: string,
  onChange?: () => Promise<void>,
): Promise<void> {
  await hosts.join(next, old);
  await hosts.transferLeadership(old);
  const changed = hosts.change({ add: hosts.addressesOf(next), remove: [old] });
  await onChange?.();
  await changed;
}

/** Replaces the disk of a member that does not lead by an empty one, and makes it a member again. */
async function loseDisk(hosts: Hosts, id: string, other: string): Promise<void> {
  await hosts.transferLeadership(other);
  await hosts.member(id).stop();
  hosts.insertDisk(id, "new");
  const member = await hosts.start(id, ...LAST);
  await member.waitsFor(new RegExp(`replace ${id} if it was a member and has lost its data`));
  const replace = ["members", "replace", id, "--endpoints", hosts.address(other)];
  expect(await quorate(...replace)).toMatchObject({
    code: 0,
    stdout: `${id} is a member again, with its new disk.\nThe members are ${LAST.join(", ")}.\n`,
  });
}

test("no call fails while hosts are replaced, restart or lose their disk, and no write is lost if a leader is killed or all addresses change", async () => {
  const hosts = await Hosts.cluster(FIRST, { killable: ["n2", "n4"] });
  const pauseMs = await hosts.underLoad(FIRST, async (progress) => {
    for (const [at, id] of FIRST.entries()) {
      await replaceLeader(hosts, id, LAST[at] ?? "");
      await progress();
    }
    // The process of n2 ends by itself.
    const exits = FIRST.map((id) => hosts.member(id).exited);
    expect(await Promise.all(exits)).toEqual(FIRST.map(() => "RAFT_REMOVED"));

    await hosts.transferLeadership("n4");
    await progress();
    for (const id of ["n4", "n5"]) {
      await hosts.member(id).stop();
      await progress();
      const member = await hosts.start(id, ...LAST);
      await member.call("ready");
    }
    await loseDisk(hosts, "n6", "n4");
  });
  expect(pauseMs).toBeLessThan(ELECTION_TIMEOUT_MS);

  hosts.insertDisk("n1", "new");
  await hosts.underLoad(LAST, () =>
    // The leader dies as soon as its log contains the change.
    replaceLeader(hosts, "n4", "n1", async () => {
      const leader = hosts.member("n4");
      await leader.until(({ members }) => members.some(({ id }) => id === "n1"));
      await leader.kill();
    }),
  );
  const left = ["n1", "n5", "n6"];
  expect(await hosts.memberIds()).toEqual(left);

  await Promise.all(left.map((id) => hosts.member(id).stop()));
  await hosts.move();
  await Promise.all(left.map((id) => hosts.start(id, ...left)));
  await hosts.underLoad(left, async () => undefined);
  const { members } = await hosts.member("n1").status();
  expect(members.map(({ address }) => address).toSorted()).toEqual(
    left.map((id) => hosts.address(id)),
  );
});

test("rule 91: two voters elect a leader although one has moved and missed the addition of the other, and the third is lost", async () => {
  const hosts = await Hosts.cluster(FIRST, { killable: ["n1"] });
  await hosts.transferLeadership("n1");
  await hosts.member("n2").stop();
  await hosts.join("n4", "n1");
  await hosts.change({ add: hosts.addressesOf("n4"), remove: ["n3"] });
  await hosts.member("n3").exited;
  await hosts.member("n1").kill();

  await hosts.moveOne("n2");
  await hosts.start("n2", "n1", "n2", "n4");

  expect(await hosts.change({ remove: ["n1"] })).toEqual(["n2", "n4"]);
});
