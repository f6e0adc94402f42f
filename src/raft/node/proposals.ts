/**
 * Tracks each proposed command until it is answered. A command waits for the next turn, is then appended to the log or refused, and is
 * answered when the entry at its index is applied.
 *
 * If that entry has the command's term, it is the command. If it has another term, another leader's entry has replaced the
 * command, which certainly has no effect.
 */

import { assert } from "../../core/assert.ts";
import type { Proposed, CallRefusal } from "../../core/ready.ts";
import type { Entry, EntryId, LogIndex, Term } from "../../core/types.ts";
import { RaftError, rejection, type LeaderHint } from "../errors.ts";
import type { CompletionHandler } from "../interfaces/results.ts";
import type { NodeLimits } from "./options.ts";
import { atLimit } from "../util/bounds.ts";

/** Takes the place of a command that was withdrawn. */
const WITHDRAWN = new Uint8Array(0);

/** Commands in the order of their calls, as parallel lists: this saves one object per command. */
class Queue<Result> {
  /** Ticket of the first command. */
  firstTicket: number;
  /** Position of the first command that `shift` has not taken. */
  #next = 0;
  commands: Uint8Array[] = [];
  handlers: CompletionHandler<Result>[] = [];
  requestIds: number[] = [];
  /** Number and bytes of the commands, without withdrawn ones. */
  size = 0;
  bytes = 0;

  constructor(firstTicket: number) {
    this.firstTicket = firstTicket;
  }

  /** Fails the commands from position `from` up to but not including `to`. */
  fail(error: RaftError, from = 0, to: number = this.handlers.length): void {
    for (let at = from; at < to; at += 1) {
      this.handlers[at]?.failed(this.requestIds[at] ?? 0, error);
    }
  }

