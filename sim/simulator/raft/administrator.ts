/** An administrator, who uses the remote clients of `quorate/admin` while faults happen, and checks their answers. */

import { RaftClient } from "../../../src/raft/client/client.ts";
import { MemberClient } from "../../../src/raft/client/member-client.ts";
import { decodeEntries } from "../../../src/raft/codec/log-entries.ts";
import { nameOf } from "../../../src/core/bootstrap.ts";
import { isRaftError } from "../../../src/raft/errors.ts";
import { decodeResult } from "../../../src/raft/protocol/encoded-result.ts";
import { pause } from "../../../src/raft/util/scope.ts";
import type { WorkloadWorld } from "../cluster/application.ts";
import { readBackup, type Backup } from "../cluster/recovery.ts";
import { Oscillator, SimClock } from "../engine/clock.ts";
import { SimClientLink } from "../network/client-link.ts";
import { idOf } from "../schedule/schedule.ts";
import { Rng } from "../util/random.ts";
import { Swarm } from "../util/swarm.ts";
import type { DirectCall } from "./workload.ts";

/** The checks that depend on the state machine. */
export interface AdministratorChecks {
  /** Checks the answer to a local read. */
  onAnswer(who: string, answer: unknown): void;
  /** Looks at the whole state in the process of a member. */
  look(who: string, slot: number): void;
  /** Restores a backup of which all entries are committed, and compares it with the model. */
  onBackup(who: string, backup: Backup): Promise<void>;
}

const TASKS = ["status", "read", "look", "verify", "transfer", "backup"] as const;
const CLIENT = 2000;
const TIMEOUT_MS = 1000;
/** The codes with which faults can end a task. */
const FAULTS =
  /^RAFT_(TIMEOUT|CONNECTION_LOST|ABORTED|STOPPED|OVERLOADED|NOT_LEADER|UNAVAILABLE|TRANSFER_FAILED)$/;

/** Does one task after the other until the faults end. The members must keep their names. */
export async function administer(
  { schedule, scheduler, network, ghost }: WorkloadWorld<DirectCall>,
  checks: AdministratorChecks,
): Promise<void> {
  const { seed, nodes, durationMs } = schedule;
  const [rng, tasks] = [new Rng(seed, "administrator"), new Swarm(seed, "tasks", TASKS)];
  const actor = { slot: nodes + CLIENT, isAlive: true, gateUs: 0 };
  const clock = new SimClock(scheduler, new Oscillator(scheduler, 0, 0), actor, rng);
  const { addresses } = network.network;
  const resolve = (address: string) => addresses.slotAt(address);
  const linkOf = () => new SimClientLink({ clients: network, actor, seed, resolve });
  const expect = (holds: boolean, property: string, text: string): void => {
    if (!holds) ghost().report(property, text, undefined);
  };
  while (clock.now() < durationMs - 3 * TIMEOUT_MS) {
    const slot = rng.below(nodes);
    const [address, id] = [addresses.of(rng.below(nodes)), idOf(slot)];
    const [task, options] = [tasks.pick(rng), { clock, timeoutMs: TIMEOUT_MS }];
    const member = MemberClient.connect(address, { ...options, link: linkOf() });
    const random = () => rng.fraction();
    const client = RaftClient.connect({ ...options, endpoints: [address], link: linkOf(), random });
    const who = `the ${task} of ${id} through ${address}`;
    const run = {
      async status() {
        const { id: found, commitIndex } = await member.status(id);
        const isRight = found === id && commitIndex <= ghost().golden.lastIndex;
        expect(isRight, "correct-results", `${who} says that ${found} commits ${commitIndex}`);
      },
      async read() {
        const answer = decodeResult(await member.readLocal(id, rng.below(100)));
        checks.onAnswer(who, "value" in answer ? answer.value : answer.problem);
      },
      look: async () => checks.look(who, slot),
      async verify() {
        const { outcome, index } = await client.verify({ timeoutMs: TIMEOUT_MS });
        const isRight = outcome === "equal" || outcome === "incomplete";
        expect(isRight, "no-false-divergence", `${who} ends with "${outcome}" at ${index}`);
      },
      async transfer() {
        const { term = 0 } = ghost().golden.at(ghost().golden.lastIndex)?.entry ?? {};
        await client.transferLeadership(id);
        const hasLed = [...ghost().leaders].some(([at, each]) => at >= term && each.startsWith(id));
        expect(hasLed, "correct-results", `${who} succeeds, but ${id} has not led since then`);
      },
      async backup() {
        const [committed, withoutLeader] = [ghost().golden.lastIndex, rng.chance(700_000)];
        const backup = await readBackup(await member.backup(id, { withoutLeader }));
        const { index, logBytes = 0 } = backup.captured;
        expect(withoutLeader || index >= committed, "safe-recovery", `${who} lacks ${committed}`);
        const last = decodeEntries(Buffer.concat(backup.chunks).subarray(0, logBytes)).at(-1);
        // The model only knows commands that were committed.
        await pause(clock, 200);
        if (last === undefined || ghost().golden.at(last.index)?.entry.term === last.term)
          await checks.onBackup(who, backup);
      },
    }[task];
    // The cluster can have begun with a list that lacks this member.
    const isVoter = ghost().configuration?.voters.some((each) => nameOf(each.id) === id) === true;
    await run().catch((error: unknown) => {
      const isRefused =
        task === "transfer" && !isVoter && isRaftError(error, "RAFT_INVALID_OPTION");
      expect(
        isRefused || isExpected(error),
        "explained-errors",
        `${who} failed with ${String(error)}`,
      );
    });
    await Promise.all([member.close(), client.close(), pause(clock, rng.below(1000))]);
  }
}

function isExpected(error: unknown): boolean {
  return isRaftError(error) && FAULTS.test(error.code);
}
