/**
 * Sequences of events with new disks under old names that broke other implementations of Raft. The end of `../../../core/RULES.md`
 * lists them all, also those that other files test.
 */

import { expect, test } from "vitest";
import type { Storage } from "../../../../src/raft/interfaces/storage.ts";
import { MemoryDisk } from "../../../../src/raft/storage/memory.ts";
import { Cluster } from "../../../support/cluster.ts";
import {
  change,
  join,
  joining,
  membersNamed,
  namesIn,
  removed,
  startAlone,
} from "../support/members.ts";
import { bytes, watch, Wire } from "../support/outcome.ts";

const LONG_MS = 5000;

test("openraft#2002: an initial member with a new disk does not lead after it has received only its own bootstrap entry", async () => {
  const wire = new Wire();
  const cluster = await startAlone(["n2", "n3"], {
    policy: wire.policy,
    node: { tuning: { maxAppendBytes: 1 } },
  });
  const firstMember = cluster.node("n1");
  const { index: lastIndex } = await cluster.clock.settle(firstMember.propose(bytes("a")));
  await cluster.clock.settle(firstMember.propose(bytes("b")));
  await change(cluster, { add: membersNamed("n2", "n3") });

  cluster.crash("n1");
  const leader = await cluster.leader();
  await cluster.clock.settle(leader.propose(bytes("c")));
  await cluster.boot("n1", new MemoryDisk(), joining("n1"));
  // The new disk receives no entry after the first command.
  wire.fate = (message, _, to) => {
    if (to !== "n1" || message.type !== "AppendEntries") return [0];
    const { prevLog, entries } = message;
    const isNext = prevLog.index <= lastIndex && prevLog.index + entries.length > lastIndex;
    return isNext ? [] : [0];
  };
  const replaced = watch(leader.changeMembers({ add: membersNamed("n1"), remove: ["n1"] }));
  const { node } = cluster.server("n1");
  await cluster.clock.until(() => node.status().lastIndex === lastIndex);
  wire.fate = (_, from, to) => (from === "n1" || to === "n1" ? [] : [0]);
  await cluster.clock.advance(LONG_MS);
  expect(node.status()).toMatchObject({ role: "follower", lastIndex, members: [{ id: "n1" }] });

  wire.fate = () => [0];
  await cluster.clock.until(() => replaced.state === "done");
  expect(await cluster.agreement()).toHaveLength(3);
  await cluster.stop();
});

test("NuRaft#566: a new disk that has only a snapshot with its old name among the voters does not campaign", async () => {
  const wire = new Wire();
  const storages = new Map<string, Storage>();
  const cluster = await Cluster.start({
    policy: wire.policy,
    node: { snapshot: { everyEntries: 10, keepEntries: 1 } },
    storage: (storage, id) => {
      storages.set(id, storage);
      return storage;
    },
  });
  const leader = await cluster.leader();
  for (const text of "abcdefghijkl") await cluster.clock.settle(leader.propose(bytes(text)));
  await cluster.clock.until(() => leader.status().snapshotIndex > 0);
  const { snapshot } = leader.state;
  const reading = storages.get(leader.id)?.readChunk(snapshot.id, 0);
  const data = await cluster.clock.settle(Promise.resolve(reading));
  const old = cluster.followersOf(leader)[0]?.id ?? "";
  await change(cluster, { remove: [old] });
  await removed(cluster, old);

  await cluster.boot(old, new MemoryDisk(), { ...joining(old), join: [`${leader.id}:1`] });
  const { node, machine } = cluster.server(old);
  wire.fate = (message, from, to) => {
    // A leader sends such an old state only if its state machine is behind its log.
    if (message.type === "SnapshotChunk") Object.assign(message, { snapshot, data });
    return machine.restored > 0 && [from, to].includes(old) ? [] : [0];
  };
  const added = watch(leader.changeMembers({ add: membersNamed(old) }));
  await cluster.clock.until(() => machine.restored > 0);
  await cluster.clock.advance(LONG_MS);
  expect(namesIn(node)).toEqual(["n1", "n2", "n3"]);
  expect(node.status().role).toBe("follower");

  wire.fate = () => [0];
  await cluster.clock.until(() => added.state === "done");
  await cluster.agreement();
  await cluster.stop();
});

test("etcd#20340: all members report the same configuration after a member was removed and added again, and after restarts", async () => {
  const cluster = await startAlone(["n2", "n3"]);
  await change(cluster, { add: membersNamed("n2", "n3") });
  await change(cluster, { remove: ["n2"] });
  await removed(cluster, "n2");
  await join(cluster, "n2");
  await change(cluster, { add: membersNamed("n2") });

  for (const id of cluster.ids) {
    await cluster.shutDown(id);
    await cluster.boot(id);
    await cluster.leader();
    await cluster.agreement();
    const reports = cluster.running.map(({ node }) =>
      node.status().members.map((member) => `${member.id}/${member.storageId}`),
    );
    expect(reports[0]).toHaveLength(3);
    expect(reports).toEqual([reports[0], reports[0], reports[0]]);
  }
  await cluster.stop();
});
