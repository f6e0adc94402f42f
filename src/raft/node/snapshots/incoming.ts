/** Receives the state of another member: the snapshot of a leader, or a state that this member has asked for. See `outgoing.ts`. */

import type { InstallSnapshot } from "../../../core/message.ts";
import { isTermDurable } from "../../../core/durability.ts";
import { membersOf } from "../../../core/membership.ts";
import { configurationOf, type RaftState } from "../../../core/state.ts";
import type { LogIndex, NodeId, SnapshotMeta, Term } from "../../../core/types.ts";
import type { RepairRequest, SnapshotChunk, StateRequest } from "../../interfaces/transport.ts";
import { sizeOf } from "../../util/format.ts";
import type { FileRefusal, IncomingFiles } from "../../interfaces/state-files.ts";
import { nameOf } from "../../../core/bootstrap.ts";
import { RaftError } from "../../errors.ts";
import type { Timer } from "../../interfaces/clock.ts";
import type { Settings } from "../options.ts";
import type { SnapshotHost } from "./host.ts";
import type { StoredSnapshots } from "./stored.ts";

/** A staged snapshot that another member has sent. */
export interface ReceivedState {
  readonly id: string;
  readonly index: LogIndex;
}

/** The members that may supply the state for a repair, each with the type of request to send to it. */
export type Sources = ReadonlyMap<NodeId, (StateRequest | RepairRequest)["type"]>;

/** Decides which chunks this member accepts, and passes a complete snapshot on. */
export class Incoming {
  readonly stored: StoredSnapshots;
  readonly receiver: SnapshotReceiver;
  readonly lostState: LostState;
  readonly #settings: Settings;
  readonly #node: SnapshotHost;
  /** The last snapshot whose chunks were all received. */
  #receivedId: string | undefined;
  /** The last known leader and its term. The core forgets its leader if heartbeats wait behind a chunk. */
  #leader: NodeId | undefined;
  #leaderTerm: Term = 0;

  constructor(settings: Settings, node: SnapshotHost, stored: StoredSnapshots) {
    this.#settings = settings;
    this.#node = node;
    this.stored = stored;
    this.lostState = new LostState(settings, node.state);
    this.receiver = new SnapshotReceiver(settings, node, this);
  }

  /**
   * Whether the disk has room for the state in the last received snapshot. After a restart its size is unknown, so the size of the data
   * folder is used.
   */
  get hasRoomToRestore(): boolean {
    const usage = this.#settings.storage.diskUsage;
    const bytes = this.receiver.receivedBytes || (usage?.usedBytes ?? 0);
    return usage === undefined || usage.freeBytes > bytes + usage.reserveBytes / 2;
  }

