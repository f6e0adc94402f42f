/**
 * Servers together with the messages that can still reach them. What happens at one server depends on nothing else, so it is
 * computed only once, in however many worlds it occurs.
 *
 * The other servers do not notice most moves of a server: a candidate counts a vote, a leader counts an acknowledgement, a follower learns
 * what is committed, or a server restarts. Such a move can wait until the same server makes its next move, because it makes no
 * difference whether it happens before or after the moves of the others. So it is only explored together with that next move, as
 * a `Sequence`, and not in every order with the moves of the others. No violation is lost:
 *
 * - The checks of other servers read only what such a move does not change (`isUnnoticed`).
 * - The move itself is still checked in each world, and if it changes the history, it is explored like any other.
 * - `Worlds` compares everything that a server can become unnoticed with the other servers.
 */

import { amountOf, covers } from "./budget.ts";
import type { Member, Members, Outcome, Packet } from "./members.ts";
import type { Violation } from "./violation.ts";

/** A server and the messages that can still reach it. Equal sites are the same object. */
export interface Site {
  readonly number: number;
  readonly member: Member;
  /** The messages that can still change anything. Each can arrive at any time, any number of times. */
  readonly inbox: readonly Packet[];
  /**
   * The answers to the messages that leave the server as it is. These were sent at once: more messages only add possible
   * moves, because every message may also be lost.
   */
  readonly answers: ReadonlySet<Packet>;
  /** The known results of `receive`. */
  readonly received: Map<Batch, Effect>;
  /** The known effects of its moves. */
  readonly effects: Map<Outcome, Effect>;
  /** The states of other servers that were compared with this site. */
  readonly checkedWith: Set<Member>;
  /** The known results of `waysFrom` and `sequencesOf`, by the budget. */
  readonly ways: Map<number, readonly Way[]>;
  readonly sequences: Map<number, readonly Sequence[]>;
}

/** Messages to the same server. Equal batches are the same object. */
export interface Batch {
  readonly to: number;
  readonly packets: readonly Packet[];
}

/** A site, and the responses that were counted at once. */
interface Settled {
  readonly site: Site;
  readonly counted: readonly Outcome[];
}

/** The site after a change, and the messages that others have not received from it before. */
export interface Effect {
  readonly after: Site;
  readonly counted: readonly Outcome[];
  readonly sent: readonly Batch[];
}

/** Moves that no other server notices, and the site after them. */
interface Way {
  readonly site: Site;
  readonly outcomes: readonly Outcome[];
  readonly cost: number;
}

/** Moves of one server. The others notice only the last one. */
export interface Sequence extends Effect {
  readonly outcomes: readonly Outcome[];
  readonly cost: number;
  /** Whether not even the last move is noticed. It still has to be checked, and it may change the history. */
  readonly isUnnoticed: boolean;
  readonly violation: Violation | undefined;
}

const SLOW_WRITE = amountOf({ slowWrites: 1 });

/** All sites that were reached. */
export class Sites {
  readonly #members: Members;
  readonly #known = new Map<string, Settled>();
  readonly #batches = new Map<string, Batch>();
  readonly #hasTimeouts: boolean;
  #nextNumber: number;

  /** `hasTimeouts`: whether an election timer can still expire. */
  constructor(members: Members, hasTimeouts: boolean) {
    this.#members = members;
    this.#hasTimeouts = hasTimeouts;
    // Odd and even, because the sites of both kinds are in the same worlds.
    this.#nextNumber = hasTimeouts ? 0 : 1;
  }

  /** Returns the site of a server that these messages can reach. */
  get(member: Member, messages: Iterable<Packet>): Settled {
    const rest = new Set<Packet>();
    for (const packet of messages) {
      const remainder = this.#members.remainderOf(packet, member);
      if (remainder !== undefined && !this.#onlyRaisesTerm(member, remainder)) rest.add(remainder);
    }
    const inbox = sorted(rest);
    const key = `${member.numbers[0]}:${inbox.map(({ numbers }) => numbers[0]).join()}`;
    const known = this.#known.get(key);
    if (known !== undefined) return known;
    const settled = this.#countResponses(member, inbox) ?? {
      site: this.#newSite(member, inbox),
      counted: [],
    };
    this.#known.set(key, settled);
    return settled;
  }

