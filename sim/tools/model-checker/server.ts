/**
 * One server of the model checker: a real core, its disk, and its writes in flight. A server never changes: each move
 * creates a new one. The state machine and reads of the log complete at once.
 *
 * Time stands still. The election timeout is so short that adding it to the current time does not change the time.
 * Every timer can therefore expire at any moment, no server has recently heard from a leader, and no disk seems slow.
 * This covers every order in which timers can expire.
 */

import { checkMessage, checkWrite } from "./disk-properties.ts";
import { defaultRaftOptions, type RaftOptions } from "../../../src/core/options.ts";
import { dropFromTail, emptySnapshot } from "../../../src/core/log.ts";
import type { Message } from "../../../src/core/message.ts";
import { Raft } from "../../../src/core/raft.ts";
import type { Input, Ready } from "../../../src/core/ready.ts";
import type { RaftState } from "../../../src/core/state.ts";
import type {
  Configuration,
  Entry,
  LogIndex,
  MembershipChange,
  NodeId,
  Write,
} from "../../../src/core/types.ts";
import { Disk } from "./disk.ts";

const NOW = 1;
const COMMAND = new Uint8Array();
const NO_TIME = Number.MIN_VALUE;

/** A move: an event that can happen to one server. */
export type Move =
  /** The election timer of a follower or candidate expires, or the heartbeat and the quorum check of a leader are due. */
  | { readonly type: "timer" }
  /** A follower is told that its leader is gone, whether that is true or not. */
  | { readonly type: "peerGone"; readonly from: NodeId }
  | { readonly type: "propose" }
  | { readonly type: "transfer"; readonly target: NodeId }
  /** The leader is asked for other members, or to cancel that. */
  | { readonly type: "changeMembers"; readonly change: MembershipChange }
  | { readonly type: "cancelChange" }
  /** The oldest write completes. */
  | { readonly type: "write" }
  /** A power cut and a restart. Of the writes in flight, the first `survivors` are on the disk. */
  | { readonly type: "crash"; readonly survivors: number }
  /** The disk is lost, and the server starts with an empty one. */
  | { readonly type: "wipe" }
  | { readonly type: "message"; readonly message: Message }
  | { readonly type: "snapshot" }
  | { readonly type: "snapshot-sent"; readonly peer: NodeId; readonly delivered: boolean };

export type ServerOptions = Pick<RaftOptions, "preVote" | "checkQuorum">;

/** Whether followers with these options start a fast failover if their leader is gone. */
export function hasFastFailover({ preVote, checkQuorum }: ServerOptions): boolean {
  return preVote && checkQuorum;
}

export class Server {
  readonly id: NodeId;
  readonly raft: Raft;
  readonly disk: Disk;
  readonly writes: readonly Write[];
  /**
   * The disk that was lost, if any. What was on it still counts in the checks: the cluster has not admitted the new disk, so
   * the entries and votes on the new one must never matter.
   */
  readonly lostDisk: Disk | undefined;

  constructor(raft: Raft, disk: Disk, writes: readonly Write[], lostDisk?: Disk) {
    this.id = raft.state.options.id;
    this.raft = raft;
    this.disk = disk;
    this.writes = writes;
    this.lostDisk = lostDisk;
  }

  get state(): Readonly<RaftState> {
    return this.raft.state;
  }

  get isLeader(): boolean {
    return this.state.role === "leader";
  }

  /** Returns the entry at `index` from memory, or from the disk if it is no longer in memory. */
  entryAt(index: LogIndex): Entry | undefined {
    const { tail, tailFirst, lastIndex } = this.state.log;
    if (index > lastIndex) return undefined;
    return index >= tailFirst ? tail[index - tailFirst] : this.disk.entryAt(index);
  }
}

/** Returns a server that has never run. */
export function newServer(
  id: NodeId,
  configuration: Configuration,
  options: ServerOptions,
): Server {
  const disk = newDisk(configuration);
  const all: RaftOptions = {
    ...defaultRaftOptions,
    ...options,
    id,
    seed: 0,
    electionTimeoutMs: NO_TIME,
    heartbeatIntervalMs: 0,
    maxInflightAppends: 2,
    invariants: "all",
  };
  return new Server(Raft.open(all, disk.reopen(), NOW), disk, []);
}

function newDisk(configuration: Configuration): Disk {
  const snapshot = { ...emptySnapshot, configuration: { index: 0, configuration } };
  const hardState = { currentTerm: 0, votedFor: undefined, commitIndex: 0, promiseMs: 0 };
  return new Disk(hardState, snapshot, snapshot.lastIncluded, []);
}

/**
 * Returns the server after a move, and the messages that it sends. Its writes are durable at once, unless `isLate`.
 * Throws if the move violates a property.
 */
export function afterMove(
  server: Server,
  move: Move,
  isLate: boolean,
): { readonly server: Server; readonly sent: readonly Message[] } {
  const turn = new Turn(server);
  turn.take(move);
  if (!isLate) turn.finishWrites();
  simplify(turn.raft.state);
  const { raft, disk, writes, lostDisk, sent } = turn;
  return { server: new Server(raft, disk, writes, lostDisk), sent };
}

