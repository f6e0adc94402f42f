/** Appends the decisions of a `Supervised` machine ahead of the waiting commands, and hides its state while that is in doubt. */

import { clusterTimeNow } from "../core/cluster-time.ts";
import type { Raft } from "../core/raft.ts";
import type { Entry } from "../core/types.ts";
import type { Supervised } from "../interfaces/state-machine.ts";
import type { Announcements } from "./announcements.ts";
import type { Members } from "./members/peer-addresses.ts";
import type { Settings } from "./options.ts";
import type { Proposals } from "./proposals.ts";

interface SupervisedNode<Result> {
  readonly raft: Raft;
  readonly members: Members;
  readonly announcements: Announcements;
  readonly proposals: Proposals<Result>;
}

export class Supervisor<Result> {
  /** Explains why this member answers no clients, if a doubt has lasted. Until then, their calls wait. */
  suspension: string | undefined;
  readonly #settings: Settings;
  readonly #machine: Supervised;
  readonly #node: SupervisedNode<Result>;
  #doubt: string | undefined;
  #doubtSince = 0;
  /** The applied entries whose callers wait for the end of the doubt. The leader appends no commands meanwhile. */
  #withheld: [readonly Entry[], readonly Result[]][] = [];
  /** The last decision that this member has appended. */
  #decided = { term: 0, index: 0 };
  #decideAt = 0;
  #hasHeld = false;

  constructor(settings: Settings, machine: Supervised, node: SupervisedNode<Result>) {
    this.#settings = settings;
    this.#machine = machine;
    this.#node = node;
    machine.start(settings);
  }

  get isInDoubt(): boolean {
    return this.#machine.doubt !== undefined;
  }

  /** Whether this leader has appended the entry that ends its doubt. A follower may need its state to store that entry. */
  get isConfirming(): boolean {
    return this.#machine.isConfirming && this.#isDeciding;
  }

  get #isDeciding(): boolean {
    const { leadership, currentTerm, lastApplied } = this.#node.raft.state;
    const { term, index } = this.#decided;
    return leadership !== undefined && term === currentTerm && index > lastApplied;
  }

  /** Makes the next turn decide, because a member has reported something. */
  onNews(): void {
    this.#decideAt = -Infinity;
  }

  /** Appends a decision if one is due. Returns whether the queued commands must wait for a later turn. */
  lead(now: number, mayDecide: boolean): boolean {
    const { raft, members, announcements } = this.#node;
    const { leadership, lastApplied, currentTerm: term } = raft.state;
    if (leadership === undefined) return (this.#hasHeld = false);
    this.#hasHeld = this.#machine.holdsCommands || this.#isDeciding;
    const isDue = this.#hasHeld || now >= this.#decideAt;
    if (!mayDecide || !isDue || this.#isDeciding || lastApplied < leadership.firstIndex)
      return this.#hasHeld;
    this.#decideAt = now + raft.state.options.heartbeatIntervalMs;
    const time = clusterTimeNow(raft.state, leadership);
    const cluster = { term, time, formatVersion: members.formatVersionOfAll(raft.state) };
    const led = announcements.membersOf(leadership);
    const decision = led && this.#machine.decide(cluster, led);
    if (decision === undefined) return this.#hasHeld;
    const command = this.#settings.stateMachine.encodeCommand?.(decision, true) ?? decision;
    raft.step(now, { type: "propose", commands: [command] });
    this.#decided = { term, index: raft.state.log.lastIndex };
    return (this.#hasHeld = true);
  }

  /** Answers the callers of these entries, now or after the doubt. Returns whether a turn must follow. */
  onApplied(entries: readonly Entry[], results: readonly Result[]): boolean {
    const { proposals } = this.#node;
    this.#withheld.push([entries, results]);
    this.onTurn();
    if (!this.isInDoubt || proposals.size === 0)
      for (const applied of this.#withheld.splice(0)) proposals.onApplied(...applied);
    return this.#hasHeld || this.isInDoubt;
  }

  onRestoring(): void {
    this.#withheld = [];
  }

  onTurn(): void {
    const { now, role, options } = this.#node.raft.state;
    const { doubt } = this.#machine;
    if (doubt !== this.#doubt) [this.#doubt, this.#doubtSince] = [doubt, now];
    // The leader waits longer, so that it does not hand over to a follower with the same doubt.
    const limitMs = (role === "leader" ? 2 : 1) * options.electionTimeoutMs;
    const hasLasted = this.suspension !== undefined || now > this.#doubtSince + limitMs;
    const { name, logger } = this.#settings;
    const before = this.suspension;
    const isSuspended = doubt !== undefined && hasLasted && !this.isConfirming;
    this.suspension = isSuspended ? `${name} answers no clients, because ${doubt}` : undefined;
    if (this.suspension === before) return;
    if (this.suspension === undefined) logger.info(`${name} answers clients again`);
    else logger.error(this.suspension);
  }
}
