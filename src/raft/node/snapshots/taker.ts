/**
 * Takes snapshots according to the policy, while later commands are applied (section 7). The state is captured
 * immediately and staged chunk by chunk. When the last chunk is durable, the core switches to the snapshot and compacts
 * the log. A durable state machine is only asked to flush its state, and the snapshot has no chunks.
 */

import { assert } from "../../../core/assert.ts";
import type { Input } from "../../../core/ready.ts";
import type { Entry, LogIndex } from "../../../core/types.ts";
import { isRaftError } from "../../errors.ts";
import type { DurableState, StateMachine } from "../../interfaces/state-machine.ts";
import { ENTRY_HEADER_BYTES } from "../../codec/log-entries.ts";
import { snapshotId } from "../../cluster/first-snapshot.ts";
import { isFull } from "../../cluster/disk-space.ts";
import type { Settings, SnapshotPolicy } from "../options.ts";
import { atLimit } from "../../util/bounds.ts";
import { applyError } from "../failures.ts";
import type { SnapshotHost } from "./host.ts";
import { inChunks } from "../../interfaces/storage.ts";
import { restAfter } from "../../util/rest.ts";

/**
 * After a large snapshot, the next one is taken when the log has grown by four times its size. So snapshots are
 * at most a fifth of all written bytes (thesis 5.1.2, expansion factor).
 */
const EXPANSION_FACTOR = 4;

/**
 * Each flush of a durable state is due at a random fraction of the limits, between this value and 1. If all members flushed at the same
 * time, no majority could write at full speed.
 */
const MIN_FLUSH_SHARE = 0.5;

/**
 * Maximum time in milliseconds between two flushes of a durable state: normally, and when space is low. Deletes are too small to reach the
 * size limits, but free no space until a flush or snapshot. A state in memory must be written in full, so its timer (`URGENT_SNAPSHOT_MS`)
 * applies only when the disk is full. All three times apply only if there are new entries and the storage measures its disk.
 */
const FLUSH_MS = 40_000;
const URGENT_FLUSH_MS = 1000;
const URGENT_SNAPSHOT_MS = 5000;

/** A snapshot that the state machine asks for waits for the rest after the last one. */
const REST = { factor: 10 };

type SnapshotTaken = Extract<Input, { readonly type: "snapshotTaken" }>;

/** A snapshot in progress. */
interface Taking {
  /** Becomes false when the snapshot is abandoned. */
  isWanted: boolean;
}

/**
 * Yields the state at `index` in chunks. The state machine must be idle when the first chunk is requested, because it captures its state then.
 * Later commands are applied while the other chunks are read.
 *
 * Ends early when `isWanted` returns false, so the caller must check that before it uses a chunk. An
 * error of the state machine becomes `RAFT_APPLY_FAILED`, or is ignored if the snapshot is no longer wanted. If the snapshot
 * meets damage, `abandon` must make it unwanted.
 */
export function snapshotChunks(
  machine: Pick<StateMachine, "snapshot" | "durable">,
  index: LogIndex,
  { isWanted, abandon }: { readonly isWanted: () => boolean; readonly abandon: () => void },
  maxBytes?: number,
): AsyncGenerator<Uint8Array, void> {
  async function* whileWanted(): AsyncGenerator<Uint8Array> {
    try {
      for await (const bytes of bytesOf(machine)) {
        if (!isWanted()) return;
        yield bytes;
      }
    } catch (cause) {
      const isDamage = isRaftError(cause, "RAFT_CORRUPT") && machine.durable?.damage?.();
      if (isDamage) abandon();
      if (isWanted())
        throw applyError(`the state machine cannot take a snapshot at ${index}`, cause);
    }
  }
  return inChunks(whileWanted(), maxBytes);
}

/** Yields the output of `machine.snapshot()`. Throws a `TypeError` for a value that is not a `Uint8Array`. */
export async function* bytesOf(
  machine: Pick<StateMachine, "snapshot">,
): AsyncGenerator<Uint8Array> {
  for await (const bytes of machine.snapshot()) {
    // Other values may have no length. They would be ignored, and the log would be compacted although the snapshot is
    // incomplete.
    if (!(bytes instanceof Uint8Array)) {
      const kind = Object.prototype.toString.call(bytes).slice("[object ".length, -1);
      throw new TypeError(`snapshot() must yield Uint8Array, got ${kind}: encode it first`);
    }
    yield bytes;
  }
}

