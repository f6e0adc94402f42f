/** Appends the decisions of a `Supervised` state machine ahead of the waiting commands, and hides its state while that is in doubt. */

import { clusterTimeNow } from "../core/cluster-time.ts";
import { has } from "../core/membership.ts";
import type { Raft } from "../core/raft.ts";
import { configurationOf } from "../core/state.ts";
import type { Entry } from "../core/types.ts";
import type { Supervised } from "../interfaces/extension.ts";
import type { Members } from "../cluster/peer-addresses.ts";
import { keepLog } from "./backup-log.ts";
import type { Snapshots } from "./snapshots/snapshots.ts";
import type { Settings } from "./options.ts";
import type { Proposals } from "./proposals.ts";
import type { Parts } from "../cluster/parts.ts";

interface SupervisedNode<Result> {
  readonly raft: Raft;
  readonly members: Members;
  readonly parts: Parts;
  readonly proposals: Proposals<Result>;
  readonly snapshots: Snapshots;
  track(task: Promise<unknown>): void;
}

export class Supervisor<Result> {
  /** Explains why this member answers no clients, once a doubt has lasted for an election timeout. Until then, their calls wait. */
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
    const { load, clock, logger, storage } = settings;
    const { state } = node.raft;
    machine.start({
      id: settings.raft.id,
      load,
      clock,
      logger,
      scratch: storage.openScratch?.(),
      logAtStart: { index: state.log.lastIndex, term: state.currentTerm },
      savedIndex: () => node.snapshots.stored.savedIndex,
      leader: () => state.leader,
      availableBytes: () => storage.diskUsage?.availableBytes,
      keepLog: () => {
        const kept = keepLog(settings, state);
        node.track(kept.catch(() => undefined));
        return kept;
      },
    });
  }

  get isInDoubt(): boolean {
    return this.#machine.doubt !== undefined;
  }

  get needsOperator(): boolean {
    return this.suspension !== undefined || this.#machine.needsOperator;
  }

  get #isDeciding(): boolean {
    const { leadership, currentTerm, lastApplied } = this.#node.raft.state;
    const { term, index } = this.#decided;
    return leadership !== undefined && term === currentTerm && index > lastApplied;
  }

  /** Makes the next decision due, because another member has sent news. */
  decideSoon(): void {
    this.#decideAt = -Infinity;
  }

  /** Appends a decision if one is due. Returns whether the queued commands must wait for a later turn. */
  lead(now: number, mayDecide: boolean): boolean {
    const { raft, members, parts } = this.#node;
    const { leadership, lastApplied, currentTerm: term } = raft.state;
    if (leadership === undefined) return (this.#hasHeld = false);
    // A leader that is being removed takes no commands, because it could not stay to confirm that one of them has thrown.
    const isLeaving = !has(configurationOf(raft.state).voters, this.#settings.raft.id);
    this.#hasHeld = this.#machine.holdsCommands(term) || this.#isDeciding || isLeaving;
    const isDue = this.#hasHeld || now >= this.#decideAt;
    if (!mayDecide || !isDue || this.#isDeciding || lastApplied < leadership.firstIndex)
      return this.#hasHeld;
    this.#decideAt = now + raft.state.options.heartbeatIntervalMs;
    const time = clusterTimeNow(raft.state, leadership);
    const cluster = { term, time, formatVersion: members.formatVersionOfAll(raft.state) };
    const led = parts.announcements.membersOf(leadership);
    const decision = led && this.#machine.decide(cluster, led);
    if (decision === undefined) return this.#hasHeld;
    const command = this.#settings.extension.encodeCommand?.(decision, true) ?? decision;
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

  onReplacing(): void {
    this.#withheld = [];
  }

  onTurn(): void {
    const { now, options } = this.#node.raft.state;
    const machine = this.#machine;
    machine.onTurn(now);
    const { doubt } = machine;
    if (doubt !== this.#doubt) [this.#doubt, this.#doubtSince] = [doubt, now];
    const hasLasted =
      this.suspension !== undefined || now > this.#doubtSince + options.electionTimeoutMs;
    const { name, logger } = this.#settings;
    const before = this.suspension;
    const isSuspended = doubt !== undefined && hasLasted;
    const reason = isSuspended && [doubt, machine.wayOut].filter(Boolean).join(". ");
    this.suspension = reason ? `${name} answers no clients, because ${reason}` : undefined;
    if (this.suspension === before) return;
    if (this.suspension === undefined) logger.info(`${name} answers clients again`);
    else logger.error(this.suspension);
  }
}
