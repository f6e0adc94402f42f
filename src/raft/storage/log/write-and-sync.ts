/**
 * Makes the changes of the log durable, one record at a time. Changes that wait in the meantime become the next record, so they share
 * one sync. `LogFile.write` resolves only after that sync.
 */

import { RaftError, storageFailure } from "../../errors.ts";
import type { Guard } from "./guard.ts";
import type { LogState } from "./log-state.ts";
import type { Segments } from "./segments.ts";
import { systemClock } from "../../interfaces/clock.ts";
import { syncChannel } from "../../util/diagnostics-channels.ts";
import { encodeRecord, entriesOffset, VERSION, type Change } from "./format.ts";

/** Maximum size in bytes of the buffer that records reuse. It grows to the longest one so far. */
const MAX_BUFFER_BYTES = 1024 * 1024;

/** Maximum number of records that are written before the guard file is updated. */
const MAX_LAG = 256;

export interface WriterContext {
  /** Name of the member, for monitoring. */
  readonly member: string;
  readonly state: LogState;
  readonly segments: Segments;
  readonly guard: Guard;
}

/** The writer ends with the first failure. Nothing is repeated: after a failed sync it is unknown what is on the disk. */
export class Writer {
  readonly #context: WriterContext;
  #buffer: Buffer = Buffer.alloc(0);
  /** The changes of the next record. */
  readonly #changes: Change[] = [];
  /** Resolves when the changes in `#changes` are durable. */
  #next: Promise<void> | undefined;
  /** Settles when the last scheduled record has been written or has failed. */
  #last: Promise<void> = Promise.resolve();
  /** The reason why no more changes are accepted, if there is one. */
  failure: RaftError | undefined;
  /** Number of the last durable record. */
  number: number;

  constructor(context: WriterContext, number: number) {
    this.#context = context;
    this.number = number;
  }

  /** Resolves when the change and all earlier ones are durable. */
  add(change: Change): Promise<void> {
    this.#changes.push(change);
    const write = (): Promise<void> => this.#write();
    this.#next ??= this.#last = this.#last.then(write, write);
    return this.#next;
  }

  /** Waits for all changes. */
  async close(): Promise<void> {
    await this.#last.catch(() => undefined);
    if (this.failure === undefined) await this.#context.guard.save(this.number);
  }

  /** Rejects all waiting and later changes. Returns `error` as a `RaftError`, for the failed call to throw. */
  fail(error: unknown): RaftError {
    const cause = storageFailure(error, "a write failed");
    const message = `the storage does not write after an earlier failure: ${cause.message}`;
    this.failure ??= new RaftError("RAFT_STORAGE_FAILED", message, { cause });
    return cause;
  }

  /** Writes a record with all changes that were added since the last one. */
  async #write(): Promise<void> {
    this.#next = undefined;
    const changes = this.#changes.splice(0);
    if (this.failure !== undefined) throw this.failure;
    try {
      await this.#append(changes);
    } catch (error) {
      throw this.fail(error);
    }
  }

  async #append(changes: readonly Change[]): Promise<void> {
    const { member, state, segments, guard } = this.#context;
    const { places, checkpoint } = state;
    const former = segments.current;
    let segment = former;
    // Segments that this record makes unnecessary are kept until the next record, in case this one gets damaged.
    const neededFrom = places.count === 0 ? (segment?.base ?? 0) : places.at(0).address;
    const number = this.number + 1;
    let record = encodeRecord(this.#buffer, number, changes);
    if (segment?.version !== VERSION || segment.end + record.length > segment.size) {
      record = encodeRecord(this.#buffer, number, [{ checkpoint }, ...changes]);
      segment = await segments.advance(record.length);
    }
    if (record.length > this.#buffer.length && record.length <= MAX_BUFFER_BYTES)
      this.#buffer = record;
    state.apply(changes, segment.base + segment.end + entriesOffset(record));
    const startedAt = systemClock.now();
    await segments.append(segment, record);
    if (syncChannel.hasSubscribers) {
      const durationMs = systemClock.now() - startedAt;
      syncChannel.publish({ member, durationMs, bytes: record.length });
    }
    this.number = number;
    segments.retire(neededFrom);
    segments.prepare();

    // Save the guard now if other members will rely on this record, or if it begins a segment. The loss of such a record must be noticed.
    const { currentTerm, votedFor, promiseMs } = state.hardState;
    const isUrgent =
      segment !== former ||
      currentTerm !== checkpoint.hardState.currentTerm ||
      votedFor !== checkpoint.hardState.votedFor ||
      promiseMs > checkpoint.hardState.promiseMs ||
      changes.some(({ bootstrap }) => bootstrap !== undefined);
    if (isUrgent || number - guard.number >= MAX_LAG) await guard.save(number);
  }
}
