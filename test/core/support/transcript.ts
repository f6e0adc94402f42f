/** Runs a cluster of cores step by step, and writes down each message and what it changes. */

import type { Message } from "../../../src/core/message.ts";
import type { Entry, EntryId } from "../../../src/core/types.ts";
import { activeOn, shapeOf } from "./change.ts";
import { Network, type NetworkSetup } from "./network.ts";
import type { Server } from "./server.ts";

const LEGEND = `# "a -> b" is a message, and "a -x b" a lost one. An indented line says what has changed on a server.
# "2/5" is the entry of term 2 at index 5. Fields that are false are left out.
# "abd|abc+e" is a configuration with the voters abd, the outgoing voters abc and the learner e.`;

const MAX_MESSAGES_PER_STEP = 200;

export class Transcript {
  readonly #network: Network;
  readonly #lines = [LEGEND];
  /** The facts about each server that the transcript has last shown. */
  readonly #shown = new Map<string, readonly string[]>();
  #isLost: (message: Message) => boolean = () => false;

  /** With `leader`, the transcript begins after the election of that server. */
  constructor({ leader, ...setup }: NetworkSetup & { readonly leader?: string } = {}) {
    this.#network = new Network(setup);
    if (leader !== undefined) this.#network.elect(leader);
    this.#network.drops = (message) => {
      const isLost = this.#isLost(message);
      if (isLost) this.#lines.push(messageText(message, "-x"));
      return isLost;
    };
    this.#heading("At the start");
    for (const server of this.#network.all()) this.#showChanges(server);
  }

  get text(): string {
    return `${this.#lines.join("\n")}\n`;
  }

  server(id: string): Server {
    return this.#network.server(id);
  }

  /** Acts on the server `id`, and then delivers messages until none is left. */
  step(title: string, id: string, act: (server: Server) => unknown): void {
    this.#heading(title);
    act(this.server(id));
    this.#showChanges(this.server(id));
    for (let count = 0; count < MAX_MESSAGES_PER_STEP; count += 1) {
      const message = this.#network.collect().inFlight.shift();
      if (message === undefined) return;
      this.#lines.push(messageText(message, "->"));
      this.#showChanges(this.server(message.to).receive(message));
    }
    throw new Error(`the messages of the step "${title}" do not end`);
  }

  /** Moves all clocks forward by `ms`. Only the server `id` gets a tick, so the script decides whose timer fires first. */
  tick(title: string, id: string, ms: number): void {
    for (const server of this.#network.all()) server.now += ms;
    this.step(title, id, (server) => server.step({ type: "tick" }));
  }

  /** Lets the longest election timeout pass, and gives the server `id` a tick. */
  timeOut(id: string, title = `${id} times out`): void {
    this.tick(title, id, 2 * this.server(id).options.electionTimeoutMs);
  }

  heartbeat(id: string, title = `${id} sends heartbeats`): void {
    this.tick(title, id, this.server(id).options.heartbeatIntervalMs);
  }

  /** From now on, the network loses exactly the messages for which `isLost` returns true. */
  lose(title: string, isLost: (message: Message) => boolean): void {
    this.#heading(title);
    this.#isLost = isLost;
  }

  isolate(id: string): void {
    this.lose(`Only ${id} is cut off`, ({ from, to }) => from === id || to === id);
  }

  heal(): void {
    this.lose("The network heals", () => false);
  }

  #heading(title: string): void {
    this.#lines.push("", `## ${title}`);
  }

  #showChanges(server: Server): void {
    const [before = [], facts] = [this.#shown.get(server.id), factsOf(server)];
    this.#shown.set(server.id, facts);
    const changes = [...facts.filter((fact) => !before.includes(fact)), ...takeAnswers(server)];
    if (changes.length > 0) this.#lines.push(`    ${server.id}: ${changes.join(", ")}`);
  }
}

function factsOf(server: Server): readonly string[] {
  const { role, currentTerm, votedFor, commitIndex, log } = server.state;
  const { compacted, lastIndex } = log;
  const entries = Array.from({ length: lastIndex - compacted.index }, (_, at) =>
    idText(server.entryAt(compacted.index + 1 + at) as Entry),
  );
  const snapshot = compacted.index > 0 ? [`..${idText(compacted)}`] : [];
  return [
    role,
    `term ${currentTerm}`,
    ...(votedFor === undefined ? [] : [`voted for ${votedFor} in term ${currentTerm}`]),
    `log [${[...snapshot, ...entries].join(" ")}]`,
    `commit ${commitIndex}`,
    `members ${activeOn(server) || "unknown"}`,
  ];
}

/** Returns the refusals and the answers to reads that the core has given since the last call. */
function takeAnswers({ proposed, changes, reads }: Server): readonly string[] {
  return [
    ...proposed.splice(0).flatMap(({ refusal }) => (refusal ? `command refused: ${refusal}` : [])),
    ...changes.splice(0).map((answer) => `change ${answer}`),
    ...reads
      .splice(0)
      .map(({ index, refusal }) => (refusal ? `read refused: ${refusal}` : `read at ${index}`)),
  ];
}

/** Shows all fields, so that a new field appears in the transcripts by itself. */
function messageText({ type, from, to, term, ...fields }: Message, arrow: string): string {
  const texts = Object.entries(fields).flatMap(([name, value]: [string, unknown]) => {
    if (typeof value === "boolean") return value ? name : [];
    if (name === "entries") return `entries=[${(value as Entry[]).map(entryText).join(", ")}]`;
    if (name === "snapshot")
      return `snapshot=${idText((value as { lastIncluded: EntryId }).lastIncluded)}`;
    return `${name}=${typeof value === "number" ? value : idText(value as EntryId)}`;
  });
  return [from, arrow, to, type, `term=${term}`, ...texts].join(" ");
}

function entryText(entry: Entry): string {
  if (entry.kind === "no-op") return `${idText(entry)} no-op`;
  if (entry.kind === "configuration") return `${idText(entry)} ${shapeOf(entry.configuration)}`;
  return idText(entry);
}

function idText({ term, index }: EntryId): string {
  return `${term}/${index}`;
}
