/**
 * The complete snapshots in the storage. Each passes through these stages:
 *
 * ```
 *   taken or received --> staged --> switching --> current --> dropped
 *                           |                                    ^
 *                           +------- the core has refused it ----+
 * ```
 *
 * A snapshot that the state machine still needs is *pinned*, whatever its stage.
 */

import type { LogIndex } from "../../../core/types.ts";
import { RaftError, rejection } from "../../errors.ts";
import type { Storage } from "../../interfaces/storage.ts";
import type { Settings } from "../options.ts";
import type { SnapshotHost } from "./host.ts";

export class StoredSnapshots {
  /** `requested`: this member has asked for it, and has not restored it yet. `restoring`: the state machine is reading it. */
  pinned: { requested?: string | undefined; restoring?: string } = {};
  /** The snapshot with which a restart would begin. */
  current: string;
  #savedIndex: LogIndex;
  readonly #settings: Settings;
  readonly #node: SnapshotHost;
  /** The snapshots that the storage was asked to make current, oldest first. */
  readonly #switching: string[] = [];
  /** The snapshots in any stage. */
  readonly #all = new Set<string>();
  /** The snapshots that existed when the last repair ended. */
  #beforeRepair: readonly string[] = [];

  constructor(settings: Settings, node: SnapshotHost, current: string) {
    this.#settings = settings;
    this.#node = node;
    this.current = current;
    this.#savedIndex = node.state.snapshot.lastIncluded.index;
    this.#all.add(current);
  }

  /** A lower bound for the log index of `current`. */
  get savedIndex(): LogIndex {
    const { id, lastIncluded } = this.#node.state.snapshot;
    return (this.#savedIndex = this.current === id ? lastIncluded.index : this.#savedIndex);
  }

  /** Whether there is a snapshot besides the current one. */
  get hasOthers(): boolean {
    return this.#all.size > 1;
  }

  /** Whether the current snapshot includes `index`, and is on disk. */
  isSaved(index: LogIndex): boolean {
    const { id, lastIncluded } = this.#node.state.snapshot;
    return lastIncluded.index >= index && this.current === id;
  }

  /** Whether a snapshot from after the last repair is current on disk. For a durable state, such a snapshot follows a flush. */
  get isRepairSaved(): boolean {
    return !this.#beforeRepair.includes(this.current);
  }

  /** Call it when the snapshot is reported to the core. The core has then accepted or refused it before the next `dropUnused`. */
  onStaged(id: string): void {
    this.#all.add(id);
  }

  onSwitching(id: string): void {
    this.#switching.push(id);
    // The first snapshot of a cluster that is bootstrapped from a backup was neither taken nor received.
    this.#all.add(id);
  }

  /** Records that the snapshot `id` is now current on disk, which means that all earlier switches are done too. */
  onSwitched(id: string): void {
    // A later request may have been done first. Then `id` is no longer in the list, and nothing is removed.
    this.current =
      this.#switching.splice(0, this.#switching.indexOf(id) + 1).at(-1) ?? this.current;
  }

  onRepairEnded(): void {
    this.pinned.requested = undefined;
    this.#beforeRepair = [...this.#all];
  }

  /** Drops the snapshots that are no longer needed, and passes each to `onDropped`. */
  dropUnused(onDropped: (id: string) => void): void {
    const { requested, restoring } = this.pinned;
    const ofCore = this.#node.state.snapshot.id;
    for (const id of this.#all) {
      if ([ofCore, requested, restoring, this.current, ...this.#switching].includes(id)) continue;
      this.#all.delete(id);
      onDropped(id);
      if (id !== "") this.drop(id);
    }
  }

  /** Deletes the chunks or files of a snapshot, also of an incomplete one. */
  drop(id: string): void {
    const { hooks, storage } = this.#settings;
    this.#node.track(storage.dropSnapshot(id));
    if (hooks.files !== undefined) this.#node.track(hooks.files.drop(id));
  }
}

/** Reads the chunks of a snapshot. An empty state is stored as one empty chunk, which is left out here. */
export async function* storedChunks(
  storage: Storage,
  id: string,
  isStopped?: () => boolean,
  onFailure?: (cause: unknown) => void,
  progress?: { add(bytes: number): void },
): AsyncGenerator<Uint8Array> {
  for (let chunk = 0; ; chunk += 1) {
    let bytes: Uint8Array | undefined;
    try {
      if (isStopped?.() === true) throw rejection("RAFT_STOPPED", "this node has stopped");
      bytes = await storage.readChunk(id, chunk);
      if (bytes === undefined && chunk === 0) {
        const text = `snapshot ${id} has no content, because a durable state machine has kept it`;
        throw new RaftError("RAFT_CORRUPT", text);
      }
    } catch (cause) {
      onFailure?.(cause);
      throw cause;
    }
    if (bytes === undefined) return;
    progress?.add(bytes.length);
    // Some storages return buffers. A `restore` that relies on that must not fail with the others.
    if (bytes.length > 0) yield Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  }
}
