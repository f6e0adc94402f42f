/**
 * Decides as the leader which indexes the cluster must add, enforce, build and drop. A build begins with the first instance of a rollout.
 *
 * An index refuses writes while the active release or a ready instance declares it. So the old and the new constraint overlap during a
 * rollout, and that of a canary ends with the canary.
 */

import { privateText } from "../../../raft/util/logging.ts";
import { encodeSessionCommand } from "../../../raft/codec/sessions.ts";
import type { ClientHost, Rewriter } from "../../../raft/server/server.ts";
import { atLimit } from "../../../raft/util/bounds.ts";
import { encodeCommand, type StoreCommand } from "../../protocol/commands.ts";
import { describeIndex, identityOf, labelOf, prefixOf } from "../../modules/protocol/indexes.ts";
import type { IndexDeclaration } from "../../modules/protocol/indexes.ts";
import { hasRowsOf, type Release } from "../protocol.ts";
import { indexIn } from "../../modules/state/indexes.ts";
import type { StoreMachine } from "../../member/state-machine.ts";
import type { Rollout } from "./rollout.ts";
import type { ExtendedCluster } from "../../../raft/interfaces/hooks/announcer.ts";

/** Time in milliseconds for which an unreachable instance's constraints stay enforced. It may only be paused, and then writes when it resumes. */
const PAUSE_MS = 10_000;

type State = Pick<StoreMachine, "releases" | "indexes">;

export class IndexSteps {
  readonly #rollout: Rollout;
  readonly #state: State;
  readonly #unusedMs: number;
  /** The cluster time since which no instance has declared an index, by its id. */
  #unusedSince = new Map<string, number>();
  /** The last line that was logged about each index, by its id. */
  #logged = new Map<string, string | undefined>();
  #steps = 0;
  #hadTurn = false;

  constructor(rollout: Rollout, state: State, unusedMs: number) {
    this.#unusedMs = unusedMs;
    this.#rollout = rollout;
    this.#state = state;
  }

  /** Returns the next command for indexes, or the `other` one that is due. They take turns, because either kind can be due each time. */
  commandDue(cluster: ExtendedCluster, other: StoreCommand | undefined): StoreCommand | undefined {
    const mustYield = this.#hadTurn && other !== undefined;
    const own = mustYield ? undefined : (this.#declarationDue(cluster) ?? this.#stepDue(cluster));
    if (own?.type === "declare-indexes") cluster.callSoon?.();
    this.#hadTurn = own !== undefined;
    return own ?? other;
  }

  #declarationDue({ time, logger }: ExtendedCluster): StoreCommand | undefined {
    const { instances = [], record } = this.#rollout;
    const wanted = this.#wanted(time);
    // Just after an election, the leader does not know all instances.
    const isSure = instances.every(
      ({ release, isUnreachable }) => release !== undefined || isUnreachable,
    );
    const present = this.#state.indexes.all.filter(({ state }) => state !== "dropping");
    const unused = isSure ? present.filter((index) => !wanted.has(identityOf(index))) : [];
    this.#unusedSince = new Map(unused.map(({ id }) => [id, this.#unusedSince.get(id) ?? time]));
    for (const index of present) {
      const awaitsMigration = this.#state.releases.isMigrating(prefixOf(index));
      const idle = { ...index, isEnforced: false, awaitsMigration };
      const next = wanted.get(identityOf(index)) ?? idle;
      const isSame = (["name", "isEnforced", "awaitsMigration"] as const).every(
        (field) => next[field] === index[field],
      );
      if (isSame || (!isSure && !next.isEnforced)) wanted.delete(identityOf(index));
      else wanted.set(identityOf(index), next);
    }
    if (wanted.size > 0)
      return {
        type: "declare-indexes",
        indexes: [...wanted.values()].slice(0, 1024),
        release: record.active?.id,
      };
    this.#log(logger);
    return undefined;
  }