  /**
   * Whether a message only shows a higher term to this server, or to its sender. After the last election timeout, a server in a lower term can
   * do all that it could do in the higher one, because the other messages of that term also raise the term. So the message is
   * only checked.
   */
  #onlyRaisesTerm(member: Member, { value: message, move }: Packet): boolean {
    if (this.#hasTimeouts) return false;
    const { type, term } = message;
    const { currentTerm } = member.value.state;
    const isProposed = type === "PreVote" || (type === "PreVoteResponse" && message.voteGranted);
    const isNews = type.endsWith("Response") && term > currentTerm;
    if (isProposed || (!isNews && term >= currentTerm)) return false;
    return this.#members.outcome(member, move, false).violation === undefined;
  }

  /**
   * If leaders are eager: counts the responses that decide nothing yet, and removes those that change nothing. A candidate with more votes and
   * a leader with more acknowledgements can still do everything that they could do before. Returns `undefined` if there are none.
   */
  #countResponses(member: Member, inbox: readonly Packet[]): Settled | undefined {
    if (!this.#members.isEager) return undefined;
    for (const packet of inbox) {
      const { type, term } = packet.value;
      if (!type.endsWith("Response") || term !== member.value.state.currentTerm) continue;
      const outcome = this.#members.outcome(member, packet.move, false);
      const { next, sent, violation, pasts } = outcome;
      const isSameRole = next.value.state.role === member.value.state.role;
      if (violation !== undefined || sent.length > 0 || pasts !== undefined || !isSameRole)
        continue;
      const others = inbox.filter((each) => each !== packet);
      const { site, counted } = this.get(next, others);
      return { site, counted: next === member ? counted : [outcome, ...counted] };
    }
    return undefined;
  }

