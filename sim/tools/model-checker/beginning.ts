/**
 * The servers before the first move. Usually they have never run. If the voters change, n1 already leads, all members have
 * caught up, and n1 has just appended the joint configuration. The exploration can then cover what happens to it.
 */

import type { Message } from "../../../src/core/message.ts";
import type { Configuration, Member, MembershipChange } from "../../../src/core/types.ts";
import { idOf } from "../../simulator/schedule/schedule.ts";
import type { Budget } from "./budget.ts";
import { afterMove, newServer, type Move, type Server, type ServerOptions } from "./server.ts";
import { checkMove, type Past } from "./world-properties.ts";

export interface Setup {
  readonly nodes: number;
  readonly budget: Budget;
  readonly options: ServerOptions;
  /**
   * Whether to leave out moves that only delay others, so that many fewer worlds differ. The logs of the servers can still get all combinations of
   * entries. CheckQuorum must be off, because a leader steps down if responses are late.
   *
   * - Leaders have no flow control: they send each entry to all members at once.
   * - Servers count a vote or an acknowledgement at once if it decides nothing yet.
   * - After the last election timeout, servers ignore messages that only show them a higher term.
   * - If a removed leader can choose the next leader, not every choice is explored.
   */
  readonly isEager?: boolean;
  /** The slots of the voters before and after the change. The first voter is in slot 0. */
  readonly change?:
    { readonly before: readonly number[]; readonly after: readonly number[] } | undefined;
}

export interface Beginning {
  readonly servers: readonly Server[];
  /** The messages that were sent but have not arrived. */
  readonly sent: readonly Message[];
  readonly past: Past;
}

export function beginningOf({ nodes, options, change }: Setup): Beginning {
  const all = Array.from({ length: nodes }, (_, slot) => memberIn(slot));
  const configuration = configurationOf(change?.before.map(memberIn) ?? all);
  const servers = all.map((member) => {
    const isNew = !configuration.voters.some(({ id }) => id === member.id);
    return newServer(member.id, isNew ? configurationOf([]) : configuration, options);
  });
  const past: Past = { leaders: new Map(), golden: [], configuration };
  if (change === undefined) return { servers, sent: [], past };

  const added = change.after.filter((slot) => !change.before.includes(slot)).map(memberIn);
  const removed = change.before.filter((slot) => !change.after.includes(slot)).map(idOf);
  const story = new Story(servers, past);
  return story.changeMembers({
    add: added.map((member) => ({ member, learner: false })),
    remove: removed,
  });
}

function memberIn(slot: number): Member {
  return { id: idOf(slot), address: "" };
}

function configurationOf(voters: readonly Member[]): Configuration {
  return { clusterUid: "explored", voters, votersOutgoing: [], learners: [] };
}

/** Moves without faults: each message arrives once and in order. */
class Story {
  readonly #servers: Server[];
  #past: Past;
  #inFlight: Message[] = [];
  /** The messages of the leader since it has appended the joint configuration. */
  readonly #held: Message[] = [];

  constructor(servers: readonly Server[], past: Past) {
    this.#servers = [...servers];
    this.#past = past;
  }

  changeMembers(change: MembershipChange): Beginning {
    this.#move(0, { type: "timer" });
    this.#deliver();
    // All members learn what is committed.
    this.#move(0, { type: "timer" });
    this.#deliver();
    this.#move(0, { type: "changeMembers", change });
    this.#deliver();
    if (!this.#isJoint) throw new RangeError("the change has no joint configuration");
    return { servers: this.#servers, sent: this.#held, past: this.#past };
  }

  get #isJoint(): boolean {
    const last = this.#servers[0]?.state.configurations.at(-1);
    return last !== undefined && last.configuration.votersOutgoing.length > 0;
  }

  #deliver(): void {
    for (let message = this.#inFlight.shift(); message; message = this.#inFlight.shift()) {
      const { to } = message;
      this.#move(
        this.#servers.findIndex(({ id }) => id === to),
        { type: "message", message },
      );
    }
  }

  #move(slot: number, move: Move): void {
    const before = this.#servers[slot];
    if (before === undefined) throw new RangeError(`server ${slot} does not exist`);
    const { server, sent } = afterMove(before, move, false);
    this.#servers[slot] = server;
    this.#past = checkMove(this.#servers, this.#past, before, server, move);
    (slot === 0 && this.#isJoint ? this.#held : this.#inFlight).push(...sent);
  }
}
