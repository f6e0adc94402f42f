/**
 * The worlds of the model checker: a few servers, the messages that they have sent, and the events that may still
 * happen.
 */

import { beginningOf, type Beginning, type Setup } from "./beginning.ts";
import { amountOf, covers } from "./budget.ts";
import { fingerprintOf, fingerprintOfMessage, renamedJson, type Naming } from "./fingerprint.ts";
import { Interner, namingsOf, type Interned } from "./interner.ts";
import { Members, type Outcome, type Packet } from "./members.ts";
import { Sites, type Effect, type Sequence, type Site } from "./sites.ts";
import { Violation } from "./violation.ts";
import { checkMove, checkPair, checkStillDurable, losesEntries } from "./world-properties.ts";
import type { Past } from "./world-properties.ts";
import { hasFastFailover, type Move } from "./server.ts";

/** One move of one server. */
export interface Step {
  readonly slot: number;
  readonly move: Move;
  /** Whether its writes are not durable at once. */
  readonly isLate: boolean;
}

export interface World {
  readonly sites: readonly Site[];
  readonly past: Interned<Past>;
  /** The rest of the budget. */
  readonly left: number;
}

/** A possible continuation and its result. */
export interface Next {
  readonly outcomes: readonly Outcome[];
  readonly after: World | Violation;
}

const TIMEOUT = amountOf({ timeouts: 1 });

/** Returns the moves of all servers, in order. */
export function stepsOf({ outcomes }: Next): readonly Step[] {
  return outcomes.map(({ before, move, isLate }) => ({ slot: before.slot, move, isLate }));
}

export class Worlds {
  readonly first: World;
  /** For each naming, the positions of the servers that are then called n1, n2 and so on. */
  readonly orders: readonly (readonly number[])[];
  readonly #members: Members;
  readonly #sites: Sites;
  /** The sites after the last election timeout, if leaders are eager. Otherwise the same as `#sites`. */
  readonly #lastSites: Sites;
  readonly #pasts: Interner<Past>;

  constructor(setup: Setup) {
    const beginning = beginningOf(setup);
    const ids = beginning.servers.map(({ id }) => id);
    // In a fast failover, servers compare their names.
    const namings = hasFastFailover(setup.options) ? [new Map()] : symmetriesOf(beginning);
    const left = amountOf(setup.budget);
    const isEager = setup.isEager === true;
    this.#members = new Members(ids, namings, isEager);
    this.#sites = new Sites(this.#members, true);
    this.#lastSites = isEager ? new Sites(this.#members, false) : this.#sites;
    this.#pasts = new Interner(namings, fingerprintOfPast, (known) => known);
    this.orders = namings.map((naming) =>
      ids.map((id) => ids.findIndex((each) => (naming.get(each) ?? each) === id)),
    );
    this.first = {
      sites: this.#firstSites(beginning, left),
      past: this.#pasts.get(beginning.past),
      left,
    };
  }

  /** Number of different server states and messages. */
  get counts(): { readonly servers: number; readonly messages: number } {
    return this.#members.counts;
  }

  #firstSites({ servers, sent }: Beginning, left: number): readonly Site[] {
    const all = this.#sitesWith(left);
    const packets = sent.map((message) => this.#members.packetOf(message));
    const sites = servers.map(
      (server, slot) =>
        all.get(
          this.#members.get(server),
          packets.filter(({ to }) => to === slot),
        ).site,
    );
    for (const [slot, after] of [...sites].entries())
      this.#change(all, sites, slot, { after, counted: [], sent: all.batchesOf(after.answers) });
    return sites;
  }

  /** Yields all possible next worlds, and all violations. */
  *after(world: World): Generator<Next> {
    const sites = this.#sitesWith(world.left);
    for (const [slot, site] of world.sites.entries()) {
      for (const sequence of sites.sequencesOf(site, world.left)) {
        const next =
          sequence.violation === undefined
            ? this.#afterSequence(world, slot, sequence)
            : { outcomes: sequence.outcomes, after: sequence.violation };
        if (next !== undefined) yield next;
      }
    }
  }

  /** Returns the world after moves of one server; `undefined` if only that server can tell the difference. */
  #afterSequence(world: World, slot: number, sequence: Sequence): Next | undefined {
    const { cost, isUnnoticed } = sequence;
    const outcomes = [...sequence.outcomes];
    try {
      const past = this.#pastAfter(world, slot, outcomes);
      if (isUnnoticed && past === world.past) return undefined;
      const sites = [...world.sites];
      const left = world.left - cost;
      outcomes.push(...this.#change(this.#sitesWith(world.left), sites, slot, sequence));
      if (this.#sitesWith(left) === this.#lastSites) this.#forgetElections(sites, world.left);
      return { outcomes, after: { sites, past, left } };
    } catch (error) {
      if (error instanceof Violation) return { outcomes, after: error };
      throw error;
    }
  }

  /** Changes a site, and then the sites that receive its messages. Returns the moves of the servers that count responses at once. */
  #change(
    all: Sites,
    sites: Site[],
    slot: number,
    { after, counted, sent }: Effect,
  ): readonly Outcome[] {
    sites[slot] = after;
    const outcomes = [...counted];
    for (const batch of sent) {
      const site = sites[batch.to];
      const effect = site && all.receive(site, batch);
      if (effect && effect.after !== site)
        outcomes.push(...this.#change(all, sites, batch.to, effect));
    }
    return outcomes;
  }

  #sitesWith(left: number): Sites {
    return covers(left, TIMEOUT) ? this.#sites : this.#lastSites;
  }