  /** Whether a snapshot from another member takes up disk space in addition to this member's own state. */
  get takesSpace(): boolean {
    const isDurable = this.#settings.stateMachine.durable !== undefined;
    // Until the next flush, the storage keeps the chunks.
    return this.receiver.isBusy || (isDurable && this.#node.state.snapshot.id === this.#receivedId);
  }

  onChunk(message: SnapshotChunk): void {
    const { state } = this.#node;
    const retry = (): void => this.onChunk(message);
    // Files replace the whole database, so nothing may be reading it.
    if (message.fileBytes !== undefined && state.commitIndex > 0)
      return this.receiver.respond(message, 0, "");
    if (this.lostState.wants(message)) return this.receiver.onChunk(message, retry);
    const leader = this.#leaderTerm === state.currentTerm ? this.#leader : state.leader;
    // An old leader learns about the new term from the response to its next heartbeat. A member that is no leader may still be
    // sending its state, although this one has received it from another member.
    if (message.from !== leader || message.term !== state.currentTerm)
      return state.leader === undefined ? undefined : this.receiver.respond(message, 0);
    if (message.snapshot.lastIncluded.index > state.commitIndex)
      return this.receiver.onChunk(message, retry);
    // This member has all these entries. The core tells the leader, and no chunk is needed.
    this.receiver.respond(message, 0);
    const { from, to, term, snapshot } = message;
    this.#node.deliver({ type: "InstallSnapshot", from, to, term, snapshot });
  }

  /** Records the leader, and drops an incomplete snapshot that is no longer needed. */
  settle(): void {
    const { leader, currentTerm, commitIndex } = this.#node.state;
    if (leader !== undefined) [this.#leader, this.#leaderTerm] = [leader, currentTerm];
    if (this.lostState.waitingFor === undefined) this.receiver.settle(commitIndex);
  }

  /** Drops the snapshot that this member has received in part. Returns false if a chunk is being written, which may complete it. */
  abandon(): boolean {
    this.receiver.settle(Infinity);
    return !this.receiver.isBusy;
  }

  /** Called when all chunks are durable. From then on, `stored` decides when to drop the snapshot. */
  onComplete(message: InstallSnapshot, hasFiles: boolean): void {
    const { snapshot } = message;
    this.stored.onStaged(snapshot.id);
    if (!hasFiles) this.#receivedId = snapshot.id;
    const size = sizeOf(this.receiver.receivedBytes);
    this.#settings.logger.info(
      `has received the snapshot up to entry ${snapshot.lastIncluded.index} (${size})`,
    );
    if (hasFiles || !this.lostState.wants(message))
      return this.#node.report({ type: "message", message });
    // The core does not get this snapshot, because the sender need not be the leader.
    this.stored.pinned.requested = snapshot.id;
    this.lostState.onComplete(snapshot);
  }
}

interface Arriving {
  readonly id: string;
  readonly index: LogIndex;
  /** Term of the leader that sends the snapshot. */
  readonly term: Term;
  /** Number of confirmed messages, and of durable chunks. */
  next: number;
  staged: number;
  /** The pieces of the next chunk. */
  readonly pieces: Uint8Array[];
  readonly files: IncomingFiles | undefined;
  readonly progress: Progress;
  isComplete: boolean;
  /** Chunks that wait until earlier chunks are written, by chunk number. Each value is a function that handles the chunk again. */
  readonly early: Map<number, () => void>;
}

/**
 * Receives a leader's snapshot (figure 13). Chunks are written in order, and each response says which one is needed next.
 * After the last chunk the core gets an InstallSnapshot.
 */
export class SnapshotReceiver {
  /** Number of bytes received so far for the latest snapshot. */
  receivedBytes = 0;
  readonly #settings: Settings;
  readonly #node: SnapshotHost;
  readonly #owner: Pick<Incoming, "stored" | "onComplete">;
  #incoming: Arriving | undefined;
  #isWriting = false;

  constructor(
    settings: Settings,
    node: SnapshotHost,
    owner: Pick<Incoming, "stored" | "onComplete">,
  ) {
    this.#settings = settings;
    this.#node = node;
    this.#owner = owner;
  }

  get progress(): Progress | undefined {
    return this.isBusy ? this.#incoming?.progress : undefined;
  }

  /** Whether a snapshot is being received. */
  get isBusy(): boolean {
    return this.#incoming?.isComplete === false;
  }

