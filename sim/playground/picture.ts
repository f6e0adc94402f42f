/** The picture of a cluster at one time. It depends only on the events up to that time. */

import type { ClientOperation, Violation } from "../simulator/engine/trace.ts";
import type { Action } from "../simulator/schedule/action.ts";
import { idOf } from "../simulator/schedule/schedule.ts";
import type { NodeState, PlayEvent } from "./recording.ts";
import { beginText, callName, endText, resultTexts, type Sent } from "./words.ts";

/** A lost message stays in the picture for this time after it was sent. */
const LOST_US = 35_000;
const MAX_LINES = 40;

export interface NodePicture {
  /** If the node is down, this is its last state without the entries that were only in memory. */
  state: NodeState;
  isUp: boolean;
  timer: { readonly fromUs: number; readonly untilUs: number } | undefined;
  /** The last call on this node, and the time at which it began or ended. */
  call: { readonly operation: ClientOperation; readonly timeUs: number } | undefined;
}

export type ActiveFault = Extract<PlayEvent, { type: "fault" }>;

const BLANK: NodeState = {
  role: "follower",
  term: 0,
  votedFor: undefined,
  votes: 0,
  voters: [],
  runs: [],
  compacted: 0,
  lastIndex: 0,
  durableIndex: 0,
  commitIndex: 0,
  matches: {},
};

export class Picture {
  timeUs = 0;
  readonly nodes: readonly NodePicture[];
  /** Messages in flight, by their ids. */
  readonly flights: Map<number, Sent> = new Map();
  /** Messages that were lost a moment ago. */
  lost: readonly Sent[] = [];
  faults: readonly ActiveFault[] = [];
  /** The contents of the entries, by `index.term`. */
  readonly labels = new Map<string, string>();
  /** The last things that have happened, oldest first. */
  readonly lines: { readonly timeUs: number; readonly text: string }[] = [];
  violation: Violation | undefined;
  #next = 0;

  constructor(nodes: number) {
    const blank = { state: BLANK, isUp: true, timer: undefined, call: undefined };
    this.nodes = Array.from({ length: nodes }, () => ({ ...blank }));
  }

  /** Moves forward to `timeUs`. Each call must get the same trace, which may have grown. */
  advance(events: readonly PlayEvent[], timeUs: number): this {
    for (let event = events[this.#next]; event !== undefined && event.timeUs <= timeUs;) {
      this.#moveTo(event.timeUs);
      this.#add(event);
      event = events[++this.#next];
    }
    this.#moveTo(timeUs);
    return this;
  }

  /** The running node that leads the highest term. */
  get leader(): number | undefined {
    const terms = this.nodes.map(({ state, isUp }) =>
      isUp && state.role === "leader" ? state.term : 0,
    );
    const highest = Math.max(...terms);
    return highest === 0 ? undefined : terms.indexOf(highest);
  }

  /** Returns the active faults of one type on a node. */
  faultsOn(node: number, type: Action["type"]): ActiveFault[] {
    return this.faults.filter(({ action, nodes }) => action.type === type && nodes.includes(node));
  }

  /** Returns the active faults that cut the link between two nodes, in at least one direction. */
  cutsOf(a: number, b: number): ActiveFault[] {
    return this.faults.filter(({ action: { type }, nodes }) => {
      const ends = Number(nodes.includes(a)) + Number(nodes.includes(b));
      if (type === "cut") return ends === 2;
      return (type === "isolate" || type === "partition" || type === "one-way") && ends === 1;
    });
  }

  #moveTo(timeUs: number): void {
    const isOver = ({ untilUs = 0 }: ActiveFault): boolean => untilUs <= timeUs;
    const over = this.faults.filter(isOver).toSorted((a, b) => (a.untilUs ?? 0) - (b.untilUs ?? 0));
    for (const fault of over) this.#end(fault, fault.untilUs ?? 0);
    this.lost = this.lost.filter((sent) => timeUs < sent.timeUs + LOST_US);
    this.timeUs = timeUs;
  }

  #end(fault: ActiveFault, timeUs: number): void {
    this.faults = this.faults.filter((other) => other !== fault);
    this.#say(endText(fault.action, fault.nodes), timeUs);
  }

