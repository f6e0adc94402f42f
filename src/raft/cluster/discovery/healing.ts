/** The leader's part of the option `discover`: collects what the leader knows about all instances, and carries out its plan (`voter-plan.ts`). */

import { obstacleOf } from "../../../core/change.ts";
import { isStalled } from "../../../core/health.ts";
import {
  configurationAt,
  has,
  isLastCommitted,
  isRemoved,
  isVoter,
  lastConfiguration,
  membersOf,
  nextConfiguration,
} from "../../../core/membership.ts";
import { majority } from "../../../core/quorum.ts";
import { configurationOf, type Leadership } from "../../../core/state.ts";
import type { LogIndex, Member, NodeId } from "../../../core/types.ts";
import type { VoteAdvice } from "../../interfaces/hooks/announcer.ts";
import type { LeavingAdvice, Presence } from "../../interfaces/transport.ts";
import type { Space } from "../disk-space.ts";
import { describeChange } from "../peer-addresses.ts";
import { ABSENT_AFTER, adviceFor, DEAD_AFTER, FORGOTTEN_AFTER, planOf } from "./voter-plan.ts";
import type { Instance, View } from "./voter-plan.ts";
import type { Host, PartSettings } from "../part.ts";

/** The other parts that the leader's plan needs. */
export interface HealingParts {
  readonly space: Space;
  readonly announcements: { readonly advice: VoteAdvice };
}

/** A successor must have applied what was committed this number of election timeouts ago. Entries can be large, so their number says nothing. */
const MAX_LAG = 2;

/** Maximum number of instances whose reports are kept. */
const MAX_REPORTS = 256;

/** The state of one leadership. */
export class Healing {
  /** Explains to an operator what the plan waits for. */
  waitingFor: string | undefined;
  readonly leadership: Leadership;
  readonly #settings: PartSettings;
  readonly #node: Host;
  readonly #parts: HealingParts;
  /** The last report of each instance, and when it arrived. */
  readonly #reports = new Map<NodeId, Presence & { readonly at: number }>();
  /** The commit index at the last steps, the oldest first. */
  #commits: readonly { readonly index: LogIndex; readonly at: number }[] = [];
  /** The time since which each member has kept up. */
  #currentSince: ReadonlyMap<NodeId, number> = new Map();
  /** The time since which each member has been behind, full or broken. */
  #unhealthySince: ReadonlyMap<NodeId, number> = new Map();
  /** The members that have failed as voters, and when each was last unhealthy. */
  readonly #failedAt = new Map<NodeId, number>();

  constructor(settings: PartSettings, node: Host, parts: HealingParts, leadership: Leadership) {
    this.#settings = settings;
    this.#node = node;
    this.#parts = parts;
    this.leadership = leadership;
  }