  /**
   * Handles a chunk of a snapshot from the current term that this member needs. If the chunk arrives early, `retry` is called once
   * the earlier chunks are written. The caller must then check the chunk again, because the term may have changed.
   */
  onChunk(message: SnapshotChunk, retry: () => void): void {
    const { chunk, snapshot, term } = message;
    const { id, lastIncluded } = snapshot;
    const ahead = id === this.#incoming?.id ? chunk - this.#incoming.next : 0;
    if (ahead > 0 && ahead < this.#settings.bounds.chunksInFlight)
      return void this.#incoming?.early.set(chunk, retry);
    // This chunk is a copy, or it will be sent again.
    if (this.#isWriting) return;
    if (id !== this.#incoming?.id && chunk === 0) {
      // Each snapshot of one leader has a higher index than the one before, so this chunk is late.
      if (term === this.#incoming?.term && lastIncluded.index < this.#incoming.index) return;
      this.#discard();
      const { index } = lastIncluded;
      const empty = { next: 0, staged: 0, pieces: [], isComplete: false, early: new Map() };
      const hasFiles = message.fileBytes !== undefined;
      const files = hasFiles ? this.#receiveFiles(message) : undefined;
      if (hasFiles && files === undefined) return this.respond(message, 0, "");
      this.#incoming = { id, index, term, files, progress: this.#progressOf(message), ...empty };
      this.receivedBytes = 0;
    }
    const incoming = this.#incoming;
    if (incoming?.id !== id) return this.respond(message, 0);
    if (chunk !== incoming.next) return this.respond(message, incoming.next);
    this.receivedBytes += message.data.length;
    incoming.progress.add(message.data.length, message.expectedBytes);
    // Files need no room for a second copy.
    if (!this.#node.parts.space.canReceive(incoming.files ? 0 : this.receivedBytes))
      return this.#discard();

    this.#isWriting = true;
    this.#node.track(this.#write(message, incoming));
  }

  /** Forgets a snapshot that was installed or dropped. If it is sent again, the transfer starts with chunk 0. */
  forget(id: string): void {
    if (this.#incoming?.id === id) this.#incoming = undefined;
  }

  /** Drops an incomplete snapshot if its entries have arrived in another way. */
  settle(commitIndex: LogIndex): void {
    const incoming = this.#incoming;
    if (incoming === undefined || this.#isWriting || incoming.isComplete) return;
    if (incoming.index <= commitIndex) this.#discard();
  }

  /** Drops the chunks that wait for earlier chunks, and incomplete files. */
  stop(): void {
    this.#incoming?.early.clear();
    if (this.#incoming?.files !== undefined) this.#discard();
  }

  /** Returns `undefined` if this member cannot use the files. */
  #receiveFiles({ snapshot, fileBytes = 0 }: SnapshotChunk): IncomingFiles | undefined {
    const { hooks, storage } = this.#settings;
    const { freeBytes = Infinity, reserveBytes = 0 } = storage.diskUsage ?? {};
    if (fileBytes > freeBytes - reserveBytes / 2) return undefined;
    return hooks.files?.receive(snapshot.id, snapshot.lastIncluded.index);
  }

  #progressOf({ from, snapshot: { lastIncluded }, fileBytes }: SnapshotChunk): Progress {
    const activity = `receives a snapshot up to entry ${lastIncluded.index} from ${nameOf(from)}`;
    const size = fileBytes === undefined ? "" : `, as ${sizeOf(fileBytes)} of files`;
    this.#settings.logger.info(activity + size);
    return new Progress(this.#settings, activity, fileBytes);
  }

  #discard(): void {
    const incoming = this.#incoming;
    this.#incoming = undefined;
    if (incoming === undefined || incoming.isComplete) return;
    const { id, files } = incoming;
    if (files === undefined) this.#owner.stored.drop(id);
    else this.#node.track(files.cancel().then(() => this.#owner.stored.drop(id)));
  }

  async #write(message: SnapshotChunk, incoming: Arriving): Promise<void> {
    const { snapshot, chunk, data, done, from, to, term } = message;
    const { bounds, logger } = this.#settings;
    const { pieces, files } = incoming;
    let [refusal, fits]: [FileRefusal | undefined, boolean] = [undefined, true];
    if (files === undefined) pieces.push(data);
    try {
      if (files !== undefined) refusal = await files.write(data, done);
      else if (done || this.receivedBytes >= (incoming.staged + 1) * bounds.chunkBytes)
        fits = await this.#node.parts.space.receive(
          snapshot.id,
          incoming.staged++,
          Buffer.concat(pieces.splice(0)),
        );
    } finally {
      this.#isWriting = false;
    }
    // The node has stopped.
    if (files !== undefined && incoming !== this.#incoming) return;
    if (!fits) return incoming === this.#incoming ? this.#discard() : undefined;
    if (refusal !== undefined) {
      logger.warn(`cannot use the files of ${nameOf(from)}: ${refusal.reason}`);
      this.#discard();
      return this.respond(message, 0, refusal.damaged ?? "");
    }
    incoming.next = chunk + 1;
    incoming.isComplete = done;
    this.respond(message, incoming.next);
    if (done)
      this.#owner.onComplete(
        { type: "InstallSnapshot", from, to, term, snapshot },
        files !== undefined,
      );
    const retry = incoming.early.get(incoming.next);
    incoming.early.delete(incoming.next);
    retry?.();
  }

  /** Asks the sender for the chunk `next`. 0 tells it to stop, because its snapshot is not needed. */
  respond(message: SnapshotChunk, next: number, refusedFile?: string): void {
    const { from, to, term, snapshot } = message;
    this.#settings.transport.send({
      type: "SnapshotChunkResponse",
      from: to,
      to: from,
      term,
      snapshotId: snapshot.id,
      next,
      ...(refusedFile === undefined ? {} : { refusedFile }),
    });
  }
}

/** Number of election timeouts without a chunk after which the next member is asked. */
const TIMEOUT_FACTOR = 2;

/** Number of requests for a state after which a repair gives up. */
const MAX_REQUESTS_OF_REPAIR = 20;

/**
 * Fetches a durable state from another member when this member has lost its own and the log no longer has all commands. Asks one member
 * after the other until one sends its state. In the meantime, this member votes and stores entries as usual, but applies nothing and
 * answers no clients. If it leads, it hands over the leadership.
 */
class LostState {
  readonly #settings: Settings;
  readonly #state: Readonly<RaftState>;
  /** Minimum log index of the state that is needed. `Infinity` if no state is lost. */
  #minIndex = Infinity;
  #sources: Sources | undefined;
  #resolve: (received: ReceivedState | undefined) => void = () => undefined;
  #reject: (error: RaftError) => void = () => undefined;
  #timer: Timer | undefined;
  #hasReceivedChunk = false;
  /** Number of requests so far. */
  #asked = 0;
  /** When each other member has last asked for a state, because it has lost its own. */
  readonly #lostAt = new Map<NodeId, number>();