  #add(event: PlayEvent): void {
    if ("node" in event) this.#addToNode(event);
    switch (event.type) {
      case "send":
        return void this.flights.set(event.packet, event);
      case "lose":
      case "deliver": {
        const sent = this.flights.get(event.packet);
        if (sent !== undefined && event.type === "lose") this.lost = [...this.lost, sent];
        return void this.flights.delete(event.packet);
      }
      case "entry":
        return void this.labels.set(event.id, event.label);
      case "fault":
        if (event.untilUs !== undefined) this.faults = [...this.faults, event];
        return this.#say(beginText(event.action, event.nodes));
      case "ended":
        for (const fault of this.faults)
          if (fault.fault === event.fault) this.#end(fault, event.timeUs);
        return;
      case "skipped":
        return this.#say(`“${event.action.type}” is skipped: it does not apply at this moment`);
      case "invoke":
      case "return":
        return this.#onCall(event.operation);
      case "violation":
        this.violation = event.violation;
        return;
      default:
    }
  }

  #addToNode(event: Extract<PlayEvent, { node: number }>): void {
    const node = this.nodes[event.node];
    if (node === undefined) return;
    const name = idOf(event.node);
    switch (event.type) {
      case "state":
        if (node.isUp) for (const text of changesOf(name, node.state, event.state)) this.#say(text);
        node.state = event.state;
        node.isUp = true;
        return;
      case "timer": {
        const { timeUs: fromUs, untilUs } = event;
        node.timer = untilUs === Infinity ? undefined : { fromUs, untilUs };
        return;
      }
      case "crash": {
        const pauses = this.faultsOn(event.node, "pause");
        this.faults = this.faults.filter((fault) => !pauses.includes(fault));
        node.state = { ...node.state, lastIndex: node.state.durableIndex };
        node.isUp = false;
        node.call = undefined;
        node.timer = undefined;
        return;
      }
      case "truncate":
        return this.#say(`${name} removes its entries from ${event.from} on`);
      case "snapshot-taken":
        return this.#say(`${name} takes a snapshot up to entry ${event.index}`);
      case "snapshot-installed":
        return this.#say(`${name} installs a snapshot up to entry ${event.index}`);
      case "stop":
        return this.#say(`${name} stops itself with ${event.code}`);
      case "operator":
        return this.#say(`${event.text} on ${name}`);
      default:
    }
  }

  #onCall(operation: ClientOperation): void {
    // A call ends with the name of its node.
    const slot = Number(operation.call.at(-1)) - 1;
    const node = this.nodes[slot];
    if (node !== undefined) node.call = { operation, timeUs: this.timeUs };
    const [name, to] = [callName(operation), idOf(slot)];
    if (operation.outcome === undefined) this.#say(`a client sends the ${name} to ${to}`);
    else this.#say(`the ${name} on ${to} ${resultTexts(operation).join(": ")}`);
  }

  #say(text: string, timeUs: number = this.timeUs): void {
    if (this.lines.push({ timeUs, text }) > MAX_LINES) this.lines.shift();
  }
}

/** Returns the term of an entry, or `undefined` if the log does not have the entry. */
export function termIn(
  { runs, compacted, lastIndex }: NodeState,
  index: number,
): number | undefined {
  if (index <= compacted || index > lastIndex) return undefined;
  return runs.findLast(({ firstIndex }) => firstIndex <= index)?.term;
}

function* changesOf(name: string, before: NodeState, now: NodeState): Generator<string> {
  const { role, term, votedFor, commitIndex } = now;
  const isNew = role !== before.role || term !== before.term;
  if (isNew && role === "pre-candidate") yield `${name} asks whether it could win an election`;
  if (isNew && role === "candidate") yield `${name} starts an election for term ${term}`;
  if (isNew && role === "leader") yield `${name} becomes the leader of term ${term}`;
  if (isNew && role !== "leader" && before.role === "leader") yield `${name} steps down`;
  const hasVoted = votedFor !== before.votedFor || term !== before.term;
  if (hasVoted && votedFor !== undefined && votedFor !== name)
    yield `${name} votes for ${votedFor} in term ${term}`;
  if (role === "leader" && commitIndex > before.commitIndex)
    yield `${name} commits up to entry ${commitIndex}`;
}
