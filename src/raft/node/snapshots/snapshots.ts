/**
 * Takes, sends, receives and drops a node's snapshots. The core decides which snapshot is current. A member that has lost its state
 * requests a snapshot without the core.
 */

import type { InstallSnapshot } from "../../core/message.ts";
import type { SendSnapshot } from "../../core/ready.ts";
import { isTermDurable } from "../../core/durability.ts";
import { termAt } from "../../core/log.ts";
import { configurationAt, membersOf } from "../../core/membership.ts";
import type { RaftState } from "../../core/state.ts";
import type { Entry, LogIndex, NodeId, SnapshotMeta, Term } from "../../core/types.ts";
import type {
  SnapshotChunk,
  SnapshotChunkResponse,
  RepairRequest,
  StateRequest,
} from "../../interfaces/transport.ts";
import type { ReceivedState } from "../applier.ts";
import { snapshotChannel } from "../../util/diagnostics-channels.ts";
import { format, sizeOf } from "../../util/check-options.ts";
import type { NodeContext } from "../context.ts";
import { Progress } from "../progress.ts";
import type { IncomingFiles } from "../../interfaces/state-files.ts";
import { SnapshotReceiver, SnapshotSender } from "./transfer.ts";
import { snapshotId, SnapshotTaker } from "./taker.ts";
import { nameOf } from "../../core/founding.ts";
import { configurationOf } from "../../core/state.ts";
import { RaftError } from "../../errors.ts";
import type { Timer } from "../../interfaces/clock.ts";

/** Compaction keeps the entries that a follower needs after a snapshot, until the log has grown by this many times the snapshot's size. */
const MAX_KEPT_SIZES = 4;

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

/** The members that may supply the state for a repair, each with the type of request to send to it. */
export type Sources = ReadonlyMap<NodeId, (StateRequest | RepairRequest)["type"]>;

export class Snapshots {
  readonly #context: NodeContext;
  readonly #taker: SnapshotTaker;
  readonly #receiver: SnapshotReceiver;
  readonly #transfers = new Map<NodeId, Transfer>();
  /** Followers that are receiving or have received a snapshot, and have not caught up yet. */
  readonly #latecomers = new Map<NodeId, Latecomer>();
  readonly #lostState: LostState;
  /** Followers whose next snapshot must not consist of files. */
  readonly #needRecords = new Set<NodeId>();
  /** Number of files that receivers have found damaged, and that this member is checking. */
  #suspectFiles = 0;
  /**
   * Ids of the complete snapshots in the storage. An id is added when its snapshot is reported to the core, so the core has accepted
   * or refused the snapshot before `settle` deletes the unused ones.
   */
  readonly #kept = new Set<string>();
  /** Snapshot ids, oldest first: the snapshot that is current on disk, followed by the snapshots that the storage is switching to. */
  readonly #current: string[];
  /** The last applied entry. */
  #applied: { readonly index: LogIndex; readonly time: number } = { index: 0, time: 0 };
  /** The snapshot that the state machine is restoring. */
  #restoring: string | undefined;
  /** The snapshot that this member has asked for, until it is restored. */
  #requestedId: string | undefined;
  /** The last snapshot that was received completely. */
  #receivedId: string | undefined;
  /** Ids of the snapshots that existed when the last repair ended. */
  #beforeRepair: readonly string[] = [];
  /** The last known leader and its term. The core forgets its leader if heartbeats wait behind a chunk. */
  #leader: NodeId | undefined;
  #leaderTerm: Term = 0;