  constructor(settings: Settings, state: Readonly<RaftState>) {
    this.#settings = settings;
    this.#state = state;
  }

  /** Explains what the member waits for, if its state is lost. */
  get waitingFor(): string | undefined {
    if (this.#minIndex === Infinity) return undefined;
    return "the state of this member is lost: another member must send it; if none has it, restore a backup";
  }

  /**
   * Resolves when a state at `minIndex` or later is staged in the storage, or with `undefined` after `stop`. Rejects with `RAFT_CORRUPT` if
   * no other member has such a state or can still reach it. If `sources` is given, asks only those members, and resolves with `undefined`
   * if none of them sends its state after several requests.
   */
  receive(minIndex: LogIndex, sources?: Sources): Promise<ReceivedState | undefined> {
    this.#sources = sources;
    this.#asked = 0;
    this.#hasReceivedChunk = false;
    this.#minIndex = minIndex;
    return new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
      this.#ask();
    });
  }

  /** Returns whether a received chunk is useful: its snapshot must be recent enough. */
  wants({ from, snapshot }: Pick<SnapshotChunk, "from" | "snapshot">): boolean {
    const isWanted =
      snapshot.lastIncluded.index >= this.#minIndex && (this.#sources?.has(from) ?? true);
    this.#hasReceivedChunk ||= isWanted;
    return isWanted;
  }

  /** Ends the wait for a state. Call it when all chunks of the snapshot are staged. */
  onComplete({ id, lastIncluded: { index } }: SnapshotMeta): void {
    this.#end({ id, index });
  }

