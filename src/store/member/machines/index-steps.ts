/**
 * Decides as the leader which indexes the cluster must add, build and drop. Members announce the indexes of their code in their handshakes,
 * so a build can begin with the first member of a deployment.
 *
 * An index is only dropped when no code that has declared it can come into force again. Otherwise old and new leaders would drop and rebuild
 * it in turns.
 */

import type { LedCluster } from "../../../raft/interfaces/state-machine.ts";
import { encodeSessionCommand } from "../../../raft/protocol/sessions.ts";
import type { ClientHost, Rewriter } from "../../../raft/server/server.ts";
import { encodeCommand } from "../../protocol/commands.ts";
import type { StoreCommand } from "../../protocol/commands.ts";
import { describeIndex, isSameIndex, labelOf } from "../../protocol/indexes.ts";
import type { IndexDeclaration } from "../../protocol/indexes.ts";
import type { Release } from "../../protocol/releases.ts";
import { indexIn } from "../../state/indexes.ts";
import type { Index, Indexes } from "../../state/indexes.ts";
import type { Rollout } from "../releases/rollout.ts";

interface State {
  readonly indexes: Pick<Indexes, "all">;
}

export class IndexSteps {
  readonly #rollout: Rollout;
  readonly #state: State;
  /** The last line that was logged about each index, by its id. */
  #logged = new Map<string, string | undefined>();
  #steps = 0;
  #hadTurn = false;

  constructor(rollout: Rollout, state: State) {
    this.#rollout = rollout;
    this.#state = state;
  }

  get #announced(): readonly IndexDeclaration[] {
    return this.#rollout.instances?.flatMap(({ release }) => release?.indexes ?? []) ?? [];
  }

  /** Returns the next command for indexes, or the `other` one that is due. They take turns, because either kind can be due each time. */
  commandDue(cluster: LedCluster, other: StoreCommand | undefined): StoreCommand | undefined {
    const mustYield = this.#hadTurn && other !== undefined;
    const own = mustYield ? undefined : (this.#declarationDue(cluster) ?? this.#stepDue());
    this.#hadTurn = own !== undefined;
    return own ?? other;
  }

  #declarationDue({ logger }: LedCluster): StoreCommand | undefined {
    const others = this.#announced.filter((each) => !indexIn(this.#state.indexes.all, each));
    const own = this.#rollout.record.inForce?.indexes ?? [];
    if (others.length > 0) return { type: "declare-indexes", own, others: others.slice(0, 1024) };
    this.#log(logger);
    return undefined;
  }

  /** Returns the next step of a build or a drop, if there is one. The indexes take turns. */
  #stepDue(): StoreCommand | undefined {
    const steps = this.#state.indexes.all.flatMap((index): StoreCommand[] => {
      if (this.#mustDrop(index)) return [{ type: "drop-index", id: index.id }];
      return index.state === "building" ? [{ type: "build-index", id: index.id }] : [];
    });
    return steps[(this.#steps += 1) % steps.length];
  }

  /**
   * Returns a rewriter that brings the first release into force before the first command of a client, and then passes this command to `next`.
   * So the index of an empty table is complete before its first write.
   */
  rewriter(host: ClientHost<never>, next: readonly Rewriter[]): Rewriter {
    const { release } = this.#rollout.own;
    let term: number | undefined;
    let refusedIn: number | undefined;
    const failed = (): void => {
      term = undefined;
      refusedIn = host.state.currentTerm;
    };
    const handler = { completed: () => undefined, failed };
    // A follower's declaration would be refused each time, and could leave no room for the command that must get the redirect.
    // Without a leader, commands wait for the election. But a member that is cut off never gets further than asking for pre-votes.
    const mayLead = (): boolean => {
      const { role, leader, currentTerm } = host.state;
      if (host.isLeader || role === "candidate") return true;
      return leader === undefined && refusedIn !== currentTerm;
    };
    return {
      wants: () =>
        release !== undefined &&
        this.#rollout.record.inForce === undefined &&
        term !== host.state.currentTerm &&
        mayLead(),
      add: (command) => {
        term = host.state.currentTerm;
        const payload = encodeCommand({ type: "begin-release", release: release as Release });
        host.submitEncoded(encodeSessionCommand({ type: "plain", payload }), handler, 0);
        const rewriter = next.find((each) => each.wants(command.bytes));
        if (rewriter === undefined) host.submitEncoded(command.bytes, command.handler, command.id);
        else rewriter.add(command);
      },
    };
  }

  /** Describes the indexes that are not ready or not in use, for the status of the leader. */
  describe(): string {
    const remarks = this.#state.indexes.all.flatMap(
      (index) => describeIndex({ ...index, isUnused: false }) ?? [],
    );
    return remarks.length === 0 ? "" : `reports that ${remarks.join("; ")}`;
  }

  #mustDrop(index: Index): boolean {
    if (index.state === "dropping") return true;
    const areKnown = this.#rollout.instances?.every(({ release }) => release) === true;
    return areKnown && index.isUnused && !this.#announced.some((each) => isSameIndex(each, index));
  }

  #log(logger: LedCluster["logger"]): void {
    const former = this.#logged;
    this.#logged = new Map();
    for (const index of this.#state.indexes.all) {
      const isBuilding = index.state === "building";
      const line = isBuilding
        ? `builds the index ${labelOf(index)}`
        : describeIndex({ ...index, isUnused: false });
      this.#logged.set(index.id, line);
      if (line === former.get(index.id)) continue;
      const isNormal = line === undefined || isBuilding || index.state === "dropping";
      logger?.[isNormal ? "info" : "warn"](line ?? `the index ${labelOf(index)} is ready`);
    }
  }
}