  constructor(context: NodeContext, { id }: SnapshotMeta) {
    this.#context = context;
    this.#current = [id];
    this.#kept.add(id);
    this.#taker = new SnapshotTaker(context);
    this.#lostState = new LostState(context);
    this.#receiver = new SnapshotReceiver(context, {
      onBegin: ({ from, snapshot: { lastIncluded }, fileBytes }) => {
        const activity = `receives a snapshot up to entry ${lastIncluded.index} from ${nameOf(from)}`;
        context.logger.info(
          fileBytes === undefined ? activity : `${activity}, as ${sizeOf(fileBytes)} of files`,
        );
        return new Progress(context, activity, fileBytes);
      },
      receiveFiles: (message) => this.#receiveFiles(message),
      onRefused: ({ from }, { reason }) =>
        context.logger.warn(`cannot use the files of ${nameOf(from)}: ${reason}`),
      onComplete: (message, hasFiles) => this.#onComplete(message, hasFiles),
      drop: (dropped) => this.#drop(dropped),
      hasRoomFor: (bytes) => context.space.canReceive(bytes),
    });
  }

  /** Explains what the member waits for, if its state is lost. */
  get waitingFor(): string | undefined {
    return this.#lostState.waitingFor;
  }

  /** The progress of the snapshot that is being received. */
  get progress(): Progress | undefined {
    return this.#receiver.progress;
  }

  /** Cluster time of the last applied entry, in milliseconds. */
  get appliedTime(): number {
    return this.#applied.time;
  }

  /** See `SnapshotTaker.pause`. */
  get pause(): Promise<unknown> | undefined {
    return this.#taker.pause;
  }

  /** See `SnapshotTaker.flushing`. */
  get flushing(): Promise<unknown> | undefined {
    return this.#taker.flushing;
  }

  /** Makes a snapshot due, whatever the policy says. */
  force(): void {
    this.#taker.isForced = true;
  }

  /** Whether the current snapshot includes `index`, and is on disk. */
  isSaved(index: LogIndex, { snapshot }: Readonly<RaftState>): boolean {
    return snapshot.lastIncluded.index >= index && this.#current[0] === snapshot.id;
  }

  /** Saves a snapshot that includes `index` before a stop. Call it after each turn, until it returns `"saved"` or `"refused"`. */
  saveLast(index: LogIndex, state: Readonly<RaftState>): "due" | "saving" | "saved" | "refused" {
    const taker = this.#taker;
    taker.isLast = true;
    if (state.snapshot.lastIncluded.index >= index)
      return this.isSaved(index, state) ? "saved" : "saving";
    if (taker.activity !== undefined) return taker.activity;
    if (!taker.isForced) this.#context.report({ type: "tick" });
    this.force();
    return "due";
  }

  /** Cancels a forced snapshot that has not begun, and returns whether there was one. */
  takeForced(): boolean {
    const { isForced } = this.#taker;
    this.#taker.isForced = false;
    return isForced;
  }

  /** Receives the state of another member (see `LostState`). A repair names its `sources`, and must call `onRepairEnded`. */
  receiveState(
    minIndex: LogIndex,
    state: Readonly<RaftState>,
    sources?: Sources,
  ): Promise<ReceivedState | undefined> {
    return this.#lostState.receive(minIndex, state, sources);
  }

  /** Abandons the snapshot in progress and all outgoing transfers, because the state is about to be replaced. */
  onReplacing(): void {
    this.#taker.onRestoring();
    // Their captured states end now.
    for (const transfer of this.#transfers.values()) this.#end(transfer);
  }

  onRepairEnded(): void {
    this.#requestedId = undefined;
    // Otherwise, a restart would bring back the former state from its snapshot.
    this.force();
    this.#beforeRepair = [...this.#kept];
  }

  /** Whether a snapshot from after the last repair is current on disk. For a durable state, such a snapshot follows a flush. */
  get isRepairSaved(): boolean {
    return !this.#beforeRepair.includes(this.#current[0] as string);
  }

  onChunk(message: SnapshotChunk, state: Readonly<RaftState>): void {
    const retry = (): void => this.onChunk(message, state);
    // Files replace the whole database, so nothing may be reading it.
    if (message.fileBytes !== undefined && state.commitIndex > 0)
      return this.#refuse(message, { refusedFile: "" });
    if (this.#lostState.wants(message)) return this.#receiver.onChunk(message, retry);
    const leader = this.#leaderTerm === state.currentTerm ? this.#leader : state.leader;
    // An old leader learns about the new term from the response to its next heartbeat. A member that is no leader may still be
    // sending its state, although this one has received it from another member.
    if (message.from !== leader || message.term !== state.currentTerm)
      return state.leader === undefined ? undefined : this.#refuse(message);
    if (message.snapshot.lastIncluded.index > state.commitIndex)
      return this.#receiver.onChunk(message, retry);
    // This member has all these entries. The core tells the leader, and no chunk is needed.
    this.#refuse(message);
    const { from, to, term, snapshot } = message;
    this.#context.deliver({ type: "InstallSnapshot", from, to, term, snapshot });
  }

  /** Drops the snapshot that this member has received in part. Returns false if a chunk is being written, which may complete it. */
  abandon(): boolean {
    this.#receiver.settle(Infinity);
    return !this.#receiver.isBusy;
  }

  /** Tells the sender to stop, because its snapshot is not needed. */
  #refuse({ from, to, term, snapshot }: SnapshotChunk, why?: { refusedFile: string }): void {
    const message = { type: "SnapshotChunkResponse", from: to, to: from, term } as const;
    this.#context.transport.send({ ...message, snapshotId: snapshot.id, next: 0, ...why });
  }

  onChunkResponse(message: SnapshotChunkResponse): void {
    const { from, refusedFile } = message;
    const { damage, extension, logger, track } = this.#context;
    const sender = this.#transfers.get(from)?.sender;
    sender?.onResponse(message);
    if (sender?.needsRecords !== true || !refusedFile || extension.files === undefined) return;
    const file = `the file ${format(refusedFile)}`;
    this.#suspectFiles += 1;
    const checked = extension.files.checkOwn(refusedFile).then((isDamaged) => {
      this.#suspectFiles -= 1;
      if (isDamaged) damage.onFound(file);
      else logger.warn(`sends records to ${nameOf(from)}, which cannot use ${file}`);
    });
    track(checked);
  }

  #receiveFiles({ snapshot, fileBytes = 0 }: SnapshotChunk): IncomingFiles | undefined {
    const { extension, storage } = this.#context;
    const { freeBytes = Infinity, reserveBytes = 0 } = storage.diskUsage ?? {};
    if (fileBytes > freeBytes - reserveBytes / 2) return undefined;
    return extension.files?.receive(snapshot.id, snapshot.lastIncluded.index);
  }

  /** Sends the current state to a follower. That state is at least as new as the snapshot that the core names. */
  send(request: SendSnapshot): void {
    this.#begin(request, request);
  }

  /** Sends the current state to a member that has lost its own. */
  onStateRequest(
    { type, from, minIndex, hasState }: StateRequest | RepairRequest,
    state: Readonly<RaftState>,
  ): void {
    this.#lostState.onRequest(from, state);
    // A damaged record would end this state, so it is only the last resort.
    const hasChoice = hasState === true || (!state.leadership && from !== state.leader);
    if (this.#context.damage.isFound && type === "StateRequest" && hasChoice) return;
    const isPossible = state.lastApplied >= minIndex && isTermDurable(state);
    if (isPossible && !this.#transfers.has(from))
      this.#begin({ peer: from, term: state.currentTerm }, undefined, type === "RepairRequest");
  }

  /** Captures the state for the transfers that wait for it. Call it whenever the state machine is idle. */
  onIdle(stateIndex: LogIndex, state: Readonly<RaftState>): void {
    // An intact member should send its state.
    if (this.#suspectFiles > 0 || this.#context.damage.mayHandOver) return;
    for (const transfer of this.#transfers.values())
      if (transfer.sender === undefined && !transfer.isPostponed)
        this.#capture(transfer, this.#describe(stateIndex, state));
  }

  /** Called when the state machine starts to restore the snapshot `id`. */
  onRestoring(id: string): void {
    this.#restoring = id;
    this.onReplacing();
  }

  onRestored(index: LogIndex, time: number): void {
    this.#restoring = undefined;
    this.#requestedId = undefined;
    this.#applied = { index, time };
    this.#taker.onRestored(index);
    this.#publish("restored", index);
  }

  /**
   * Takes a snapshot if one is due. Call it after each `apply`, before the next one. `stateIndex` is the last index in the state
   * machine.
   */
  onApplied(entries: readonly Entry[], stateIndex: LogIndex, state: Readonly<RaftState>): void {
    this.#applied = entries.at(-1) ?? this.#applied;
    this.#taker.onApplied(entries);
    if (entries.length > 0) this.#takeIfDue(stateIndex, state);
  }

  /** Takes a snapshot if one is due because time has passed or space is low. Call it after a turn, unless `apply` is running. */
  onTime(stateIndex: LogIndex, state: Readonly<RaftState>): void {
    const isCurrent = this.#applied.index >= state.snapshot.lastIncluded.index;
    const { extension, space } = this.#context;
    if ((space.isMeasured || this.#taker.isForced || extension.supervised) && isCurrent)
      this.#takeIfDue(stateIndex, state);
  }

  /** Whether a snapshot from another member takes up disk space in addition to this member's own state. */
  isReceiving({ snapshot }: Readonly<RaftState>): boolean {
    const isDurable = this.#context.stateMachine.durable !== undefined;
    // Until the next flush, the storage keeps the chunks.
    return this.#receiver.isBusy || (isDurable && snapshot.id === this.#receivedId);
  }

  /**
   * Whether the disk has room for the state in the last received snapshot. After a restart its size is unknown, so the size of the data
   * folder is used.
   */
  get hasRoomToRestore(): boolean {
    const usage = this.#context.storage.diskUsage;
    const bytes = this.#receiver.receivedBytes || (usage?.usedBytes ?? 0);
    return usage === undefined || usage.freeBytes > bytes + usage.reserveBytes / 2;
  }

  #takeIfDue(stateIndex: LogIndex, state: Readonly<RaftState>): void {
    const taking = this.#taker.takeIfDue(this.#applied, stateIndex, (cut) =>
      this.#keepFor(state, cut),
    );
    if (taking === undefined) return;
    const { track, report } = this.#context;
    const reported = taking.then((input) => {
      if (input === undefined) return this.#taker.isLast ? report({ type: "tick" }) : undefined;
      this.#kept.add(input.id);
      this.#publish("taken", input.index);
      report(input);
    });
    track(reported);
  }

  /** Records that the storage was asked to make the snapshot `id` current. */
  onSwitching(id: string): void {
    this.#current.push(id);
    // The first snapshot of a cluster that is founded from a backup was neither taken nor received.
    this.#kept.add(id);
  }

  /** Records that the snapshot `id` is now current on disk, which means that all earlier switches are done too. */
  onSwitched(id: string): void {
    // A later request may have been done first. Then `id` is no longer in the list, and nothing is removed.
    this.#current.splice(0, this.#current.indexOf(id));
  }

  /** Ends transfers that the core no longer needs, and drops unused snapshots. Call it at the end of each turn. */
  settle(state: Readonly<RaftState>): void {
    if (state.leader !== undefined)
      [this.#leader, this.#leaderTerm] = [state.leader, state.currentTerm];
    for (const transfer of this.#transfers.values()) {
      const { peer, term, request } = transfer;
      const wanted = state.leadership?.progress.get(peer)?.snapshot;
      const isWanted =
        request === undefined ? term === state.currentTerm : wanted?.id === request.snapshot.id;
      if (!isWanted || transfer.isPostponed !== this.#context.space.refusesSnapshots(peer))
        this.#end(transfer);
    }
    if (this.waitingFor === undefined) this.#receiver.settle(state.commitIndex);
    for (const id of this.#kept) {
      if ([state.snapshot.id, this.#restoring, this.#requestedId, ...this.#current].includes(id))
        continue;
      this.#kept.delete(id);
      this.#receiver.forget(id);
      if (id !== "") this.#drop(id);
    }
  }

  stop(): void {
    this.#taker.stop();
    this.#lostState.stop();
    this.#receiver.stop();
    for (const transfer of this.#transfers.values()) this.#end(transfer);
  }

  /** Begins a transfer to a peer, and ends any earlier transfer to it. The state is captured once the state machine is idle. */
  #begin(
    { peer, term }: { readonly peer: NodeId; readonly term: Term },
    request: SendSnapshot | undefined,
    isChosen = false,
  ): void {
    const former = this.#transfers.get(peer);
    const isPostponed = this.#context.space.refusesSnapshots(peer);
    const transfer: Transfer = { peer, term, request, sender: undefined, isPostponed };
    // Replaced first, so that its end is not reported: the core has just asked for another snapshot.
    this.#transfers.set(peer, transfer);
    former?.sender?.end(false);
    // A member whose state is lost or wrong has nothing to send.
    if (
      !isPostponed &&
      (this.waitingFor !== undefined || (!isChosen && this.#context.isSuspended()))
    )
      this.#end(transfer);
  }

  #capture(transfer: Transfer, snapshot: SnapshotMeta | undefined): void {
    if (snapshot === undefined) return this.#end(transfer);
    const { peer, term, request } = transfer;
    const { files: own } = this.#context.extension;
    const mayUseFiles = request !== undefined && !this.#needRecords.delete(peer);
    // A compaction can have hidden the damage, but a record has a checksum of its own.
    const files = mayUseFiles && !this.#context.damage.isFound && own?.isLarge ? own : undefined;
    const sender = new SnapshotSender({ peer, term, snapshot, files }, this.#context, (delivered) =>
      this.#onEnd(transfer, delivered),
    );
    transfer.sender = sender;
    sender.expectedBytes = this.#context.storage.snapshotBytes?.(this.#current[0] as string) ?? 0;
    if (files === undefined && own?.isLarge === true)
      this.#context.track(own.estimateSnapshot().then((bytes) => (sender.expectedBytes = bytes)));
    if (request !== undefined)
      this.#latecomers.set(peer, { sender, logBytes: this.#taker.logBytes });
  }

  /** Describes the state at `index`. Returns `undefined` if that is not the last applied entry, as after a restart. */
  #describe(
    index: LogIndex,
    { configurations, log }: Readonly<RaftState>,
  ): SnapshotMeta | undefined {
    const term = termAt(log, index);
    if (term === undefined || index !== this.#applied.index) return undefined;
    return {
      id: snapshotId(index, this.#context),
      lastIncluded: { term, index },
      time: this.#applied.time,
      configuration: configurationAt(configurations, index),
    };
  }

  #onComplete(message: InstallSnapshot, hasFiles: boolean): void {
    const { snapshot } = message;
    this.#kept.add(snapshot.id);
    if (!hasFiles) this.#receivedId = snapshot.id;
    const size = sizeOf(this.#receiver.receivedBytes);
    this.#context.logger.info(
      `has received the snapshot up to entry ${snapshot.lastIncluded.index} (${size})`,
    );
    if (hasFiles || !this.#lostState.wants(message))
      return this.#context.report({ type: "message", message });
    // Not for the core: the sender need not be the leader.
    this.#requestedId = snapshot.id;
    this.#lostState.onComplete(snapshot);
  }

  #end(transfer: Transfer): void {
    if (transfer.sender === undefined) this.#onEnd(transfer, false);
    else transfer.sender.end(false);
  }

  #onEnd(transfer: Transfer, delivered: boolean): void {
    const { peer, request } = transfer;
    if (this.#transfers.get(peer) !== transfer) return;
    this.#transfers.delete(peer);
    if (transfer.sender?.needsRecords === true) this.#needRecords.add(peer);
    if (request === undefined) return;
    this.#context.report({ type: "snapshotSent", peer, id: request.snapshot.id, delivered });
  }

  #publish(type: "taken" | "restored", index: LogIndex): void {
    if (!snapshotChannel.hasSubscribers) return;
    snapshotChannel.publish({ member: this.#context.name, type, index });
  }

  #drop(id: string): void {
    const { extension, storage, track } = this.#context;
    track(storage.dropSnapshot(id));
    if (extension.files !== undefined) track(extension.files.drop(id));
  }

  /**
   * Returns the last index up to which the log can be compacted, at most `cut`. A follower needs the entries after its snapshot until it
   * has caught up. Without them, it would need one snapshot after another.
   */
  #keepFor({ leadership }: Readonly<RaftState>, cut: LogIndex): LogIndex {
    let last = cut;
    for (const [peer, { sender, logBytes }] of this.#latecomers) {
      const matchIndex = leadership?.progress.get(peer)?.matchIndex ?? Infinity;
      const size = Math.max(sender.sentBytes, this.#context.snapshot.everyBytes);
      const isTooLong = this.#taker.logBytes - logBytes > MAX_KEPT_SIZES * size;
      if (matchIndex >= cut || isTooLong) this.#latecomers.delete(peer);
      else last = Math.min(last, Math.max(sender.index, matchIndex));
    }
    return last;
  }
}

/** Number of election timeouts without a chunk after which the next member is asked. */
const PATIENCE = 2;

/** Number of requests for a state after which a repair gives up. */
const MAX_REQUESTS_OF_REPAIR = 20;

/**
 * Fetches a durable state from another member when this member has lost its own and the log no longer has all commands. Asks one member
 * after the other until one sends its state. In the meantime, this member votes and stores entries as usual, but applies nothing and
 * answers no clients. If it leads, it hands over the leadership.
 */
class LostState {
  readonly #context: NodeContext;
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

  constructor(context: NodeContext) {
    this.#context = context;
  }

  /** Explains what the member waits for, if its state is lost. */
  get waitingFor(): string | undefined {
    if (this.#minIndex === Infinity) return undefined;
    return "the state of this member is lost: another member must send it; if none has it, restore a backup";
  }

  /**
   * Resolves when a state at `minIndex` or later is staged in the storage, or with `undefined` after `stop`. Rejects with `RAFT_CORRUPT` if
   * no other member has such a state or can still reach it. If `sources` is given, asks only those members, and resolves with `undefined`
   * if none of them sends its state.
   */
  receive(
    minIndex: LogIndex,
    state: Readonly<RaftState>,
    sources: Sources | undefined,
  ): Promise<ReceivedState | undefined> {
    this.#sources = sources;
    this.#asked = 0;
    this.#hasReceivedChunk = false;
    this.#minIndex = minIndex;
    return new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
      this.#ask(state);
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
  onRequest(from: NodeId, state: Readonly<RaftState>): void {
    if (this.waitingFor === undefined || this.#sources !== undefined) return;
    const isNew = !this.#lostAt.has(from);
    this.#lostAt.set(from, this.#context.clock.now());
    // Tells the other member at once that this one has no state either, because this one may be about to stop.
    if (isNew) this.#request(from, state);
  }

  stop(): void {
    this.#end(undefined);
  }

  /** Asks the next member, unless the last one is sending its state. */
  #ask(state: Readonly<RaftState>): void {
    const { clock, logger, raft } = this.#context;
    if (
      this.#sources !== undefined &&
      this.#asked >= MAX_REQUESTS_OF_REPAIR &&
      !this.#hasReceivedChunk
    )
      return this.#end(undefined);
    const others = this.#sources === undefined ? this.#othersIn(state) : [...this.#sources.keys()];
    const patienceMs = PATIENCE * raft.electionTimeoutMs;
    // Within this time, a member that has lost its state asks every other member.
    const since = clock.now() - 2 * others.length * patienceMs;
    const isLost = (id: NodeId): boolean => (this.#lostAt.get(id) ?? -Infinity) >= since;
    if (
      this.#sources === undefined &&
      this.#asked >= others.length &&
      others.every((id) => isLost(id) || needsSnapshot(state, id))
    ) {
      const text = "no member has the current state any more, and the log lacks old commands";
      return this.#reject(new RaftError("RAFT_CORRUPT", `${text}: restore a backup`));
    }
    const to = others[this.#asked % others.length];
    if (to !== undefined && !this.#hasReceivedChunk) {
      if (this.#asked === 0 && this.#sources === undefined)
        logger.error(`waits: ${this.waitingFor}`);
      this.#asked += 1;
      this.#request(to, state);
    }
    this.#hasReceivedChunk = false;
    this.#timer = clock.setTimer(patienceMs, () => this.#ask(state));
  }

  /**
   * Asks a member for its state. Sends nothing until the current term is on disk, because the request contains the term; `#ask` retries
   * later.
   */
  #request(to: NodeId, state: Readonly<RaftState>): void {
    if (!isTermDurable(state)) return;
    const { raft, transport } = this.#context;
    const term = state.currentTerm;
    const type = this.#sources?.get(to) ?? "StateRequest";
    const repair = this.#sources !== undefined && { hasState: true };
    transport.send({ type, from: raft.id, to, term, minIndex: this.#minIndex, ...repair });
  }

  #end(received: ReceivedState | undefined): void {
    this.#timer?.cancel();
    this.#minIndex = Infinity;
    this.#resolve(received);
  }

  #othersIn(state: Readonly<RaftState>): readonly NodeId[] {
    const self = nameOf(this.#context.raft.id);
    return membersOf(configurationOf(state))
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
