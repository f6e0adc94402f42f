/** Captures the state of a running member for a backup. Only one backup runs at a time, because a captured state takes up memory. */

import { clusterUidOf } from "../../core/state.ts";
import type { LogIndex } from "../../core/types.ts";
import { RaftError, rejection } from "../errors.ts";
import type { CapturedState } from "../interfaces/state-machine.ts";
import { NO_QUERY, type Read } from "./reads.ts";
import { entriesAfter, withEntries } from "./backup-log.ts";
import { bytesOf } from "./snapshots/taker.ts";
import { inChunks } from "../interfaces/storage.ts";
import type { Settings } from "./options.ts";
import type { Host } from "../cluster/part.ts";
import type { Snapshots } from "./snapshots/snapshots.ts";

/** The rest of the node, as far as a backup needs it. */
interface BackupHost extends Pick<Host, "state" | "applier"> {
  readonly snapshots: Snapshots;
  readonly damage: { explains(error: unknown): boolean; errorFor(cause: unknown): RaftError };
  /** Submits a read that waits until `index` is applied. Without an index, the leader names it. */
  readForBackup(read: Read<never, unknown>, index: LogIndex | undefined): void;
}

export class Backups {
  readonly #settings: Settings;
  readonly #node: BackupHost;
  #last: BackupChunks | undefined;
  /** Whether a backup was requested and still waits for its linearizable read. */
  #isDue = false;

  constructor(settings: Settings, node: BackupHost) {
    this.#settings = settings;
    this.#node = node;
  }

  /** Implements `RaftNode.capture`. */
  capture(isLocal: boolean): Promise<CapturedState> {
    const { state, snapshots } = this.#node;
    return new Promise((resolve, reject) => {
      if (this.#isDue || this.#last?.hasEnded === false)
        throw rejection("RAFT_OVERLOADED", "this member already has a backup in progress");
      this.#isDue = true;
      // A read without a query completes while the state machine is current and idle.
      const completed = (_: number, index: LogIndex): void => {
        const { stateMachineName } = this.#settings;
        const chunks = new BackupChunks(this.#settings, this.#node);
        this.#last = chunks;
        this.#isDue = false;
        // After a restart, a durable state can be ahead of the entries that were applied.
        const time = Math.max(
          snapshots.applied.time,
          index > state.lastApplied ? state.log.lastTime : 0,
        );
        const moment = { clusterUid: clusterUidOf(state), index, term: state.currentTerm, time };
        const captured = { stateMachine: stateMachineName, ...moment, chunks };
        // A state from another member can be ahead of the commit index. The entries of this log may then not belong to it.
        resolve(isLocal && index <= state.commitIndex ? this.#withLog(captured) : captured);
      };
      const failed = (_: number, error: RaftError): void => {
        this.#isDue = false;
        reject(error);
      };
      const read = { query: NO_QUERY, handler: { completed, failed }, requestId: 0 } as const;
      this.#node.readForBackup(read, isLocal ? state.commitIndex : undefined);
    });
  }

  /** Adds the rest of the log. It can have acknowledged writes, because a member learns late of a commit, and forgets it in a restart. */
  async #withLog(captured: CapturedState & { chunks: BackupChunks }): Promise<CapturedState> {
    const { durableIndex } = this.#node.state.log;
    try {
      return await withEntries(captured, () =>
        entriesAfter(this.#settings.storage, captured.index, durableIndex, { endsAtDamage: true }),
      );
    } catch (error) {
      await captured.chunks.return();
      throw error;
    }
  }

  /** Makes the backup in progress fail, because the state machine restores another state or the node stops. */
  interrupt(): void {
    if (this.#last !== undefined) this.#last.isInterrupted = true;
  }
}

/** The chunks of a backup. The state is captured at once, although the chunks are read later. */
class BackupChunks implements AsyncIterableIterator<Uint8Array> {
  /** Whether the last chunk was read, or reading has failed or was given up. */
  hasEnded = false;
  /** If this is set, `next` rejects. */
  isInterrupted = false;
  readonly #chunks: AsyncGenerator<Uint8Array>;
  readonly #damage: BackupHost["damage"];
  #first: Promise<IteratorResult<Uint8Array>> | undefined;

  constructor({ stateMachine }: Settings, { applier, damage }: BackupHost) {
    this.#damage = damage;
    this.#chunks = inChunks(bytesOf(stateMachine));
    this.#first = applier.capture(() => this.#chunks.next());
    // The error is thrown by `next`. Until then, it must not count as an unhandled rejection.
    this.#first.catch(() => undefined);
  }

  async next(): Promise<IteratorResult<Uint8Array>> {
    const step = this.#first ?? this.#chunks.next();
    this.#first = undefined;
    try {
      const result = await step;
      if (this.isInterrupted) {
        throw new RaftError("RAFT_ABORTED", "the member has stopped or has received a newer state");
      }
      if (result.done !== true) return result;
    } catch (error) {
      await this.return();
      throw this.#damage.explains(error) ? this.#damage.errorFor(error) : error;
    }
    return await this.return();
  }

  async return(): Promise<IteratorResult<Uint8Array>> {
    this.hasEnded = true;
    // A user's generator may throw if it is interrupted.
    await this.#chunks.return(undefined).catch(() => undefined);
    return { done: true, value: undefined };
  }

  [Symbol.asyncIterator](): this {
    return this;
  }
}