  /** Handles the request of another member that has lost its state. */
  onRequest(from: NodeId): void {
    if (this.waitingFor === undefined || this.#sources !== undefined) return;
    const isNew = !this.#lostAt.has(from);
    this.#lostAt.set(from, this.#settings.clock.now());
    // Tells the other member at once that this one has no state either, because this one may be about to stop.
    if (isNew) this.#request(from);
  }

  stop(): void {
    this.#end(undefined);
  }

  /** Asks the next member, unless the last one is sending its state. */
  #ask(): void {
    const { clock, logger, raft } = this.#settings;
    if (
      this.#sources !== undefined &&
      this.#asked >= MAX_REQUESTS_OF_REPAIR &&
      !this.#hasReceivedChunk
    )
      return this.#end(undefined);
    const others = this.#sources === undefined ? this.#othersIn() : [...this.#sources.keys()];
    const timeoutMs = TIMEOUT_FACTOR * raft.electionTimeoutMs;
    // Within this time, a member that has lost its state asks every other member.
    const since = clock.now() - 2 * others.length * timeoutMs;
    const isLost = (id: NodeId): boolean => (this.#lostAt.get(id) ?? -Infinity) >= since;
    if (
      this.#sources === undefined &&
      this.#asked >= others.length &&
      others.every((id) => isLost(id) || needsSnapshot(this.#state, id))
    ) {
      const text = "no member has the current state any more, and the log lacks old commands";
      return this.#reject(new RaftError("RAFT_CORRUPT", `${text}: restore a backup`));
    }
    const to = others[this.#asked % others.length];
    if (to !== undefined && !this.#hasReceivedChunk) {
      if (this.#asked === 0 && this.#sources === undefined)
        logger.error(`waits: ${this.waitingFor}`);
      this.#asked += 1;
      this.#request(to);
    }
    this.#hasReceivedChunk = false;
    this.#timer = clock.setTimer(timeoutMs, () => this.#ask());
  }

  /**
   * Asks a member for its state. Sends nothing until the current term is on disk, because the request contains the term; `#ask` retries
   * later.
   */
  #request(to: NodeId): void {
    if (!isTermDurable(this.#state)) return;
    const { raft, transport } = this.#settings;
    const term = this.#state.currentTerm;
    const type = this.#sources?.get(to) ?? "StateRequest";
    const repair = this.#sources !== undefined && { hasState: true };
    transport.send({ type, from: raft.id, to, term, minIndex: this.#minIndex, ...repair });
  }

  #end(received: ReceivedState | undefined): void {
    this.#timer?.cancel();
    this.#minIndex = Infinity;
    this.#resolve(received);
  }

  #othersIn(): readonly NodeId[] {
    const self = nameOf(this.#settings.raft.id);
    return membersOf(configurationOf(this.#state))
      .map(({ id }) => id)
      .filter((id) => nameOf(id) !== self);
  }
}

/**
 * Whether this member is the leader and the member `id` needs entries that are no longer in the log. Such a member, for example a new one,
 * could only catch up from the state that was lost.
 */
function needsSnapshot({ leadership, log }: Readonly<RaftState>, id: NodeId): boolean {
  return (leadership?.progress.get(id)?.nextIndex ?? Infinity) <= log.compacted.index;
}

/** Minimum time between two lines in the log, in milliseconds. */
const LOG_MS = 5000;

/** Tells the operator how far the transfer or the restore of a snapshot is. */
export class Progress {
  readonly #context: Pick<Settings, "clock" | "logger">;
  readonly #activity: string;
  #totalBytes: number | undefined;
  readonly #startedAt: number;
  #loggedAt: number;
  #bytes = 0;

  /** `activity` follows the name of the member in a sentence. */
  constructor(
    context: Pick<Settings, "clock" | "logger">,
    activity: string,
    totalBytes: number | undefined,
  ) {
    this.#context = context;
    this.#activity = activity;
    this.#totalBytes = totalBytes;
    this.#startedAt = this.#loggedAt = context.clock.now();
  }

  get text(): string {
    const [bytes, total] = [this.#bytes, this.#totalBytes ?? 0];
    const start = `${this.#activity}: ${sizeOf(bytes)}`;
    if (bytes === 0 || bytes > total) return `${start} so far`;
    const seconds = ((this.#context.clock.now() - this.#startedAt) / 1000) * (total / bytes - 1);
    const left =
      seconds < 120 ? `${Math.max(1, Math.round(seconds))} s` : `${Math.round(seconds / 60)} min`;
    return `${start} of ${sizeOf(total)}, about ${left} left`;
  }

  add(bytes: number, totalBytes: number | undefined = this.#totalBytes): void {
    const { clock, logger } = this.#context;
    this.#bytes += bytes;
    this.#totalBytes = totalBytes;
    if (clock.now() - this.#loggedAt < LOG_MS) return;
    this.#loggedAt = clock.now();
    logger.info(this.text);
  }
}