  /** Records a report. Returns the advice for an instance that is leaving. */
  onPresence(presence: Presence): LeavingAdvice | undefined {
    const { from, leavingMs } = presence;
    const isLeaving = leavingMs !== undefined;
    if (this.leadership.progress.get(from)?.health.isLeaving === !isLeaving)
      this.#node.report({ type: "leaving", peer: from, isLeaving });
    if (this.#reports.has(from) || this.#reports.size < MAX_REPORTS)
      this.#reports.set(from, { ...presence, at: this.#settings.clock.now() });
    return isLeaving ? adviceFor(this.#view(), from) : undefined;
  }

  /** Returns what a member has last reported. */
  reportOf(id: NodeId): Pick<Presence, "zone" | "leavingMs"> | undefined {
    return this.#reports.get(id);
  }

  /** Takes the next step of the plan. */
  step(): void {
    const { raft, members } = this.#node;
    const configuration = configurationOf(raft.state);
    this.#observe(this.#settings.clock.now());
    const step = planOf(this.#view());
    this.waitingFor = step.type === "wait" ? step.why : undefined;
    if (step.type === "wait" || this.leadership.transfer !== undefined) return;
    const { logger } = this.#settings;
    if (step.type === "cancel") {
      if (configuration.change?.state !== "pending") return;
      logger.warn(`cancels a change (${describeChange(configuration.change)}): ${step.why}`);
      return this.#node.requestChange({ type: "cancelChange" }, () => undefined);
    }
    const change = { ...step.change, isAutomatic: true };
    const addresses = members.addresses(configuration, raft.status().peers);
    const input = { type: "changeMembers", change, repeated: false, addresses } as const;
    this.#node.requestChange(input, (answer) => {
      if (answer === "accepted") logger.info(`${step.why}: ${describeChange(change)}`);
    });
  }

  /** Records which members keep up and which are unhealthy, and forgets the strangers that have stopped reporting. */
  #observe(now: number): void {
    const { state } = this.#node.raft;
    const { electionTimeoutMs, id: self } = this.#settings.raft;
    const recent = this.#commits.filter(({ at }) => now - at <= MAX_LAG * electionTimeoutMs);
    this.#commits = [...recent, { index: state.commitIndex, at: now }];
    const current = [...this.leadership.progress.values()].filter(
      ({ health, matchIndex }) => Math.min(health.lastApplied, matchIndex) >= this.#neededIndex,
    );
    const ids = [self, ...current.map(({ id }) => id)];
    this.#currentSince = new Map(ids.map((id) => [id, this.#currentSince.get(id) ?? now]));
    const listed = membersOf(configurationOf(state));
    const unhealthy = listed.filter(
      ({ id }) => !ids.includes(id) || ["full", "broken"].includes(this.#healthOf(id)),
    );
    this.#unhealthySince = new Map(
      unhealthy.map(({ id }) => [id, this.#unhealthySince.get(id) ?? now]),
    );
    for (const [id, since] of this.#unhealthySince) {
      const hasFailed =
        now - since >= DEAD_AFTER * electionTimeoutMs && isVoter(configurationOf(state), id);
      if (hasFailed || this.#failedAt.has(id)) this.#failedAt.set(id, now);
    }
    // Removed members are forgotten, too. An unhealthy voter is only demoted, so a removed one was behind because it was down.
    for (const [id, at] of this.#failedAt)
      if (now - at >= FORGOTTEN_AFTER * electionTimeoutMs || !has(listed, id))
        this.#failedAt.delete(id);
    for (const [id, { at }] of this.#reports)
      if (!has(listed, id) && now - at >= ABSENT_AFTER * electionTimeoutMs)
        this.#reports.delete(id);
  }

  /** The entry that a member must have in order to keep up. A new leader does not know yet how much is committed. */
  get #neededIndex(): LogIndex {
    return Math.max(this.leadership.firstIndex, this.#commits[0]?.index ?? 0);
  }

  #view(): View {
    const { raft, members } = this.#node;
    const { state } = raft;
    const { configurations, commitIndex } = state;
    const configuration = configurationOf(state);
    const listed = membersOf(configuration);
    const lowest = members.lowestFormatVersion(this.leadership) ?? 0;
    const strangers = [...this.#reports.keys()].flatMap((id) => {
      const peer = members.introductionOf(id);
      const isWelcome = !has(listed, id) && !isRemoved(configurations, commitIndex, id);
      return peer && isWelcome && peer.formatVersion >= lowest ? { id, address: peer.address } : [];
    });
    const isChanging =
      nextConfiguration(configuration) !== undefined ||
      !isLastCommitted(configurations, commitIndex);
    const { change } = configuration;
    const { voters, votersOutgoing } = configurationAt(configurations, commitIndex).configuration;
    const before = votersOutgoing.length > 0 ? votersOutgoing : voters;
    const promoted = (change?.state === "pending" ? change.add : [])
      .filter(({ member, learner }) => !learner && !has(before, member.id))
      .map(({ member }) => member.id);
    const instances = [...listed, ...strangers].map((each) =>
      this.#instanceOf(each, has(listed, each.id)),
    );
    const obstacle = obstacleOf(state);
    // The core counts a voter as silent until it has answered once more.
    const isAbsent = ({ id, silence }: Instance): boolean =>
      obstacle?.type === "silence" && obstacle.members.includes(id) && silence >= ABSENT_AFTER;
    const next = lastConfiguration(configuration).voters;
    const isStuck = next.length - instances.filter(isAbsent).length < majority(next.length);
    const addresses = members.addresses(configuration, raft.status().peers);
    const moved = listed.filter(({ id, address }) => (addresses.get(id) ?? address) !== address);
    return {
      leader: state.options.id,
      voters: this.#settings.voters,
      instances,
      moved,
      change: isChanging ? { promoted, isStuck } : undefined,
    };
  }

  #instanceOf(member: Member, isListed: boolean): Instance {
    const { raft, members } = this.#node;
    const { clock } = this.#settings;
    const { state } = raft;
    const { id } = member;
    const [configuration, now] = [configurationOf(state), clock.now()];
    const since = (time: number): number => (now - time) / state.options.electionTimeoutMs;
    const isSelf = id === state.options.id;
    const [report, currentSince] = [this.#reports.get(id), this.#currentSince.get(id)];
    const peer = isListed ? this.leadership.progress.get(id) : undefined;
    // A member that died before the election has never responded to this leader.
    const heardAt = Math.max(this.leadership.startedAt, peer?.heardAt ?? 0, report?.at ?? 0);
    const { needed, held } = this.#parts.announcements.advice;
    return {
      id,
      address: members.hint(id, configuration)?.address ?? member.address,
      role: isListed ? (isVoter(configuration, id) ? "voter" : "learner") : "stranger",
      zone: report?.zone,
      uptime: report === undefined ? Infinity : since(report.at - report.uptimeMs),
      isLeaving: report?.leavingMs !== undefined,
      leavingFor: (report?.leavingMs ?? 0) / state.options.electionTimeoutMs,
      isEphemeral: report?.isEphemeral ?? false,
      silence: isSelf ? 0 : since(heardAt),
      current: currentSince === undefined ? undefined : since(currentSince),
      hasLog: isListed && (isSelf || (peer?.matchIndex ?? 0) >= this.#neededIndex),
      health: isListed ? this.#healthOf(id) : "ok",
      unhealthyFor: since(this.#unhealthySince.get(id) ?? now),
      wasUnhealthy: this.#failedAt.has(id),
      hasCode: needed.some((each) => each.id === id),
      isHeld: held.some((each) => each.id === id),
    };
  }

  #healthOf(id: NodeId): Instance["health"] {
    const [{ raft }, { space }] = [this.#node, this.#parts];
    const peer = this.leadership.progress.get(id);
    const isIneligible = peer
      ? peer.health.isIneligible || isStalled(raft.state, peer)
      : raft.state.isIneligible;
    if (isIneligible || space.refusesSnapshots(id)) return "broken";
    const level = space.levelOf(id) ?? "ok";
    return level === "exhausted" ? "full" : level;
  }
}
