/** Carries the announcement of each member's state machine to the leader, and the leader's answers back. See `Announcer`. */

import { nameOf } from "../../core/bootstrap.ts";
import { isVoter, membersOf } from "../../core/membership.ts";
import type { Progress } from "../../core/progress.ts";
import { configurationOf, type Leadership, type RaftState } from "../../core/state.ts";
import { transferTargetOf } from "../../core/transfer.ts";
import type { NodeId } from "../../core/types.ts";
import type { LedMember, LedMembers, VoteAdvice } from "../interfaces/hooks/announcer.ts";
import type { Announcement } from "../interfaces/transport.ts";
import { ABSENT_AFTER } from "./discovery/voter-plan.ts";
import type { Handlers, Host, Part, PartSettings } from "./part.ts";

/**
 * Number of election timeouts between two repetitions of an announcement, and between two transfers to the same voter. A failed transfer
 * blocks writes for one election timeout.
 */
const REPEAT_AFTER = 4;

export class Announcements implements Part {
  readonly messages: Handlers<Announcement> = {
    Announcement: (message) => this.#onMessage(message),
    AnnouncementResponse: (message) => this.#onMessage(message),
  };
  /** The last advice on votes that the state machine gave while this member was the leader. */
  advice: VoteAdvice = { needed: [], held: [] };
  readonly #settings: PartSettings;
  readonly #node: Host;
  readonly #state: Readonly<RaftState>;
  #sent = { term: 0, text: "", firstAt: 0, nextAt: 0 };
  /** The announcement of each member in this leadership, and when it was last asked to take over. */
  readonly #texts = new WeakMap<Progress, string>();
  readonly #askedAt = new WeakMap<Progress, number>();
  #listedAt = 0;

  constructor(settings: PartSettings, node: Host) {
    this.#settings = settings;
    this.#node = node;
    this.#state = node.state;
  }

  /** Whether the state machine is not ready, but waits for nothing except its own work. */
  get isWorking(): boolean {
    const { announcer } = this.#settings.hooks;
    return announcer?.isReady === false && announcer.waitingFor === undefined;
  }

  /** See `Announcer.waitingFor`. */
  get remark(): string | undefined {
    const { announcer } = this.#settings.hooks;
    if (announcer?.isReady !== false || this.#state.leader === undefined)
      return announcer?.waitingFor;
    return announcer.waitingFor ?? `it ${announcer.progress ?? "has not caught up with a leader"}`;
  }

  /**
   * Sends the announcement if it or the leader has changed. Repeats it with growing pauses, because messages can be lost. Call it after each
   * turn and each `apply`.
   */
  announce(): void {
    const text = this.#settings.hooks.announcer?.announcement;
    const { leader: to, currentTerm: term, now, options } = this.#state;
    if (text === undefined || to === undefined || to === options.id) return;
    if (term !== this.#sent.term || text !== this.#sent.text)
      this.#sent = { term, text, firstAt: now, nextAt: now };
    if (now < this.#sent.nextAt) return;
    const pauseMs = Math.min(now - this.#sent.firstAt, REPEAT_AFTER * options.electionTimeoutMs);
    this.#sent.nextAt = now + options.heartbeatIntervalMs + pauseMs;
    this.#settings.transport.send({ type: "Announcement", from: options.id, to, text });
  }

  #onMessage(message: Announcement): void {
    this.#receive(message);
    const { supervisor } = this.#node;
    supervisor?.decideSoon();
    if (message.type !== "Announcement" || supervisor !== undefined) this.#node.wantTurn();
  }

  #receive({ type, from, text }: Announcement): void {
    const { hooks, logger } = this.#settings;
    const peer = this.#state.leadership?.progress.get(from);
    if (type === "Announcement" && peer !== undefined) this.#texts.set(peer, text);
    if (type === "AnnouncementResponse" && from === this.#state.leader)
      hooks.announcer?.onAnswer(text, { logger, read: this.#node.read });
  }

  /** Implements `LedCluster.members`. */
  membersOf(leadership: Leadership): LedMembers | undefined {
    const { hooks, transport } = this.#settings;
    const { now, options } = this.#state;
    if (hooks.announcer === undefined) return undefined;
    const configuration = configurationOf(this.#state);
    // Measures silence only up to the previous call. Otherwise all members would seem unreachable after a pause of this process.
    const listedAt = this.#listedAt;
    this.#listedAt = now;
    const all = membersOf(configuration).map(({ id }): LedMember => {
      const [isSelf, peer] = [id === options.id, leadership.progress.get(id)];
      const heardAt = isSelf ? now : (peer?.heardAt ?? -Infinity);
      const responds = now - heardAt < options.electionTimeoutMs;
      const isIneligible = responds && peer?.health.isIneligible === true;
      const silentMs = listedAt - Math.max(heardAt, leadership.startedAt);
      return {
        id,
        name: nameOf(id),
        announcement: isSelf ? hooks.announcer?.announcement : peer && this.#texts.get(peer),
        silentMs,
        isUnreachable: silentMs > ABSENT_AFTER * options.electionTimeoutMs,
        formatVersion: (isSelf ? this.#settings : this.#node.members.introductionOf(id))
          ?.formatVersion,
        canLead: responds && !isIneligible && isVoter(configuration, id),
        isIneligible,
        answer: (text) => {
          const answer = { type: "AnnouncementResponse", from: options.id, to: id, text } as const;
          if (isSelf) this.#receive(answer);
          else transport.send(answer);
        },
      };
    });
    return {
      all,
      advise: (advice) => void (this.advice = advice),
      handOver: (to) =>
        this.#handOver(
          leadership,
          to.flatMap((each) => (each.canLead ? each.id : [])),
        ),
    };
  }

  #handOver(leadership: Leadership, ids: readonly NodeId[]): string | undefined {
    const { now, options } = this.#state;
    const isDue = (peer: Progress): boolean =>
      now >= (this.#askedAt.get(peer) ?? -Infinity) + REPEAT_AFTER * options.electionTimeoutMs;
    const best = transferTargetOf(
      this.#state,
      leadership,
      (peer) => ids.includes(peer.id) && isDue(peer),
    );
    if (best === undefined || leadership.transfer !== undefined) return undefined;
    this.#askedAt.set(best, now);
    this.#node.report({ type: "transfer", target: best.id });
    return nameOf(best.id);
  }
}
