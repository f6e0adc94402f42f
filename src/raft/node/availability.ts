/**
 * Says whether a member may serve clients. It may not after its stop, before it has a cluster, while its state is lost, and while it is
 * suspended: halted by damage, in quarantine, or being repaired. With the option `discover`, it also needs enough voters. Except after its stop, it still
 * votes and stores entries.
 */

import { majority } from "../../core/quorum.ts";
import { configurationOf } from "../../core/state.ts";
import { transferTargetOf } from "../../core/transfer.ts";
import { rejection, type LeaderHint, type RaftError } from "../errors.ts";
import { refusalError } from "./proposals.ts";
import type { Snapshots } from "./snapshots/snapshots.ts";
import type { Damage, Repairs } from "./repair.ts";
import type { Settings } from "./options.ts";
import type { Host } from "../cluster/part.ts";
import type { Parts } from "../cluster/parts.ts";

/** The rest of the node, as far as it can keep the member from serving. */
interface AvailabilityHost extends Pick<Host, "state" | "report"> {
  readonly leaderHint: LeaderHint | undefined;
  readonly parts: Parts;
  readonly snapshots: Snapshots;
  readonly repairs: Repairs;
  readonly damage: Damage;
}

export class Availability {
  /** The reason why the node has stopped. `undefined` while it runs. */
  stopReason: RaftError | undefined;
  readonly #settings: Settings;
  readonly #node: AvailabilityHost;

  constructor(settings: Settings, node: AvailabilityHost) {
    this.#settings = settings;
    this.#node = node;
  }

  /** Explains what this member waits for if it has no cluster yet, if its state is lost or wrong, or if the cluster has too few voters. */
  get waitingFor(): string | undefined {
    return this.#ownProblem ?? this.#loneliness;
  }

  get #ownProblem(): string | undefined {
    return this.suspension ?? this.#node.parts.waitingFor;
  }

  /**
   * A cluster has too few voters after a bootstrap from a backup, and after most voters have left with their disks. It must not acknowledge a
   * write then, because too few disks would have it. Only the leader's option `voters` counts, so the others assume the lowest value.
   */
  get #loneliness(): string | undefined {
    if (this.#settings.discover === undefined) return undefined;
    const { state } = this.#node;
    const { voters, votersOutgoing } = configurationOf(state);
    const count = Math.min(voters.length, votersOutgoing.length || Infinity);
    const needed = majority(state.role === "leader" ? this.#settings.voters : 3);
    if (count === 0 || count >= needed) return undefined;
    return `the cluster has only ${count === 1 ? "one voter" : `${count} voters`}, and serves clients when ${needed} instances have the data`;
  }

  /** Explains why this member is suspended, if it is. */
  get suspension(): string | undefined {
    const { repairs, parts, damage } = this.#node;
    return damage.halt ?? repairs.current?.waitingFor ?? parts.verifier.quarantine;
  }

  /** Whether the state of this member is damaged, or has differed from that of the majority in the last check. */
  get isWrong(): boolean {
    return this.#node.parts.verifier.differs || this.#node.damage.isFound;
  }

  /** Whether no leader should hand over to this member, because its state is wrong or lost, or it is suspended. */
  get isIneligible(): boolean {
    return this.isWrong || (this.suspension ?? this.#node.snapshots.waitingFor) !== undefined;
  }

  /** The error for calls while this member may not serve. Clients then try another member. */
  get error(): RaftError | undefined {
    const why = this.#loneliness;
    // With this code, a client includes the reason in the error of a call that times out.
    return this.backupError ?? (why === undefined ? undefined : rejection("RAFT_UNAVAILABLE", why));
  }

  /** The error for a backup. Unlike `error`, it allows a cluster with too few voters, which needs a backup most. */
  get backupError(): RaftError | undefined {
    if (this.stopReason !== undefined) return this.#stoppedError;
    const { state } = this.#node;
    const why = this.#ownProblem;
    if (configurationOf(state).voters.length > 0) {
      if (why === undefined) return undefined;
      // A halted leader may be unable to hand over, so it uses the code whose advice reaches the callers.
      if (why === this.#node.damage.halt && state.role === "leader")
        return rejection("RAFT_UNAVAILABLE", why);
      // A client that reaches only this member needs the leader's name to ask for a relay.
      const isNamed = this.suspension !== undefined && state.role !== "leader";
      return rejection("RAFT_NOT_LEADER", why, {
        leader: isNamed ? this.#node.leaderHint : undefined,
      });
    }
    const text = `this member does not belong to a cluster yet: ${why ?? "it has just started"}`;
    return rejection("RAFT_UNAVAILABLE", text);
  }

  /** The error for calls that only a leader accepts. `undefined` on a leader that may serve. */
  get notLeaderError(): RaftError | undefined {
    const { error } = this;
    if (error !== undefined || this.#node.state.role === "leader") return error;
    return refusalError("not leader", this.#node.leaderHint);
  }

  /** The error for a new repair, which a suspended member accepts. */
  get repairError(): RaftError | undefined {
    return this.suspension === undefined ? this.error : this.#stoppedError;
  }

  /** Lets a leader that may not serve hand over. It first waits for the answers of a majority, which show who can take over. */
  onTurn(): void {
    const { state } = this.#node;
    const { leadership } = state;
    if (leadership === undefined || this.#ownProblem === undefined) return;
    if (leadership.transfer !== undefined || state.commitIndex < leadership.firstIndex) return;
    const target = transferTargetOf(state, leadership)?.id;
    if (target !== undefined) this.#node.report({ type: "transfer", target });
  }

  get #stoppedError(): RaftError | undefined {
    if (this.stopReason === undefined) return undefined;
    const { code, message } = this.stopReason;
    if (code === "RAFT_STOPPED") return rejection(code, "this node has stopped");
    const text = `this node has stopped: ${code}: ${message}`;
    return rejection("RAFT_STOPPED", text, { cause: this.stopReason });
  }
}
