/**
 * Sends the state to other members, chunk by chunk (figure 13). The receiver (`incoming.ts`) confirms each chunk when it is on its disk. Several
 * chunks can be in flight, so that the round trip does not limit the rate.
 *
 * A transport may have one channel for all messages, and a whole chunk would hold up its heartbeats for a second at 1 Mbit/s. So the sender
 * splits the chunks into pieces until it knows that the line is fast. Each piece is a `SnapshotChunk` with a number of its own. The
 * receiver confirms pieces from memory, and stores them when they fill a chunk.
 *
 * The chunks can also hold the files of a database (see `StateFiles`). They do not enter the storage, and only the last response says that
 * they are durable and intact.
 */

import type { SendSnapshot } from "../../../core/ready.ts";
import { isTermDurable } from "../../../core/durability.ts";
import { termAt } from "../../../core/log.ts";
import { configurationAt } from "../../../core/membership.ts";
import type { Entry, LogIndex, NodeId, SnapshotMeta, Term } from "../../../core/types.ts";
import type {
  RepairRequest,
  SnapshotChunk,
  SnapshotChunkResponse,
  StateRequest,
} from "../../interfaces/transport.ts";
import { format } from "../../util/format.ts";
import type { StateFiles } from "../../interfaces/state-files.ts";
import { nameOf } from "../../../core/bootstrap.ts";
import { messageOf } from "../../errors.ts";
import type { Timer } from "../../interfaces/clock.ts";
import { atLimit } from "../../util/bounds.ts";
import type { Settings } from "../options.ts";
import type { SnapshotHost } from "./host.ts";
import type { StoredSnapshots } from "./stored.ts";
import { snapshotId } from "../../cluster/first-snapshot.ts";
import { snapshotChunks, type SnapshotTaker } from "./taker.ts";

/** Compaction keeps the entries that a follower needs after a snapshot, until the log has grown by this many times the snapshot's size. */
const MAX_KEPT_SIZES = 4;

/** Maximum number of times that a chunk is sent. */
const MAX_ATTEMPTS = 5;

/** Maximum time to wait for a response, in election timeouts. The minimum is one election timeout. */
const MAX_TIMEOUT_FACTOR = 8;

/** The pause after a transfer of a damaged state has failed, in election timeouts. The next one will probably fail, too. */
const DAMAGED_PAUSE = 20;

/** A snapshot that is being sent to another member. */
interface Transfer {
  readonly peer: NodeId;
  readonly term: Term;
  /** The request of the core. `undefined` if the other member has lost its state and has asked for it. */
  readonly request: SendSnapshot | undefined;
  /** `undefined` until the state is captured. */
  sender: SnapshotSender | undefined;
  /** Whether the other member has no room. Nothing is captured then, because a captured state keeps deleted data on this disk. */
  readonly isPostponed: boolean;
}

/** A follower that needs the entries after a snapshot. */
interface Latecomer {
  readonly sender: SnapshotSender;
  /** Size in bytes that the log had when the transfer of the snapshot began. */
  readonly logBytes: number;
}

/** The rest of `Snapshots`, as far as a transfer needs it. */
interface Source {
  readonly applied: Pick<Entry, "index" | "time">;
  readonly waitingFor: string | undefined;
  readonly stored: StoredSnapshots;
  readonly taker: SnapshotTaker;
}

/** The transfers from this member to others. */
export class Outgoing {
  readonly #settings: Settings;
  readonly #node: SnapshotHost;
  readonly #source: Source;
  readonly #transfers = new Map<NodeId, Transfer>();
  /** Followers that are receiving or have received a snapshot, and have not caught up yet. */
  readonly #latecomers = new Map<NodeId, Latecomer>();
  /** Followers whose next snapshot must not consist of files. */
  readonly #needRecords = new Set<NodeId>();
  /** Number of files that receivers have found damaged, and that this member is checking. */
  #suspectFiles = 0;
  /** When a transfer of the damaged state has last failed. */
  #failedAt = -Infinity;

  constructor(settings: Settings, node: SnapshotHost, source: Source) {
    this.#settings = settings;
    this.#node = node;
    this.#source = source;
  }