  /** Returns the indexes that the cluster should have, by their identity. */
  #wanted(time: number): Map<string, IndexDeclaration> {
    const { instances = [], record } = this.#rollout;
    const { releases, indexes } = this.#state;
    const wanted = new Map<string, IndexDeclaration>();
    for (const { release, isReady, mayPass, heardAt } of instances) {
      if (release === undefined || release.id === record.active?.id) continue;
      for (const index of release.indexes) {
        const [former, isCurrent] = [
          wanted.get(identityOf(index)),
          hasRowsOf(release, index, record),
        ];
        const isEnforced =
          former?.isEnforced || ((isReady || mayPass) && time < heardAt + PAUSE_MS && isCurrent);
        const isEarly = !isCurrent && former?.awaitsMigration !== false;
        const awaitsMigration = isEarly || releases.isMigrating(prefixOf(index));
        wanted.set(identityOf(index), { ...index, isEnforced, awaitsMigration });
      }
    }
    for (const index of record.active?.indexes ?? []) {
      const awaitsMigration =
        releases.isMigrating(prefixOf(index)) &&
        indexIn(indexes.all, index)?.awaitsMigration !== false &&
        !(this.#rollout.isActive && this.#rollout.own.keptIndexes.has(index));
      wanted.set(identityOf(index), { ...index, isEnforced: true, awaitsMigration });
    }
    return wanted;
  }

  /** Returns the next step of a build or a drop, if there is one. The indexes take turns. */
  #stepDue({ time }: ExtendedCluster): StoreCommand | undefined {
    const steps = this.#state.indexes.all.flatMap(({ id, state }): StoreCommand[] => {
      const isOver = time - (this.#unusedSince.get(id) ?? time) >= this.#unusedMs;
      if (atLimit("unusedIndexMs", isOver) || state === "dropping")
        return [{ type: "drop-index", id }];
      return state === "building" ? [{ type: "build-index", id }] : [];
    });
    return steps[(this.#steps += 1) % steps.length];
  }

  /**
   * Returns a rewriter that activates the first release before the first command of a client, and then passes this command to `next`.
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
    // Only a member that may become leader proposes the release. A follower's proposal would always be refused, and could crowd out the
    // client's command, which needs the redirect. Without a leader, commands wait for the election, so the member tries. It stops after a
    // refusal in this term, because a member that is cut off stays in the pre-vote phase forever.
    const mayLead = (): boolean => {
      const { role, leader, currentTerm } = host.state;
      if (host.isLeader || role === "candidate") return true;
      return leader === undefined && refusedIn !== currentTerm;
    };
    return {
      wants: () =>
        release !== undefined &&
        this.#rollout.record.active === undefined &&
        term !== host.state.currentTerm &&
        mayLead(),
      add: (command) => {
        term = host.state.currentTerm;
        const payload = encodeCommand(this.#rollout.beginning(release as Release));
        host.submitEncoded(encodeSessionCommand({ type: "plain", payload }), handler, 0);
        const rewriter = next.find((each) => each.wants(command.bytes));
        if (rewriter === undefined) host.submitEncoded(command.bytes, command.handler, command.id);
        else rewriter.add(command);
      },
    };
  }

  /** Describes the indexes that are incomplete or have conflicts, for the status of the leader. */
  describe(): string {
    const remarks = this.#state.indexes.all.flatMap((index) => {
      const text = describeIndex(index);
      // With obstacles, the text contains keys of rows, which are private.
      return text && index.obstacles.length > 0 ? privateText("RAFT_CONFLICT", text) : (text ?? []);
    });
    return remarks.length === 0 ? "" : `reports that ${remarks.join("; ")}`;
  }

  #log(logger: ExtendedCluster["logger"]): void {
    const former = this.#logged;
    this.#logged = new Map();
    for (const index of this.#state.indexes.all) {
      // This leader lacks the active release, so it cannot know whether the migration changes the index. It will soon hand over.
      if (index.awaitsMigration && !this.#rollout.isActive) continue;
      const isBuilding = index.state === "building";
      const line = isBuilding ? `builds the index ${labelOf(index)}` : describeIndex(index);
      this.#logged.set(index.id, line);
      if (line === former.get(index.id)) continue;
      const isNormal = line === undefined || isBuilding || index.conflicts === 0;
      logger?.[isNormal ? "info" : "warn"](line ?? `the index ${labelOf(index)} is ready`);
    }
  }
}