  /**
   * Removes the vote requests of servers that are no longer candidates. After the last election timeout, such a vote only raises the
   * term of the voter, who can do less then (see `Sites`).
   */
  #forgetElections(sites: Site[], before: number): void {
    if (this.#lastSites === this.#sites) return;
    const isFirst = this.#sitesWith(before) !== this.#lastSites;
    const isOpen = ({ value: { type, from, term } }: Packet): boolean => {
      const sender = sites.find(({ member }) => member.value.id === from)?.member.value.state;
      return (
        type !== "RequestVote" || (sender?.role === "candidate" && sender.currentTerm === term)
      );
    };
    for (const [slot, { member, inbox }] of sites.entries())
      if (isFirst || !inbox.every(isOpen))
        sites[slot] = this.#lastSites.get(member, inbox.filter(isOpen)).site;
  }

  #pastAfter({ sites, past }: World, slot: number, outcomes: readonly Outcome[]): Interned<Past> {
    let now = past;
    for (const { before, next, move, pasts } of outcomes) {
      const known = pasts?.get(now);
      // If the history changes, the checks depend on the other servers.
      if (pasts === undefined || known === now) continue;
      const servers = sites.map(({ member }) => member.value).with(slot, next.value);
      const value = checkMove(servers, now.value, before.value, next.value, move);
      const after = known ?? (value === now.value ? now : this.#pasts.get(value));
      pasts.set(now, after);
      now = after;
    }
    return now;
  }

  /** Checks the servers of a world that was not reached before. */
  check(before: World, { outcomes, after }: Next): Violation | undefined {
    if (after instanceof Violation) return after;
    try {
      this.#check(before, after, outcomes);
      return undefined;
    } catch (error) {
      if (error instanceof Violation) return error;
      throw error;
    }
  }

  #check(before: World, { sites, past, left }: World, outcomes: readonly Outcome[]): void {
    const all = this.#sitesWith(left);
    for (const [slot, site] of sites.entries()) {
      if (site === before.sites[slot]) continue;
      for (const other of sites) {
        if (other === site) continue;
        this.#checkPair(all, site, other);
        this.#checkPair(all, other, site);
      }
    }
    // Otherwise the committed entries are on the same disks as before.
    const isLess = outcomes.some(({ before: { value }, next }) => losesEntries(value, next.value));
    if (past !== before.past || isLess)
      checkStillDurable(
        sites.map(({ member }) => member.value),
        past.value,
      );
  }

  /** Checks a server, and everything that it can become unnoticed, with another server. */
  #checkPair(all: Sites, site: Site, { member }: Site): void {
    if (site.checkedWith.has(member)) return;
    site.checkedWith.add(member);
    // Only what a leader knows of the others can change unnoticed.
    const ways = site.member.value.isLeader ? all.waysFrom(site, 0) : [{ site }];
    for (const { site: each } of ways) {
      if (each.member.checkedWith.has(member)) continue;
      checkPair(each.member.value, member.value);
      each.member.checkedWith.add(member);
    }
  }
}

/** Returns the namings that change nothing at the beginning. The worlds after it come in groups that differ only in names. */
function symmetriesOf({ servers, sent, past }: Beginning): readonly Naming[] {
  const [same = new Map(), ...others] = namingsOf(servers.map(({ id }) => id));
  const textOf = (naming: Naming): string =>
    [
      ...servers.map((server) => fingerprintOf(server, naming)).toSorted(),
      ...sent.map((message) => fingerprintOfMessage(message, naming)).toSorted(),
      fingerprintOfPast(past, naming),
    ].join("\n");
  const text = textOf(same);
  const equal = others.filter((naming) => textOf(naming) === text);
  return equal.length === 0 ? [new Map()] : [same, ...equal];
}

function fingerprintOfPast({ leaders, golden }: Past, naming: Naming): string {
  const led = [...leaders].map(([term, id]) => `${term}:${naming.get(id) ?? id}`);
  const committed = golden.map(({ entry, commitTerm }) => {
    const configuration =
      entry.kind === "configuration" ? renamedJson(naming, entry.configuration) : "";
    return `${entry.term}.${commitTerm}${configuration}`;
  });
  return `${led.toSorted().join()} ${committed.join()}`;
}