  get isBusy(): boolean {
    return this.#transfers.size > 0;
  }

  /** Sends the current state to a follower. That state is at least as new as the snapshot that the core names. */
  send(request: SendSnapshot): void {
    this.#begin(request, request);
  }

  /** Sends the current state to a member that has lost its own. */
  onStateRequest({ type, from, minIndex, hasState }: StateRequest | RepairRequest): void {
    const { state } = this.#node;
    // A damaged state is sent only as a last resort, because a damaged record would make the transfer fail.
    const hasChoice = hasState === true || (!state.leadership && from !== state.leader);
    if (this.#node.damage.isFound && type === "StateRequest" && hasChoice) return;
    const isPossible = state.lastApplied >= minIndex && isTermDurable(state);
    if (isPossible && !this.#transfers.has(from))
      this.#begin({ peer: from, term: state.currentTerm }, undefined, type === "RepairRequest");
  }

  /** Captures the state for the transfers that wait for it. Call it whenever the state machine is idle. */
  onIdle(): void {
    // Waits while the state may be damaged, or while an intact member may take over and send its own.
    if (this.#suspectFiles > 0 || this.#node.damage.mayHandOver) return;
    const { state, damage } = this.#node;
    const retryAt = this.#failedAt + DAMAGED_PAUSE * state.options.electionTimeoutMs;
    if (damage.isFound && state.now < retryAt) return;
    if (this.#settings.hooks.supervised?.isUnconfirmed === true) return;
    for (const transfer of this.#transfers.values())
      if (transfer.sender === undefined && !transfer.isPostponed)
        this.#capture(transfer, this.#describe());
  }

  onChunkResponse(message: SnapshotChunkResponse): void {
    const { from, refusedFile } = message;
    const { hooks, logger } = this.#settings;
    const sender = this.#transfers.get(from)?.sender;
    sender?.onResponse(message);
    if (sender?.needsRecords !== true || !refusedFile || hooks.files === undefined) return;
    const file = `the file ${format(refusedFile)}`;
    this.#suspectFiles += 1;
    const checked = hooks.files.checkOwn(refusedFile).then((isDamaged) => {
      this.#suspectFiles -= 1;
      if (isDamaged) this.#node.damage.onFound(file);
      else logger.warn(`sends records to ${nameOf(from)}, which cannot use ${file}`);
    });
    this.#node.track(checked);
  }

  /** Ends the transfers that the core no longer needs. */
  settle(): void {
    const { state } = this.#node;
    for (const transfer of this.#transfers.values()) {
      const { peer, term, request } = transfer;
      const wanted = state.leadership?.progress.get(peer)?.snapshot;
      const isWanted =
        request === undefined ? term === state.currentTerm : wanted?.id === request.snapshot.id;
      if (!isWanted || transfer.isPostponed !== this.#node.parts.space.refusesSnapshots(peer))
        this.#end(transfer);
    }
  }

  endAll(): void {
    for (const transfer of this.#transfers.values()) this.#end(transfer);
  }

  /**
   * Returns the last index up to which the log can be compacted, at most `cut`. A follower needs the entries after its snapshot until it
   * has caught up. Without them, it would need one snapshot after another.
   */
  keepFor(cut: LogIndex): LogIndex {
    const { leadership } = this.#node.state;
    let last = cut;
    for (const [peer, { sender, logBytes }] of this.#latecomers) {
      const matchIndex = leadership?.progress.get(peer)?.matchIndex ?? Infinity;
      const size = Math.max(sender.sentBytes, this.#settings.snapshot.everyBytes);
      const isTooLong = this.#source.taker.logBytes - logBytes > MAX_KEPT_SIZES * size;
      if (matchIndex >= cut || isTooLong) this.#latecomers.delete(peer);
      else last = Math.min(last, Math.max(sender.index, matchIndex));
    }
    return last;
  }

  /** Begins a transfer to a peer, and ends any earlier transfer to it. The state is captured once the state machine is idle. */
  #begin(
    { peer, term }: { readonly peer: NodeId; readonly term: Term },
    request: SendSnapshot | undefined,
    isChosen = false,
  ): void {
    const former = this.#transfers.get(peer);
    const isPostponed = this.#node.parts.space.refusesSnapshots(peer);
    const transfer: Transfer = { peer, term, request, sender: undefined, isPostponed };
    // Replaced first, so that its end is not reported: the core has just asked for another snapshot.
    this.#transfers.set(peer, transfer);
    this.#node.sleep.wake();
    former?.sender?.end(false);
    // A member whose state is lost or wrong has nothing to send.
    const isWithheld = this.#node.availability.suspension !== undefined && !isChosen;
    if (!isPostponed && (this.#source.waitingFor !== undefined || isWithheld)) this.#end(transfer);
  }

  #capture(transfer: Transfer, snapshot: SnapshotMeta | undefined): void {
    if (snapshot === undefined) return this.#end(transfer);
    const { peer, term, request } = transfer;
    const { files: own } = this.#settings.hooks;
    const mayUseFiles = request !== undefined && !this.#needRecords.delete(peer);
    // A damaged member sends records, which have their own checksums. In files, a compaction may have hidden the damage.
    const files = mayUseFiles && !this.#node.damage.isFound && own?.isLarge ? own : undefined;
    const onEnd = (delivered: boolean): void => this.#onEnd(transfer, delivered);
    const addressed = { peer, term, snapshot, files, onEnd };
    const sender = new SnapshotSender(this.#settings, this.#node, addressed);
    transfer.sender = sender;
    sender.expectedBytes = this.#settings.storage.snapshotBytes?.(this.#source.stored.current) ?? 0;
    if (files === undefined && own?.isLarge === true)
      this.#node.track(own.estimateSnapshot().then((bytes) => (sender.expectedBytes = bytes)));
    if (request !== undefined)
      this.#latecomers.set(peer, { sender, logBytes: this.#source.taker.logBytes });
  }

  /** Describes the present state. Returns `undefined` if it is not at the last applied entry, as after a restart. */
  #describe(): SnapshotMeta | undefined {
    const { configurations, log } = this.#node.state;
    const { index } = this.#node.applier;
    const term = termAt(log, index);
    if (term === undefined || index !== this.#source.applied.index) return undefined;
    return {
      id: snapshotId(index, this.#settings),
      lastIncluded: { term, index },
      time: this.#source.applied.time,
      configuration: configurationAt(configurations, index),
    };
  }

  #end(transfer: Transfer): void {
    if (transfer.sender === undefined) this.#onEnd(transfer, false);
    else transfer.sender.end(false);
  }

  #onEnd(transfer: Transfer, delivered: boolean): void {
    const { peer, request } = transfer;
    if (this.#transfers.get(peer) !== transfer) return;
    this.#transfers.delete(peer);
    if (
      !delivered &&
      transfer.sender !== undefined &&
      this.#settings.stateMachine.durable?.damage?.()
    )
      this.#failedAt = this.#node.state.now;
    if (transfer.sender?.needsRecords === true) this.#needRecords.add(peer);
    if (request === undefined) return;
    this.#node.report({ type: "snapshotSent", peer, id: request.snapshot.id, delivered });
  }
}

interface Addressed {
  readonly peer: NodeId;
  readonly term: Term;
  readonly snapshot: SnapshotMeta;
  /** If set, these files are sent instead of a snapshot of the state machine. */
  readonly files: StateFiles | undefined;
  /** Called once, when the member has everything or the sender has given up. */
  readonly onEnd: (delivered: boolean) => void;
}

/** A chunk that the receiver has not confirmed yet. */
interface Unconfirmed {
  readonly message: SnapshotChunk;
  readonly sentAt: number;
  /** Whether there was a timeout since then. A response may then belong to any copy. */
  isLate?: true;
  /** Number of chunks in flight when this chunk was sent, including this chunk. */
  readonly inFlight: number;
}

/**
 * Sends the current state to another member. A chunk without a response is sent again. Confirmed chunks are not kept: a transfer that has
 * failed is replaced by one with a newer state.
 */
class SnapshotSender {
  /** Size in bytes of the snapshot up to the last chunk that was sent. */
  sentBytes = 0;
  /** Whether the files could not be read, or the receiver has refused them. */
  needsRecords = false;
  /** An estimate of the size of the records, or 0. */
  expectedBytes = 0;
  #fileBytes: number | undefined;
  readonly #addressed: Addressed;
  readonly #settings: Settings;
  readonly #node: SnapshotHost;
  readonly #chunks: AsyncGenerator<Uint8Array, void>;
  /** The chunk after the last one that was sent. It is read in advance, because each message says whether it is the last one. */
  #following: IteratorResult<Uint8Array, void> | undefined;
  /** The part of the current chunk that was not sent yet. */
  #rest: Uint8Array | undefined;
  #isReading = false;
  #sentChunks = 0;
  /** The chunks in flight, oldest first. */
  readonly #unconfirmed: Unconfirmed[] = [];
  /** Number of chunks that the line can take. `Bounds.chunksInFlight` also applies. */
  #window = 1;
  #pieceBytes: number;
  /** The shortest time from a piece to its response: with the present size, and with any size. */
  #fastestMs = Infinity;
  #roundTripMs = Infinity;
  /** Number of timeouts since the last progress. */
  #timeouts = 0;
  /**
   * Time to wait for the next response. It doubles after each timeout, because on a slow line the chunk may still be on its
   * way, and every copy delays the next one. It halves with each response.
   */
  #timeoutMs: number;
  #timer: Timer | undefined;
  #ended = false;

  /** Captures the state, so the state machine must be idle. */
  constructor(settings: Settings, node: SnapshotHost, addressed: Addressed) {
    this.#addressed = addressed;
    this.#settings = settings;
    this.#node = node;
    this.#timeoutMs = settings.raft.electionTimeoutMs;
    const { stateMachine, bounds } = settings;
    this.#pieceBytes = bounds.pieceBytes;
    const { files } = addressed;
    const source = files === undefined ? stateMachine : { snapshot: () => this.#read(files) };
    const wish = { isWanted: () => !this.#ended, abandon: () => this.end(false) };
    this.#chunks = snapshotChunks(source, this.index, wish, bounds.chunkBytes);
    node.track(node.applier.capture(() => this.#fillWindow(), files !== undefined));
  }

  /** Log index of the snapshot. */
  get index(): LogIndex {
    return this.#addressed.snapshot.lastIncluded.index;
  }

  onResponse({ snapshotId: id, next, refusedFile }: SnapshotChunkResponse): void {
    if (this.#ended || id !== this.#addressed.snapshot.id) return;
    this.needsRecords = this.#fileBytes !== undefined && refusedFile !== undefined;
    if (next === 0) return this.end(false);
    const at = this.#unconfirmed.findIndex(({ message }) => message.chunk === next - 1);
    const last = this.#unconfirmed.splice(0, at + 1).at(-1);
    // The response is late, or a copy.
    if (last === undefined) return;
    if (last.message.done) return this.end(true);
    const tookMs = this.#settings.clock.now() - last.sentAt;
    if (this.#adaptPieces(last, tookMs) && last.isLate !== true) this.#adaptWindow(last, tookMs);
    this.#timeoutMs = Math.max(this.#settings.raft.electionTimeoutMs, this.#timeoutMs / 2);
    this.#timeouts = 0;
    // A broken connection loses all chunks in flight. They must not need a timeout each.
    if (last.isLate === true) this.#repeatOldest();
    this.#restartTimer();
    if (!this.#isReading) this.#node.track(this.#fillWindow());
  }

  /** Stops sending. Calls after the first have no effect. */
  end(delivered: boolean): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#timer?.cancel();
    this.#unconfirmed.length = 0;
    // Does not reject, because errors of the state machine are ignored from now on.
    void this.#chunks.return();
    this.#addressed.onEnd(delivered);
  }

  async *#read(files: StateFiles): AsyncGenerator<Uint8Array> {
    try {
      yield* files.read((bytes) => (this.#fileBytes = bytes));
    } catch (error) {
      if (!this.#ended)
        this.#settings.logger.warn(`cannot send the files of its state: ${messageOf(error)}`);
      this.needsRecords = true;
      this.end(false);
    }
  }

  /**
   * Sizes the window so that chunks are queued in the network for about one heartbeat interval, like TCP Vegas (Brakmo and Peterson, 1995).
   * A window that grew until a timeout would fill the buffers of a slow line, and heartbeats would wait behind megabytes.
   */
  #adaptWindow({ inFlight }: Unconfirmed, tookMs: number): void {
    const { raft } = this.#settings;
    this.#fastestMs = Math.min(this.#fastestMs, tookMs);
    const wantedMs = Math.min(
      this.#fastestMs + raft.heartbeatIntervalMs,
      raft.electionTimeoutMs / 2,
    );
    this.#window = Math.ceil(inFlight * Math.min(2, wantedMs / tookMs));
  }

  /** Doubles the size of the pieces after a quick one, and halves it after a slow one. Returns true if the next piece has the same size. */
  #adaptPieces({ message, inFlight, isLate }: Unconfirmed, tookMs: number): boolean {
    const { bounds, raft } = this.#settings;
    const size = this.#pieceBytes;
    this.#roundTripMs = Math.min(this.#roundTripMs, tookMs);
    if (message.data.length !== Math.min(size, bounds.chunkBytes)) return false;
    const extraMs = tookMs - this.#roundTripMs;
    const isSlow = inFlight === 1 && extraMs > raft.electionTimeoutMs / 2;
    const isQuick = isLate !== true && extraMs < raft.heartbeatIntervalMs;
    if (isQuick && size < bounds.chunkBytes) this.#pieceBytes *= 2;
    else if (isSlow && size > bounds.pieceBytes) this.#pieceBytes /= 2;
    else return true;
    this.#fastestMs = Infinity;
    this.#window = 1;
    return false;
  }

  async #fillWindow(): Promise<void> {
    const { bounds, clock, raft, transport } = this.#settings;
    const { peer, term, snapshot } = this.#addressed;
    const header = { type: "SnapshotChunk", from: raft.id, to: peer, term, snapshot } as const;
    this.#isReading = true;
    while (this.#unconfirmed.length < this.#window) {
      if (atLimit("chunksInFlight", this.#unconfirmed.length >= bounds.chunksInFlight)) break;
      if (this.#rest === undefined) {
        const current = this.#following ?? (await this.#chunks.next());
        this.#following = await this.#chunks.next();
        if (current.done === true) break;
        this.#rest = current.value;
      }
      if (this.#ended) break;
      const data = this.#rest.subarray(0, this.#pieceBytes);
      const isSplit = atLimit("pieceBytes", data.length < this.#rest.length);
      this.#rest = isSplit ? this.#rest.subarray(data.length) : undefined;
      const done = !isSplit && !atLimit("chunkBytes", this.#following?.done !== true);
      const estimate = this.expectedBytes > 0 && { expectedBytes: this.expectedBytes };
      const total = this.#fileBytes === undefined ? estimate : { fileBytes: this.#fileBytes };
      const message = { ...header, ...total, chunk: this.#sentChunks, data, done };
      this.sentBytes += data.length;
      const inFlight = this.#unconfirmed.length + 1;
      this.#unconfirmed.push({ message, sentAt: clock.now(), inFlight });
      this.#sentChunks += 1;
      if (inFlight === 1) this.#restartTimer();
      transport.send(message);
    }
    this.#isReading = false;
  }

  #restartTimer(): void {
    this.#timer?.cancel();
    if (this.#unconfirmed.length === 0) return;
    this.#timer = this.#settings.clock.setTimer(this.#timeoutMs, () => this.#onTimeout());
  }

  /** Repeats only the oldest chunk, because the line may be slow. */
  #onTimeout(): void {
    this.#timeouts += 1;
    if (this.#timeouts === MAX_ATTEMPTS) return this.end(false);
    const { electionTimeoutMs } = this.#settings.raft;
    this.#timeoutMs = Math.min(MAX_TIMEOUT_FACTOR * electionTimeoutMs, 2 * this.#timeoutMs);
    this.#window = 1;
    for (const each of this.#unconfirmed) each.isLate = true;
    this.#repeatOldest();
    this.#restartTimer();
  }

  #repeatOldest(): void {
    const [oldest] = this.#unconfirmed;
    if (oldest !== undefined) this.#settings.transport.send(oldest.message);
  }
}
