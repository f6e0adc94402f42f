/** A storage that keeps the log, the vote and snapshots in files of its own. `docs/reference/data-folder.md` shows these files. */

import type { BootstrapRecord } from "../../../core/bootstrap.ts";
import type { Entry, Write } from "../../../core/types.ts";
import { isRaftError, RaftError, storageFailure } from "../../errors.ts";
import {
  MAX_CHUNK_BYTES,
  type DiskUsage,
  type EntryRange,
  type OpenedStorage,
  type WatermarkFile,
  type Storage,
  type StorageIdentity,
} from "../../interfaces/storage.ts";
import { stretchesOf } from "../../codec/log-entries.ts";
import { alreadyOpened, assertContract } from "../checks.ts";
import { DiskMeter, type SpaceSettings } from "./disk-meter.ts";
import { readEntries, recoverLog } from "./read-segments.ts";
import { UNFINISHED_NAME, type LogFolder } from "./folder.ts";
import { sizeOf, VERSION } from "./format.ts";
import { Guard } from "./guard.ts";
import { Segments, verifyLogVersion } from "./segments.ts";
import { Snapshots } from "./snapshots.ts";
import { Writer, type WriterContext } from "./write-and-sync.ts";

/** The parts of an open storage. */
interface Session extends WriterContext {
  readonly snapshots: Snapshots;
  readonly writer: Writer;
}

/** Implements `Storage` on the files of a folder. Belongs to one node, and can be opened once. */
export class LogStorage implements Storage {
  readonly #folder: LogFolder;
  readonly #settings: SpaceSettings;
  /** Resolves when `open` has succeeded or failed. */
  #opening: Promise<unknown> | undefined;
  /** Everything that must be closed, in the order in which it was opened. */
  readonly #parts: { close(): Promise<void> }[] = [];
  #session: Session | undefined;
  /** Number of the last write. */
  #sequence = 0;
  #meter: DiskMeter | undefined;
  #closing: Promise<void> | undefined;

  /** Creates a storage in `folder`. The storage opens and closes the folder itself. */
  constructor(folder: LogFolder, settings: SpaceSettings) {
    this.#folder = folder;
    this.#settings = settings;
  }

  get diskUsage(): DiskUsage | undefined {
    return this.#meter?.usage;
  }

