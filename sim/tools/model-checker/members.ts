/**
 * The moves of a server and their outcomes. A core is a function of its state and its input. Each outcome is therefore
 * computed only once per state of a server, in however many worlds that state occurs.
 */

import type { Message } from "../../../src/core/message.ts";
import type { NodeId } from "../../../src/core/types.ts";
import { amountOf } from "./budget.ts";
import { fingerprintOf, fingerprintOfMessage, type Naming } from "./fingerprint.ts";
import { Interner, type Interned } from "./interner.ts";
import { remainderOf, standingOf } from "./relevance.ts";
import { afterMove, forgetSent, type Move, type Server } from "./server.ts";
import { checkStep } from "./server-properties.ts";
import { Violation } from "./violation.ts";
import { concernsHistory, traceOf, type Past } from "./world-properties.ts";

/** A state of a server, which can occur in many worlds. */
export interface Member extends Interned<Server> {
  readonly slot: number;
  /** The known results of `remainderOf`. All servers with the same standing share this map. */
  readonly remainders: Map<Packet, Packet | undefined>;
  /** The part of the state that the checks of other servers read, without the term and the vote. */
  readonly trace: string;
  /** The moves that the server can make without receiving a message. */
  readonly moves: readonly PossibleMove[];
  /** The states of other servers that were compared with this one. */
  readonly checkedWith: Set<Member>;
  /** The known outcomes of its moves: first those whose writes are durable at once, then those with late writes. */
  readonly outcomes: readonly [Map<Move, Outcome>, Map<Move, Outcome>];
}

/** A possible move, and the part of the budget that it uses up. */
interface PossibleMove {
  readonly move: Move;
  readonly cost: number;
}

/** The result of a move: the next state of the server, and the messages that it sends. */
export interface Outcome {
  readonly before: Member;
  readonly move: Move;
  /** Whether the writes of the move are not durable at once. */
  readonly isLate: boolean;
  readonly next: Member;
  readonly sent: readonly Packet[];
  readonly violation: Violation | undefined;
  /** The known histories after the move, by the history before it. `undefined` if the history plays no role. */
  readonly pasts: Map<Interned<Past>, Interned<Past>> | undefined;
}

/** A message, as a move of its receiver. */
export interface Packet extends Interned<Message> {
  readonly to: number;
  readonly move: Move;
}

/** All states of servers and all messages that were reached. */
export class Members {
  /** See `Setup`. */
  readonly isEager: boolean;
  readonly #servers: Interner<Server, Member>;
  readonly #packets: Interner<Message, Packet>;
  readonly #remainders = new Map<string, Member["remainders"]>();

  constructor(ids: readonly NodeId[], namings: readonly Naming[], isEager: boolean) {
    this.isEager = isEager;
    this.#servers = new Interner(namings, fingerprintOf, (known) => ({
      ...known,
      slot: ids.indexOf(known.value.id),
      remainders: this.#remaindersOf(known.value),
      trace: traceOf(known.value),
      moves: movesOf(known.value),
      checkedWith: new Set(),
      outcomes: [new Map(), new Map()],
    }));
    this.#packets = new Interner(namings, fingerprintOfMessage, (known) => ({
      ...known,
      to: ids.indexOf(known.value.to),
      move: { type: "message", message: known.value },
    }));
  }

  /** Number of different server states and messages. */
  get counts(): { readonly servers: number; readonly messages: number } {
    return { servers: this.#servers.size, messages: this.#packets.size };
  }

  get(server: Server): Member {
    if (this.isEager) forgetSent(server.state);
    return this.#servers.get(server);
  }

  packetOf(message: Message): Packet {
    return this.#packets.get(message);
  }

  /** Returns what a message can still do to its receiver; `undefined` if it can do nothing, now and later. */
  remainderOf(packet: Packet, { value, remainders }: Member): Packet | undefined {
    if (remainders.has(packet)) return remainders.get(packet);
    const rest = remainderOf(packet.value, value);
    const remainder = rest === packet.value ? packet : rest && this.packetOf(rest);
    remainders.set(packet, remainder);
    return remainder;
  }

  /** Returns the outcome of a move. `isLate`: its writes are not durable at once. */
  outcome(member: Member, move: Move, isLate: boolean): Outcome {
    const outcomes = member.outcomes[isLate ? 1 : 0];
    const seen = outcomes.get(move);
    if (seen !== undefined) return seen;
    const outcome = this.#compute(member, move, isLate);
    outcomes.set(move, outcome);
    return outcome;
  }

  #compute(before: Member, move: Move, isLate: boolean): Outcome {
    const same = { before, move, isLate, next: before, sent: [], pasts: undefined };
    try {
      const { server, sent } = afterMove(before.value, move, isLate);
      checkStep(before.value, server, move);
      const next = this.get(server);
      const pasts = concernsHistory(before.value, server) ? new Map() : undefined;
      const packets = sent.map((message) => this.packetOf(message));
      return { ...same, next, sent: packets, violation: undefined, pasts };
    } catch (error) {
      const violation =
        error instanceof Violation
          ? error
          : new Violation("no-unexpected-stop", `${before.value.id} stops: ${String(error)}`);
      return { ...same, violation };
    }
  }

  #remaindersOf(server: Server): Member["remainders"] {
    const standing = standingOf(server);
    const known = this.#remainders.get(standing) ?? new Map<Packet, Packet | undefined>();
    this.#remainders.set(standing, known);
    return known;
  }
}

/** Returns the moves that a server can make without receiving a message. */
function movesOf({ state, writes, isLeader, lostDisk }: Server): readonly PossibleMove[] {
  const moves: PossibleMove[] = [];
  const add = (move: Move, cost: Parameters<typeof amountOf>[0] = {}): void => {
    moves.push({ move, cost: amountOf(cost) });
  };
  add({ type: "timer" }, isLeader ? { heartbeats: 1 } : { timeouts: 1 });
  if (!isLeader && state.leader !== undefined) add({ type: "peerGone", from: state.leader });
  if (isLeader) add({ type: "propose" }, { proposals: 1 });
  if (isLeader && state.configurations.at(-1)?.configuration.change !== undefined)
    add({ type: "cancelChange" }, { cancels: 1 });
  if (writes.length > 0) add({ type: "write" });
  for (let survivors = 0; survivors <= writes.length; survivors += 1)
    add({ type: "crash", survivors }, { crashes: 1 });
  if (lostDisk === undefined) add({ type: "wipe" }, { wipes: 1 });
  if (state.lastApplied > state.snapshot.lastIncluded.index)
    add({ type: "snapshot" }, { snapshots: 1 });
  for (const { id, mode } of state.leadership?.progress.values() ?? []) {
    add({ type: "transfer", target: id }, { transfers: 1 });
    if (mode !== "snapshot") continue;
    for (const delivered of [true, false]) add({ type: "snapshot-sent", peer: id, delivered });
  }
  return moves;
}
