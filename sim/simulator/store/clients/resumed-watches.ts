/**
 * Resumes watches on each member that has restarted, as its former clients would. `consistent-watches`: the member says that it has lost the changes, or
 * has exactly those of the model.
 */

import type { LogIndex } from "../../../../src/core/types.ts";
import type { RaftNode } from "../../../../src/raft/node/node.ts";
import { changesFrom, type ChangesAnswer } from "../../../../src/store/watch/protocol/changes.ts";
import type { StartedMember, WorkloadWorld } from "../../cluster/application.ts";
import type { StoreChecks } from "../checks/checks.ts";

/** A watch resumes before the member has applied its log again, meanwhile, and afterwards. */
const DELAYS_MS = [0, 30, 600];

/** Numbers of log entries by which the watches are behind the member. */
const DISTANCES = [1, 4, 16, 64, 256];

/** Maximum number of answers that one watch takes. With small limits, each has a single log index. */
const MAX_ANSWERS = 8;

/** One start of a member. */
interface Life {
  readonly node: RaftNode;
  /** The index of the last flush at the start, or 0 if the state is in memory. */
  readonly flushed: LogIndex;
  readonly followsOrderlyStop: boolean;
  hasStopped: boolean;
}

export class ResumedWatches {
  readonly #world: WorkloadWorld<never>;
  readonly #lives = new Map<number, Life>();

  constructor(world: WorkloadWorld<never>) {
    this.#world = world;
  }

  onStarted(member: StartedMember): void {
    const { schedule, scheduler, count } = this.#world;
    const { slot, node, clock, isForeign } = member;
    if (schedule.resumesWatches !== true || isForeign) return;
    const former = this.#lives.get(slot);
    const followsOrderlyStop = former?.hasStopped === true;
    const life = {
      node,
      flushed: schedule.stateOnDisk === undefined ? 0 : flushedBy(node),
      followsOrderlyStop,
      hasStopped: false,
    };
    this.#lives.set(slot, life);
    node.once("stopped", (failure) => (life.hasStopped = failure === undefined));
    if (former === undefined || scheduler.nowUs >= 1000 * schedule.durationMs) return;
    const hasWritten = former.flushed > 0 && flushedBy(former.node) > former.flushed;
    let isCounted = !(former.followsOrderlyStop && hasWritten && !followsOrderlyStop);
    const completed = (_: number, index: LogIndex): void => {
      if (!isCounted) count("watchesAfterStopAndCrash");
      isCounted = true;
      for (const distance of DISTANCES)
        if (distance < index) this.#resume(member, index - distance, MAX_ANSWERS);
    };
    const handler = { completed, failed: () => undefined };
    for (const delayMs of DELAYS_MS)
      clock.setTimer(delayMs, () =>
        node.submitRead({ type: "get", key: "k0" }, handler, 0, "local"),
      );
  }

  #resume(member: StartedMember, after: LogIndex, answers: number): void {
    const { node, slot, actor, clock } = member;
    const completed = (_: number, index: LogIndex, answer: unknown): void => {
      const found = changesFrom((answer as ChangesAnswer).encoded);
      if (found === undefined || !actor.isAlive) return;
      // The checks only see at the end of a step what the node has committed in it.
      clock.setTimer(0, () => {
        const problem = (this.#world.checks() as StoreChecks).problemOfChanges(after, found);
        if (problem !== undefined)
          this.#world
            .ghost()
            .report(
              "consistent-watches",
              `a watch on ${node.id} after index ${after} ${problem}`,
              slot,
            );
        if (found.index < index && answers > 1) this.#resume(member, found.index, answers - 1);
      });
    };
    const query = { type: "changes", isPrefix: true, text: "", after, wait: false };
    node.submitRead(query, { completed, failed: () => undefined }, 0, "local");
  }
}

function flushedBy({ state }: RaftNode): LogIndex {
  return state.snapshot.lastIncluded.index;
}