export class SnapshotTaker {
  /** Whether a snapshot is due, whatever the policy says. */
  isForced = false;
  readonly #settings: Settings;
  readonly #node: SnapshotHost;
  readonly #marks: LogMarks;
  /** Position of the last snapshot that was taken or restored. */
  #taken: Mark = { index: 0, bytes: 0 };
  /** Size in bytes of the last snapshot that this node has taken. */
  #size = 0;
  /** Fraction of the limits at which the next flush is due. See `MIN_FLUSH_SHARE`. */
  #flushShare: number;
  /** The snapshot that is being taken. */
  #taking: Taking | undefined;
  /** The flush in progress. If it fails, no other flush may follow, because its changes are lost. */
  flushing: Promise<unknown> | undefined;
  #stopped = false;
  /** When the last snapshot has ended, and whether it was abandoned because the disk had no room. */
  #endedAt: number;
  #lackedRoom = false;
  #tookMs = 0;

  constructor(settings: Settings, node: SnapshotHost) {
    this.#settings = settings;
    this.#node = node;
    this.#marks = new LogMarks(settings.snapshot);
    this.#flushShare = this.#randomShare();
    this.#endedAt = settings.clock.now();
  }

  /**
   * Abandons the current snapshot, because a snapshot of the leader replaces the state. Errors of `snapshot` are
   * ignored then.
   */
  onReplacing(): void {
    if (this.#taking !== undefined) this.#taking.isWanted = false;
  }

  onRestored(index: LogIndex): void {
    this.#marks.restart(index);
    this.#taken = this.#marks.end;
  }

  /**
   * A promise for the running flush if further commands must wait for it, otherwise `undefined`. Without this pause, a slow disk could fill
   * the memory.
   */
  get pause(): Promise<unknown> | undefined {
    const { durable } = this.#settings.stateMachine;
    if (durable === undefined || this.flushing === undefined) return undefined;
    const bytes = Math.max(this.#commandBytes, this.#unflushedBytes(durable));
    const { unflushedBytes } = this.#settings.bounds;
    return atLimit("unflushedBytes", bytes > unflushedBytes) ? this.flushing : undefined;
  }

  /** Whether a snapshot is being taken, or the disk had no room for the last one. */
  get activity(): "saving" | "refused" | undefined {
    if (this.#taking !== undefined) return "saving";
    return this.#lackedRoom ? "refused" : undefined;
  }

  /** Abandons the current snapshot, if there is one. */
  stop(): void {
    this.#stopped = true;
    this.onReplacing();
  }

  /** Counts applied entries. */
  onApplied(entries: readonly Entry[]): void {
    for (const entry of entries) this.#marks.add(entry);
  }

  /**
   * Takes a snapshot if one is due. `last` is the last applied entry. Resolves with the input for the core, or with `undefined` if
   * the snapshot was abandoned. `compactTo` returns the last index that compaction may remove, at most the given one.
   */
  takeIfDue(
    last: Pick<Entry, "index" | "time">,
    stateIndex: LogIndex,
    compactTo: (cut: LogIndex) => LogIndex,
  ): Promise<SnapshotTaken | undefined> | undefined {
    // A durable state can be ahead of these entries after a restart. A new member has no cluster to name in a snapshot yet.
    const isPossible =
      last.index >= Math.max(1, stateIndex) && this.#taking === undefined && this.#isPossible();
    const isDue = isPossible && (this.#isUrgent() || this.#isPeriodic());
    if (!isDue) return undefined;
    assert(last.index === stateIndex, "a snapshot has the index of the state that it saves");
    return this.#take(last, compactTo(this.#cut()));
  }

  /**
   * Returns the index up to which to compact. If space is low, the log keeps fewer old entries, but keeps those that a follower needs next.
   */
  #cut(): LogIndex {
    const { space } = this.#node.parts;
    const { supervised } = this.#settings.hooks;
    // A new member may lack the versions before the last switch, so it must get a snapshot instead of their entries.
    const usual = Math.max(this.#marks.cut(), supervised?.snapshotThrough ?? 0);
    if (!space.isMeasured) return usual;
    return Math.max(usual, Math.min(this.#marks.within(space.logBytes), space.slowestIndex));
  }

  /** Whether a snapshot is due in order to free disk space. */
  #savesSpace(entries: number): boolean {
    const { space } = this.#node.parts;
    if (!space.isMeasured) return false;
    const bytes = this.#commandBytes + entries * ENTRY_HEADER_BYTES;
    if (bytes >= this.#flushShare * space.logBytes) return true;
    if (this.#settings.stateMachine.durable === undefined)
      return isFull(space.level) && this.#ageMs >= URGENT_SNAPSHOT_MS;
    return this.#ageMs >= this.#flushShare * (space.level === "ok" ? FLUSH_MS : URGENT_FLUSH_MS);
  }

  get #ageMs(): number {
    return this.#settings.clock.now() - this.#endedAt;
  }

  /** Size in bytes of all entries so far. Only differences are meaningful. */
  get logBytes(): number {
    const { index, bytes } = this.#marks.end;
    return bytes + index * ENTRY_HEADER_BYTES;
  }

  /** Size of the commands since the last snapshot. */
  get #commandBytes(): number {
    return this.#marks.end.bytes - this.#taken.bytes;
  }

  /** Size of the changes that a durable state keeps in memory. */
  #unflushedBytes(durable: DurableState): number {
    return durable.unflushedBytes?.(this.#commandBytes) ?? this.#commandBytes;
  }

  #randomShare(): number {
    return MIN_FLUSH_SHARE + (1 - MIN_FLUSH_SHARE) * this.#settings.random();
  }

  #isPossible(): boolean {
    if (this.#node.damage.halt !== undefined) return false;
    // Returns early without new entries, because each turn calls this, even one that only answers reads.
    if (this.#marks.end.index === this.#taken.index && !this.isForced) return false;
    if (this.#lackedRoom && this.#ageMs < URGENT_SNAPSHOT_MS) return false;
    return this.#settings.hooks.supervised?.isUnconfirmed !== true;
  }

  /** Whether a snapshot is due whatever the size of the log: it is forced, the disk is short, or the state machine asks for it. */
  #isUrgent(): boolean {
    const { index } = this.#taken;
    if (this.isForced || this.#savesSpace(this.#marks.end.index - index)) return true;
    const { snapshotThrough = 0 } = this.#settings.hooks.supervised ?? {};
    return snapshotThrough > index && this.#ageMs >= restAfter(this.#tookMs, REST);
  }

  #isPeriodic(): boolean {
    const { snapshot, stateMachine, bounds } = this.#settings;
    const entries = this.#marks.end.index - this.#taken.index;
    const bytes = this.#commandBytes;
    const { durable } = stateMachine;
    const share = durable === undefined ? 1 : this.#flushShare;
    const isLong =
      atLimit("everyEntries", entries >= share * snapshot.everyEntries) ||
      atLimit("everyBytes", bytes >= share * snapshot.everyBytes);
    if (durable !== undefined) {
      const isLarge = this.#unflushedBytes(durable) >= share * bounds.flushBytes;
      return isLong || atLimit("flushBytes", isLarge) || bytes >= share * bounds.unflushedBytes;
    }
    if (!isLong || !atLimit("smallSnapshotBytes", this.#size > bounds.smallSnapshotBytes))
      return isLong;
    // Includes the headers of the entries, because commands without payload make the log grow, too.
    return bytes + entries * ENTRY_HEADER_BYTES >= EXPANSION_FACTOR * this.#size;
  }

  async #take(
    { index, time }: Pick<Entry, "index" | "time">,
    compactTo: LogIndex,
  ): Promise<SnapshotTaken | undefined> {
    const [former, wasForced] = [this.#taken, this.isForced];
    this.#taken = this.#marks.end;
    this.#lackedRoom = false;
    this.isForced = false;
    const { stateMachine, storage, clock } = this.#settings;
    const { space } = this.#node.parts;
    const id = snapshotId(index, this.#settings);
    const startedAt = clock.now();
    const taking = { isWanted: true };
    this.#taking = taking;
    try {
      if (stateMachine.durable !== undefined) {
        this.#flushShare = this.#randomShare();
        await (this.flushing = this.#node.applier.flushAt(index));
        return taking.isWanted ? { type: "snapshotTaken", id, index, time, compactTo } : undefined;
      }
      let chunk = 0;
      let size = 0;
      const abandon = (): void => {
        if (!taking.isWanted) return;
        taking.isWanted = false;
        this.#taken = former;
        this.isForced ||= wasForced;
      };
      const wish = { isWanted: () => taking.isWanted, abandon };
      // The first step captures the state before any other command is applied.
      for await (const bytes of snapshotChunks(stateMachine, index, wish)) {
        this.#lackedRoom =
          taking.isWanted && !(await space.stage(id, chunk++, bytes, "a snapshot"));
        if (this.#lackedRoom) abandon();
        if (!taking.isWanted) break;
        size += bytes.length;
      }
      if (!taking.isWanted) {
        // If the node is stopping, the storage deletes the staged chunks when it is opened again.
        if (!this.#stopped) await storage.dropSnapshot(id);
        return undefined;
      }
      this.#size = size;
    } finally {
      this.#taking = undefined;
      this.flushing = undefined;
      this.#endedAt = clock.now();
      this.#tookMs = this.#endedAt - startedAt;
    }
    return { type: "snapshotTaken", id, index, time, compactTo };
  }
}

/** A mark is set after this many entries, or after an eighth of `keepBytes`, whichever comes first. */
const ENTRIES_PER_MARK = 64;
const MARKS_PER_TAIL = 8;

/** Obsolete marks are not removed while there are fewer marks than this. */
const FEW_MARKS = 64;

/** A position in the log. */
interface Mark {
  readonly index: LogIndex;
  /** Bytes of all commands up to `index` that were applied since the node started. */
  readonly bytes: number;
}

/** Remembers how many bytes the log had at some of its indexes, so that compaction can keep a tail of a given size. */
export class LogMarks {
  readonly #policy: Pick<SnapshotPolicy, "keepEntries" | "keepBytes">;
  /** Index of the last applied entry. */
  #index: LogIndex = 0;
  #bytes = 0;
  #newest: Mark = { index: 0, bytes: 0 };
  /** The marks in ascending order. The last mark is `#newest`. */
  #marks: Mark[] = [this.#newest];
  /** Obsolete marks are removed once there are more than this many. */
  #limit = FEW_MARKS;

  constructor(policy: Pick<SnapshotPolicy, "keepEntries" | "keepBytes">) {
    this.#policy = policy;
  }

  /** Position of the last applied entry. */
  get end(): Mark {
    return { index: this.#index, bytes: this.#bytes };
  }

  /** Number of marks. */
  get size(): number {
    return this.#marks.length;
  }

  /** Discards all marks, because the log starts again after `index`. */
  restart(index: LogIndex): void {
    this.#index = index;
    this.#marks = [];
    this.#mark();
  }

  /** Counts the next applied entry. */
  add(entry: Entry): void {
    this.#index = entry.index;
    if (entry.kind === "command") this.#bytes += entry.payload.length;
    const { index, bytes } = this.#newest;
    const step = this.#policy.keepBytes / MARKS_PER_TAIL;
    if (this.#index - index < ENTRIES_PER_MARK && this.#bytes - bytes <= step) return;
    this.#mark();
    if (this.#marks.length > this.#limit) this.#forget();
  }

  /**
   * Index up to which the log can be compacted. The entries after it stay for followers that are slightly behind: at most
   * `keepEntries` entries and `keepBytes` bytes.
   */
  cut(): LogIndex {
    this.#forget();
    const byBytes = this.#marks[0]?.index ?? this.#index;
    const byEntries = this.#index - this.#policy.keepEntries;
    return atLimit("keepEntries", byEntries > byBytes) ? byEntries : byBytes;
  }

  /** The lowest index after which the log has at most about `maxBytes`, including the headers of its entries. */
  within(maxBytes: number): LogIndex {
    const sizeAfter = ({ index, bytes }: Mark): number =>
      this.#bytes - bytes + (this.#index - index) * ENTRY_HEADER_BYTES;
    return this.#marks.find((mark) => sizeAfter(mark) <= maxBytes)?.index ?? this.#index;
  }

  #mark(): void {
    this.#newest = this.end;
    this.#marks.push(this.#newest);
  }

  /** Removes the marks that `cut` can no longer return. */
  #forget(): void {
    const minIndex = this.#index - this.#policy.keepEntries;
    const minBytes = this.#bytes - this.#policy.keepBytes;
    const first = this.#marks.findIndex(({ bytes }, at) => {
      const next = this.#marks[at + 1]?.index ?? Infinity;
      return next > minIndex && !atLimit("keepBytes", bytes < minBytes);
    });
    this.#marks.splice(0, first);
    this.#limit = FEW_MARKS + 2 * this.#marks.length;
  }
}
