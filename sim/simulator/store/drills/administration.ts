/** The drill in which an administrator changes the members and makes backups, all through remote clients. */

import { BlockReader } from "../../../../src/raft/codec/blocks.ts";
import { decode } from "../../../../src/raft/codec/msgpack.ts";
import type { MemberChange } from "../../../../src/raft/interfaces/members.ts";
import { restoreBackup } from "../../../../src/raft/node/backup-log.ts";
import { kvStore } from "../../../../src/store/member/kv-store.ts";
import { checkMembersAnswered } from "../../safety/members.ts";
import { expect, failureOf, itemsOf } from "../features/every-call/session.ts";
import type { Lab } from "./lab.ts";

/** Returns the time that it has taken. */
export function administer(lab: Lab): Promise<number> {
  return lab.time(changeMembers(lab).then(() => backUp(lab)));
}

/** A voter becomes a learner. Its promotion is cancelled while it is cut off, and succeeds later. */
async function changeMembers(lab: Lab): Promise<void> {
  const [{ db }, [member], { safety, network }] = [
    await lab.client(),
    lab.followers,
    lab.simulation,
  ];
  const change = async (learner: boolean): Promise<void> => {
    const request: MemberChange = { add: [{ id: member.name, address: member.address, learner }] };
    safety.ghost.requests.add(request);
    checkMembersAnswered(safety.ghost, lab.leader.slot, request, await db.changeMembers(request));
  };
  await change(true);
  lab.isolate(member);
  await db.put(lab.name(), 0);
  const cancelled = failureOf("a cancelled change", change(false), "RAFT_PROPOSAL_DROPPED");
  const cancel = lab.sleep(100).then(() => db.cancelMemberChange());
  const [answer] = await Promise.all([cancel, cancelled]);
  checkMembersAnswered(safety.ghost, lab.leader.slot, undefined, answer);
  network.heal();
  await lab.sleep(200);
  await change(false);
  expect("the leader for a new voter", (await member.node?.waitForLeader())?.id, lab.leader.name);
}

/** A follower has a write before it knows of the commit. So a backup without a leader must bring that entry along. */
async function backUp(lab: Lab): Promise<void> {
  const [{ db }, [follower], { safety }] = [await lab.client(), lab.followers, lab.simulation];
  const compare = (index: number, chunks: readonly Uint8Array[]): void => {
    const view = safety.ghost.viewOn(follower.disk.durable);
    if (view !== undefined) safety.onSnapshot(view, "taken", index, chunks);
  };
  const { index } = await db.put(lab.name(), 1);
  await lab.until(() => follower.disk.durable.lastIndex >= index);
  const backup = await lab.memberClient(follower).backup(undefined, { withoutLeader: true });
  const { stateMachine } = kvStore({ clock: lab.clock });
  await restoreBackup(stateMachine, backup);
  expect("the end of a backup without a leader", Math.min(index, backup.index), index);
  compare(backup.index, await itemsOf(stateMachine.snapshot()));

  const bodies = await db.backup(async (stream) => {
    const [blocks, all] = [new BlockReader(stream, "the backup"), [] as Uint8Array[]];
    for (let body = await blocks.read(); body.length > 0; body = await blocks.read())
      all.push(body);
    return blocks.end().then(() => all);
  });
  const [, , , end = 0] = decode(bodies[0] as Uint8Array) as number[];
  expect("the end of a backup", Math.min(index, end), index);
  compare(end, bodies.slice(1));
}