  #newSite(member: Member, inbox: readonly Packet[]): Site {
    this.#nextNumber += 2;
    return {
      number: this.#nextNumber - 2,
      member,
      inbox,
      answers: this.#answersOf(member, inbox),
      received: new Map(),
      effects: new Map(),
      checkedWith: new Set(),
      ways: new Map(),
      sequences: new Map(),
    };
  }

  /** Returns what happens if more messages can reach a server. */
  receive(site: Site, batch: Batch): Effect {
    const known = site.received.get(batch);
    if (known !== undefined) return known;
    const { site: after, counted } = this.get(site.member, [...site.inbox, ...batch.packets]);
    const effect = { after, counted, sent: this.#newFrom(site, after, []) };
    site.received.set(batch, effect);
    return effect;
  }

  /** Returns the sequences of moves that a server can make within a budget. Other sequences lead to nothing new. */
  sequencesOf(site: Site, budget: number): readonly Sequence[] {
    const sequences = site.sequences.get(budget) ?? this.#findSequences(site, budget);
    site.sequences.set(budget, sequences);
    return sequences;
  }

  /** Returns everything that a server can become unnoticed within a budget, first the site itself. */
  waysFrom(site: Site, budget: number): readonly Way[] {
    const ways = site.ways.get(budget) ?? this.#findWays(site, budget);
    site.ways.set(budget, ways);
    return ways;
  }

  #findWays(site: Site, budget: number): readonly Way[] {
    const ways: Way[] = [{ site, outcomes: [], cost: 0 }];
    for (const way of ways) {
      for (const { outcome, cost, effect } of this.#movesAfter(way, budget)) {
        if (!isUnnoticed(outcome, effect)) continue;
        const isKnown = ways.some((each) => each.site === effect.after && covers(cost, each.cost));
        if (!isKnown)
          ways.push({
            site: effect.after,
            outcomes: [...way.outcomes, outcome, ...effect.counted],
            cost,
          });
      }
    }
    return ways;
  }

  #findSequences(site: Site, budget: number): readonly Sequence[] {
    const found: Sequence[] = [];
    for (const way of this.waysFrom(site, budget)) {
      for (const { outcome, cost, effect } of this.#movesAfter(way, budget)) {
        const { violation } = outcome;
        const outcomes = [...way.outcomes, outcome];
        const next = { ...effect, outcomes, cost, violation };
        if (isUnnoticed(outcome, effect)) {
          if (outcome.pasts !== undefined) found.push({ ...next, isUnnoticed: true });
        } else if (violation !== undefined || !found.some((each) => this.#includes(each, next))) {
          found.push({ ...next, isUnnoticed: false });
        }
      }
    }
    return found;
  }

  *#movesAfter(
    { site, cost: before }: Way,
    budget: number,
  ): Generator<{ outcome: Outcome; cost: number; effect: Effect }> {
    const { member, inbox } = site;
    const all = [...member.moves, ...inbox.map(({ move }) => ({ move, cost: 0 }))];
    for (const { move, cost } of all) {
      const left = budget - before;
      if (!covers(left, cost)) continue;
      const outcome = this.#members.outcome(member, move, false);
      const isSame = outcome.next === member && outcome.violation === undefined;
      // Answers to messages that leave the server as it is were sent at once.
      if (isSame && (move.type === "message" || outcome.sent.length === 0)) continue;
      yield { outcome, cost: before + cost, effect: this.#effectOf(site, outcome) };
      if (!covers(left - cost, SLOW_WRITE)) continue;
      const late = this.#members.outcome(member, move, true);
      // Otherwise the move writes nothing, so that a slow disk makes no difference.
      if (late.next !== outcome.next)
        yield {
          outcome: late,
          cost: before + cost + SLOW_WRITE,
          effect: this.#effectOf(site, late),
        };
    }
  }

  /** Whether `other` is not needed, because `one` sends at least as much, and unnoticed moves after it lead to the same site. */
  #includes(one: Sequence, other: Omit<Sequence, "isUnnoticed">): boolean {
    if (one.isUnnoticed || one.violation !== undefined || !covers(other.cost, one.cost))
      return false;
    const isSent = ({ to, packets }: Batch): boolean => {
      const sent = one.sent.find((batch) => batch.to === to);
      return sent !== undefined && includesAll(sent.packets, packets);
    };
    if (!other.sent.every(isSent)) return false;
    const { member, inbox } = other.after;
    return this.waysFrom(one.after, other.cost - one.cost).some(
      ({ site }) => site.member === member && includesAll(site.inbox, inbox),
    );
  }

  #effectOf(site: Site, outcome: Outcome): Effect {
    const known = site.effects.get(outcome);
    if (known !== undefined) return known;
    const { site: after, counted } = this.get(outcome.next, site.inbox);
    const effect = { after, counted, sent: this.#newFrom(site, after, outcome.sent) };
    site.effects.set(outcome, effect);
    return effect;
  }

  /** Returns the messages that were not sent before, one batch for each receiver. */
  #newFrom(before: Site, after: Site, sent: readonly Packet[]): readonly Batch[] {
    const all = new Set([...sent, ...after.answers]);
    for (const packet of before.answers) all.delete(packet);
    return this.batchesOf(all);
  }

  /** Returns one batch for each receiver. */
  batchesOf(all: ReadonlySet<Packet>): readonly Batch[] {
    if (all.size === 0) return [];
    const receivers = new Set([...all].map(({ to }) => to));
    return [...receivers].map((to) => this.#batchOf(to, sorted(all, to)));
  }

  #batchOf(to: number, packets: readonly Packet[]): Batch {
    const key = packets.map(({ numbers }) => numbers[0]).join();
    const batch = this.#batches.get(key) ?? { to, packets };
    this.#batches.set(key, batch);
    return batch;
  }

  #answersOf(member: Member, inbox: readonly Packet[]): ReadonlySet<Packet> {
    const answers = new Set<Packet>();
    for (const { move } of inbox) {
      const { next, sent, violation } = this.#members.outcome(member, move, false);
      if (next !== member || violation !== undefined) continue;
      for (const packet of sent) answers.add(packet);
    }
    return answers;
  }
}

/**
 * Whether neither another server nor the check of another server can tell the difference. These checks read the log, the disks, the term
 * and the vote. A higher term only makes them less strict.
 */
function isUnnoticed({ before, next, isLate, violation }: Outcome, { sent }: Effect): boolean {
  if (isLate || violation !== undefined || sent.length > 0 || before.trace !== next.trace)
    return false;
  const [old, now] = [before.value.disk.hardState, next.value.disk.hardState];
  return old.currentTerm === now.currentTerm
    ? old.votedFor === now.votedFor
    : now.votedFor === undefined;
}

function includesAll(all: readonly Packet[], some: readonly Packet[]): boolean {
  return some.every((packet) => all.includes(packet));
}

function sorted(packets: ReadonlySet<Packet>, to?: number): readonly Packet[] {
  return [...packets]
    .filter((packet) => to === undefined || packet.to === to)
    .toSorted((a, b) => (a.numbers[0] ?? 0) - (b.numbers[0] ?? 0));
}