  async open(identity: StorageIdentity): Promise<OpenedStorage> {
    if (this.#opening !== undefined || this.#closing !== undefined) throw alreadyOpened();
    const opening = this.#open(identity);
    this.#opening = opening.catch(() => undefined);
    try {
      const opened = await opening;
      this.#usable();
      return opened;
    } catch (error) {
      // The first error is more important than one of `close`.
      await this.close().catch(() => undefined);
      throw storageFailure(error, "cannot open the storage");
    }
  }

  async write(write: Write): Promise<void> {
    const { writer, snapshots } = this.#usable();
    const { sequence, truncateFrom, snapshot: meta, compactTo, hardState } = write;
    const expected = this.#sequence + 1;
    assertContract(sequence === expected, `expected write ${expected}, got write ${sequence}`);
    this.#sequence = sequence;
    const snapshot = meta && snapshots.switchTo(meta);
    const entries = stretchesOf(write.entries);
    this.#meter?.onWritten(sizeOf(entries));
    await writer.add({ truncateFrom, snapshot, entries, compactTo, hardState });
    if (meta !== undefined) snapshots.onSwitched(meta);
    // Compacted segments are only removed after the next record. If space is short, write an empty one, because an idle member would write none.
    // If that fails, the next write reports it.
    const isUrgent = compactTo !== undefined && this.#meter?.isNear === true;
    if (isUrgent && this.#closing === undefined) writer.add({}).catch(() => undefined);
  }

  async readEntries(range: EntryRange): Promise<readonly Entry[]> {
    const { segments, state } = this.#usable();
    return await readEntries(segments, state, range);
  }

  async stageChunk(id: string, chunk: number, bytes: Uint8Array): Promise<void> {
    assertContract(
      bytes.length <= MAX_CHUNK_BYTES,
      `a chunk must have at most ${MAX_CHUNK_BYTES} bytes, got ${bytes.length}`,
    );
    const { snapshots, writer } = this.#usable();
    this.#meter?.onWritten(bytes.length);
    await snapshots.stage(id, chunk, bytes).catch((error: unknown) => {
      throw isRaftError(error, "RAFT_NO_SPACE") ? error : writer.fail(error);
    });
  }

  async readChunk(id: string, chunk: number): Promise<Uint8Array | undefined> {
    return await this.#usable().snapshots.read(id, chunk);
  }

  snapshotBytes(id: string): number {
    return this.#usable().snapshots.bytesOf(id);
  }

  async dropSnapshot(id: string): Promise<void> {
    this.#usable().snapshots.drop(id);
  }

  async recordBootstrap(bootstrap: BootstrapRecord): Promise<void> {
    await this.#usable().writer.add({ bootstrap });
  }

  watermark(): WatermarkFile | undefined {
    return this.#folder.watermark?.();
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #open(identity: StorageIdentity): Promise<OpenedStorage> {
    const folder = this.#folder;
    this.#parts.push(folder);
    await folder.open();
    // A killed process may have changed names that are not durable yet.
    await folder.sync();
    const names = await folder.list();
    await verifyLogVersion(folder, names);
    for (const name of names) if (UNFINISHED_NAME.test(name)) await folder.remove(name);
    if (folder.gauge !== undefined) {
      this.#meter = new DiskMeter(identity.name, folder, folder.gauge, this.#settings);
      this.#parts.push(this.#meter);
      await this.#meter.open();
    }

    const log = await recoverLog(folder, names, identity);
    const { state, number } = log;
    // The guard comes first, because a log without a guard counts as damaged.
    const guard = await Guard.of(log, folder, names, identity.newStorageId);
    const { storageId } = guard;
    const { clusterName, name, stateMachine } = identity;
    const segmentBytes = (): number => (this.#meter ?? this.#settings).segmentBytes;
    const isShort = (): boolean => this.#meter?.isNear === true;
    const header = { clusterName, name, storageId, stateMachine };
    const settings = { segmentBytes, isShort, log: header };
    const segments = new Segments(folder, settings, log.segments);
    const later = segments.later.bind(segments);
    const snapshots = new Snapshots({ folder, storageId, later });
    const context = { member: name, state, segments, guard };
    const writer = new Writer(context, number);
    // The parts close in reverse order. `segments` closes before `snapshots`, because it waits for the file operations of both.
    this.#parts.push(guard, snapshots, segments, writer);
    this.#session = { ...context, snapshots, writer };

    await snapshots.open(state.snapshot, names);
    // A new log gets a record without changes, so that the guard shows if the whole log is lost.
    // So does a log of an earlier version: the record begins a segment, which makes the former build refuse the folder.
    if (segments.current?.version !== VERSION) await writer.add({});
    await guard.save(writer.number);
    const measured = { sizes: () => snapshots.sizes, onMeasured: () => segments.onMeasured() };
    if (this.#meter !== undefined) await this.#meter.start(measured);
    const stored = await state.storedState((range) => readEntries(segments, state, range));
    return { state: stored, storageId, bootstrap: state.bootstrap };
  }

  /** Closes everything, beginning with the last part, and then rejects with the first error. */
  async #close(): Promise<void> {
    await this.#opening;
    const failures: unknown[] = [];
    for (const part of this.#parts.toReversed())
      await part.close().catch((error: unknown) => failures.push(error));
    if (failures.length > 0) throw storageFailure(failures[0], "cannot close the storage");
  }

  #usable(): Session {
    if (this.#closing !== undefined) throw new RaftError("RAFT_STOPPED", "the storage is closed");
    const session = this.#session;
    assertContract(session !== undefined, "it is not open");
    if (session.writer.failure !== undefined) throw session.writer.failure;
    return session;
  }
}