  /** Moves the first command to a queue of its own. There must be one. */
  shift(): Queue<Result> {
    while (this.commands[this.#next] === WITHDRAWN) this.#next += 1;
    const [at, first] = [this.#next, new Queue<Result>(0)];
    first.commands = this.commands.slice(at, at + 1);
    first.handlers = this.handlers.slice(at, at + 1);
    first.requestIds = this.requestIds.slice(at, at + 1);
    this.withdraw(at);
    // Dropping each command at once would move all others each time.
    if (2 * (this.#next += 1) < this.commands.length) return first;
    for (const list of [this.commands, this.handlers, this.requestIds]) list.splice(0, this.#next);
    [this.firstTicket, this.#next] = [this.firstTicket + this.#next, 0];
    return first;
  }

  /** Returns whether there was a command at this position. */
  withdraw(at: number): boolean {
    const command = this.commands[at];
    if (command === undefined || command === WITHDRAWN) return false;
    this.commands[at] = WITHDRAWN;
    this.size -= 1;
    this.bytes -= command.length;
    return true;
  }

  dropWithdrawn(): void {
    if (this.size === this.commands.length) return;
    const isKept = (_: unknown, at: number): boolean => this.commands[at] !== WITHDRAWN;
    this.handlers = this.handlers.filter(isKept);
    this.requestIds = this.requestIds.filter(isKept);
    this.commands = this.commands.filter(isKept);
  }
}

/** Commands that one turn has appended to the log. */
interface Batch<Result> {
  readonly term: Term;
  /** Log index of the first command without an answer. */
  nextIndex: LogIndex;
  /** Position of the first unanswered command in `queue`. */
  position: number;
  readonly end: number;
  readonly queue: Queue<Result>;
}

export class Proposals<Result> {
  readonly #limits: NodeLimits;
  readonly #writesIn: (command: Uint8Array) => number;
  /** Commands that wait for the next turn. */
  #queue = new Queue<Result>(0);
  /** Commands that the core has received in this turn. */
  #proposed: Queue<Result> | undefined;
  /** The command that a `Runner` works on. */
  #taken: Queue<Result> | undefined;
  /** Batches with waiting commands, one list per leadership, in ascending order. The last list is the current leadership's. */
  #leaderships: Batch<Result>[][] = [[]];
  /** Number of commands in the log without an answer. */
  #inLog = 0;
  /** Number of writes in the commands that the core has added to the log so far. */
  accepted = 0;
  /** When the commands of past leaderships time out. `Infinity` if there are none. */
  deadline: number = Infinity;

  constructor(limits: NodeLimits, writesIn: (command: Uint8Array) => number = () => 1) {
    this.#writesIn = writesIn;
    this.#limits = limits;
  }

  /** Number of commands without an answer. */
  get size(): number {
    return this.#queue.size + Number(this.#taken !== undefined) + this.#inLog;
  }

  /** Queues a command for the next turn. Returns its ticket for `withdraw`, or the reason why it was refused. */
  add(
    command: Uint8Array,
    handler: CompletionHandler<Result>,
    requestId: number,
  ): number | RaftError {
    // A string also has a length and could be written, but members would then apply different commands.
    if (!(command instanceof Uint8Array)) {
      const text = `a command is a Uint8Array, not ${typeof command}: encode it first`;
      return rejection("RAFT_INVALID_COMMAND", text);
    }
    const { maxProposals, maxProposalBytes, maxCommandBytes } = this.#limits;
    const queue = this.#queue;
    const bytes = command.length;
    if (bytes > maxCommandBytes) {
      const text = `a command of ${bytes} bytes exceeds the limit of ${maxCommandBytes}`;
      return rejection("RAFT_TOO_LARGE", text);
    }
    // One command always fits, however large.
    const isFull = queue.bytes > 0 && queue.bytes + bytes > maxProposalBytes;
    if (atLimit("maxProposalBytes", isFull) || atLimit("maxProposals", this.size >= maxProposals)) {
      return rejection("RAFT_OVERLOADED", `${this.size} proposals are waiting already`);
    }
    queue.size += 1;
    queue.bytes += bytes;
    queue.handlers.push(handler);
    queue.requestIds.push(requestId);
    return queue.firstTicket + queue.commands.push(command) - 1;
  }

  /** Removes a command that no turn has taken yet. Returns whether it was removed. */
  withdraw(ticket: number): boolean {
    return this.#queue.withdraw(ticket - this.#queue.firstTicket);
  }

  get hasQueued(): boolean {
    return this.#queue.size > 0;
  }

  /** Takes the first queued command for a `Runner`. `onAppended` or `failTaken` must follow before the next call. */
  takeNext(): Uint8Array | undefined {
    assert(this.#taken === undefined, "the leader runs one command at a time");
    this.#taken = this.#queue.shift();
    return this.#taken.commands[0];
  }

  /** Records the entry whose result answers the command of `takeNext`. */
  onAppended(entry: EntryId): void {
    if (this.#taken !== undefined) this.#track(this.#taken, entry, 1);
    this.#taken = undefined;
  }

  failTaken(error: RaftError): void {
    const taken = this.#taken;
    this.#taken = undefined;
    taken?.fail(error);
  }

  /** Takes the queued commands for the core. `onProposed` must follow in the same turn if there are any. */
  take(): readonly Uint8Array[] {
    if (this.#queue.commands.length === 0) return [];
    this.#proposed = this.#takeQueue();
    return this.#proposed.commands;
  }

  /** Handles the core's response: it has appended the first `accepted` commands to the log, and refused the others. */
  onProposed(proposed: Proposed, leader: () => LeaderHint | undefined): void {
    const { first, accepted, refusal } = proposed;
    const queue = this.#proposed;
    if (queue === undefined) return;
    this.#proposed = undefined;
    this.#track(queue, first, accepted);
    if (refusal !== undefined) queue.fail(refusalError(refusal, leader()), accepted);
  }

  /** Records that the log has the first `count` commands of a queue, from this entry on. */
  #track(queue: Queue<Result>, { term, index: nextIndex }: EntryId, count: number): void {
    for (const command of queue.commands.slice(0, count)) this.accepted += this.#writesIn(command);
    // The log keeps the bytes for as long as it needs them.
    queue.commands = [];
    this.#inLog += count;
    if (count > 0)
      this.#leaderships.at(-1)?.push({ term, nextIndex, position: 0, end: count, queue });
  }

  /** Records that the leadership has ended. Its commands wait until `deadline` for the next leader to commit or replace them. */
  onLeadershipEnded(deadline: number): void {
    this.#leaderships = [...this.#leaderships.filter((batches) => batches.length > 0), []];
    this.deadline = deadline;
  }

  /** Fails the commands of past leaderships if their deadline has passed. */
  onTime(now: number): void {
    if (now < this.deadline) return;
    const text =
      "the leadership ended while this command was in the log: it may be committed, or replaced";
    this.#failPast(new RaftError("RAFT_LEADERSHIP_LOST", text, { outcome: "unknown" }));
  }

  /** Answers the commands whose entries were applied. `results` has one item for each command in `entries`. */
  onApplied(entries: readonly Entry[], results: readonly Result[]): void {
    for (const batches of this.#leaderships) {
      if (batches.length > 0) this.#answer(batches, entries, results);
    }
  }

  /** Fails the commands up to `index` with an unknown outcome, because a leader's snapshot has replaced their entries. */
  onRestored(index: LogIndex): void {
    const text = "a snapshot of another leader has passed this command";
    const error = new RaftError("RAFT_LEADERSHIP_LOST", text, { outcome: "unknown" });
    this.#leaderships = this.#leaderships.map((batches) =>
      batches.filter((batch) => {
        const { queue, position, end, nextIndex } = batch;
        const passed = Math.min(end - position, Math.max(0, index + 1 - nextIndex));
        queue.fail(error, position, position + passed);
        this.#advance(batch, passed);
        return batch.position < end;
      }),
    );
  }

  /** Fails all commands: with `rejected` if the core has not received them, otherwise with `unknown`. */
  failAll(rejected: RaftError, unknown: RaftError): void {
    const proposed = this.#proposed;
    this.#proposed = undefined;
    this.failTaken(rejected);
    this.failQueued(rejected);
    proposed?.fail(unknown);
    this.onLeadershipEnded(Infinity);
    this.#failPast(unknown);
  }

  /** Fails the commands that the core has not received. */
  failQueued(error: RaftError): void {
    this.#takeQueue().fail(error);
  }

  #takeQueue(): Queue<Result> {
    const queue = this.#queue;
    this.#queue = new Queue(queue.firstTicket + queue.commands.length);
    queue.dropWithdrawn();
    return queue;
  }

  #failPast(error: RaftError): void {
    this.deadline = Infinity;
    const past = this.#leaderships.splice(0, this.#leaderships.length - 1);
    for (const batch of past.flat()) {
      const { queue, position, end } = batch;
      this.#advance(batch, end - position);
      queue.fail(error, position, end);
    }
  }

  /** Answers the commands of one leadership at the indexes of these entries. */
  #answer(batches: Batch<Result>[], entries: readonly Entry[], results: readonly Result[]): void {
    let result = 0;
    let ended = 0;
    for (const entry of entries) {
      const value = entry.kind === "command" ? results[result++] : undefined;
      const batch = batches[ended];
      if (batch?.nextIndex !== entry.index) continue;
      const { queue, position, term } = batch;
      if (entry.term === term) {
        // The entry is this command, and `Applier` has checked that each command has a result.
        const requestId = queue.requestIds[position] ?? 0;
        queue.handlers[position]?.completed(requestId, entry.index, value as Result);
      } else {
        const text = `another leader's entry was committed at ${entry.index}`;
        queue.fail(rejection("RAFT_PROPOSAL_DROPPED", text), position, position + 1);
      }
      this.#advance(batch, 1);
      if (batch.position === batch.end) ended += 1;
    }
    // Removing them one by one would move all later batches each time.
    if (ended > 0) batches.splice(0, ended);
  }

  #advance(batch: Batch<Result>, count: number): void {
    assert(batch.position + count <= batch.end, "each proposal gets one answer");
    batch.nextIndex += count;
    batch.position += count;
    this.#inLog -= count;
  }
}

export function refusalError(refusal: CallRefusal, leader: LeaderHint | undefined): RaftError {
  switch (refusal) {
    case "not leader":
      return rejection("RAFT_NOT_LEADER", "this member does not lead", { leader });
    case "transferring":
      return rejection("RAFT_NOT_LEADER", "this member is handing over the leadership");
    case "overloaded":
      return rejection("RAFT_OVERLOADED", "too much is waiting to be committed");
  }
}