/**
 * Removes what makes no difference to a server that does not lead, so that fewer states differ. It needs to know its leader
 * only for reads, for a fast failover, and to check that a term has one leader, which is `one-leader-per-term` here. It finds its entries on the disk, as after a
 * restart.
 */
function simplify(state: RaftState): void {
  if (state.role === "leader") return;
  if (!hasFastFailover(state.options)) state.leader = undefined;
  // A silent leader has the same effect as the move `peerGone`.
  state.silenceDeadline = Infinity;
  state.suspect = undefined;
  dropFromTail(state.log, state.log.durableIndex);
}

/** Lets a leader forget which entries have not been acknowledged, so that it sends later ones at once. */
export function forgetSent({ leadership, log }: Readonly<RaftState>): void {
  for (const peer of leadership?.progress.values() ?? []) {
    if (peer.mode === "snapshot") continue;
    peer.mode = "replicate";
    peer.nextIndex = log.lastIndex + 1;
    peer.paused = false;
    peer.inflight = [];
    peer.inflightBytes = 0;
  }
}

/** A move in progress. */
class Turn {
  raft: Raft;
  disk: Disk;
  writes: Write[];
  lostDisk: Disk | undefined;
  readonly sent: Message[] = [];
  /** Number of writes that were in flight before this move. */
  #late: number;

  constructor({ raft, disk, writes, lostDisk }: Server) {
    this.#late = writes.length;
    this.raft = raft.clone();
    this.disk = disk.copy();
    this.writes = [...writes];
    this.lostDisk = lostDisk;
  }

  take(move: Move): void {
    switch (move.type) {
      case "timer":
        return this.#step({ type: "tick" });
      case "propose":
        return this.#step({ type: "propose", commands: [COMMAND] });
      case "changeMembers":
        return this.#step({ ...move, repeated: false });
      case "peerGone":
      case "transfer":
      case "cancelChange":
      case "message":
        return this.#step(move);
      case "write":
        return this.#step({ type: "persisted", sequence: this.#write() });
      case "crash":
        return this.#crash(move.survivors);
      case "wipe":
        this.lostDisk = this.disk;
        this.disk = newDisk(emptySnapshot.configuration.configuration);
        return this.#crash(0);
      case "snapshot":
        return this.#snapshot();
      case "snapshot-sent": {
        const { peer, delivered } = move;
        const id = this.raft.state.leadership?.progress.get(peer)?.snapshot?.id ?? "";
        return this.#step({ type: "snapshotSent", peer, id, delivered });
      }
    }
  }

  /**
   * Completes the writes of this move. If earlier writes are still in flight, these stay in flight too, because writes
   * complete in order.
   */
  finishWrites(): void {
    while (this.#late === 0 && this.writes.length > 0) this.take({ type: "write" });
  }

  /** Passes an input to the core, and then all inputs that follow from it at once. */
  #step(input: Input): void {
    this.raft.step(NOW, input);
    this.#turn();
  }

  #turn(): void {
    const ready = this.raft.takeReady();
    if (ready.write !== undefined) this.writes.push(ready.write);
    for (const message of ready.messages) this.#send(message);
    for (const { peer, term, snapshot } of ready.sendSnapshots) {
      const from = this.raft.state.options.id;
      this.#send({ type: "InstallSnapshot", from, to: peer, term, snapshot });
    }
    for (const input of this.#answers(ready)) this.#step(input);
  }

  #answers({ apply, readEntries }: Ready): readonly Input[] {
    const reads = readEntries.map((request): Input => {
      const to = Math.min(request.to, this.disk.lastIndex);
      const entries = this.disk.read(request.from, to, request.maxBytes);
      return { type: "entriesRead", request, entries };
    });
    if (apply === undefined) return reads;
    const index = apply.type === "entries" ? apply.to : apply.snapshot.lastIncluded.index;
    return [{ type: "applied", index }, ...reads];
  }

  #send(message: Message): void {
    checkMessage(this.raft.state, this.disk, message);
    this.sent.push(message);
  }

  #write(): number {
    const write = this.writes.shift();
    if (write === undefined) throw new RangeError("no write is in flight");
    checkWrite(this.raft.state.options.id, this.disk, write);
    this.disk.apply(write);
    this.#late = Math.max(0, this.#late - 1);
    return write.sequence;
  }

  #crash(survivors: number): void {
    for (let count = 0; count < survivors; count += 1) this.#write();
    this.writes = [];
    this.#late = 0;
    this.raft = Raft.open(this.raft.state.options, this.disk.reopen(), NOW);
    this.#turn();
  }

  #snapshot(): void {
    const { lastApplied: index, currentTerm, options } = this.raft.state;
    const id = `${options.id}-${currentTerm}-${index}`;
    this.#step({ type: "snapshotTaken", id, index, time: 0, compactTo: index });
  }
}
