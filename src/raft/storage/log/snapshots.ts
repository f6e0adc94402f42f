/**
 * The snapshots of a log. Each one has a file with its chunks, which are blocks at fixed distances. A record in the log makes a snapshot
 * the current one, and all other snapshot files are removed at startup.
 */

import type { SnapshotMeta } from "../../../core/types.ts";
import { codeOf, rejection } from "../../errors.ts";
import { MAX_CHUNK_BYTES } from "../../interfaces/storage.ts";
import { assertContract, verify } from "../checks.ts";
import { BLOCK_HEADER_BYTES, bodyIn, encodeBlock } from "../../codec/blocks.ts";
import type { SnapshotMark } from "./format.ts";
import type { SnapshotSizes } from "./disk-meter.ts";
import type { LogFile, LogFolder } from "./folder.ts";

const NAME = /^log\/snapshot-(\d+)$/;
/** Distance between the starts of two chunks in bytes. */
export const SLOT_BYTES: number = BLOCK_HEADER_BYTES + MAX_CHUNK_BYTES;

interface StoredSnapshot {
  /** Number of its file. */
  readonly number: number;
  /** Number of durable chunks. */
  chunks: number;
  /** The snapshot's file, which stays open until the snapshot is dropped. `undefined` until the file exists. */
  file: LogFile | undefined;
}

export interface SnapshotSettings {
  readonly folder: LogFolder;
  readonly storageId: string;
  /** Runs a file operation after all earlier operations have ended. */
  readonly later: <Value>(change: () => Promise<Value>) => Promise<Value>;
}

export class Snapshots {
  readonly #settings: SnapshotSettings;
  readonly #stored = new Map<string, StoredSnapshot>();
  #nextNumber = 1;
  /** Id of the snapshot that is current once all writes have ended. */
  #current = "";
  /** Id of the snapshot that is current on the disk. */
  #onDisk = "";

  constructor(settings: SnapshotSettings) {
    this.#settings = settings;
  }

  get sizes(): SnapshotSizes {
    let chunks = 0;
    for (const snapshot of this.#stored.values()) chunks += snapshot.chunks;
    const current = this.#stored.get(this.#current)?.chunks ?? 0;
    return { current: current * SLOT_BYTES, others: (chunks - current) * SLOT_BYTES };
  }

  bytesOf(id: string): number {
    return (this.#stored.get(id)?.chunks ?? 0) * MAX_CHUNK_BYTES;
  }

  /** Finds the current snapshot and removes all others. Throws `RAFT_CORRUPT` if its file is missing. */
  async open({ number, chunks, meta }: SnapshotMark, names: readonly string[]): Promise<void> {
    const { folder } = this.#settings;
    this.#current = meta.id;
    this.#onDisk = meta.id;
    const numbers = names.map((name) => Number(NAME.exec(name)?.[1] ?? 0));
    this.#nextNumber = Math.max(number, ...numbers) + 1;
    for (const other of numbers)
      if (other !== 0 && other !== number) await folder.remove(snapshotName(other));
    if (number === 0) return;
    verify(names.includes(snapshotName(number)), `the file of snapshot "${meta.id}" is missing`);
    const file = await folder.openFile(snapshotName(number));
    this.#stored.set(meta.id, { number, chunks, file });
  }

  /** Adds a chunk to a snapshot. Resolves when it is durable. Chunk 0 begins the snapshot anew. Rejects with `RAFT_NO_SPACE`. */
  async stage(id: string, chunk: number, bytes: Uint8Array): Promise<void> {
    const { folder, later } = this.#settings;
    assertContract(id !== this.#current, `cannot stage snapshot "${id}": it is the current one`);
    if (chunk === 0) {
      this.#forget(id);
      const number = this.#nextNumber;
      this.#stored.set(id, { number, chunks: 0, file: undefined });
      this.#nextNumber += 1;
    }
    const snapshot = this.#stored.get(id);
    assertContract(
      snapshot?.chunks === chunk,
      `chunk ${chunk} of snapshot "${id}" does not follow a durable chunk`,
    );
    const name = snapshotName(snapshot.number);
    const encoded = encodeBlock(bytes, this.#placeOf(snapshot.number, chunk));
    // Nothing depends on this file yet, so a lack of room must not fail the later operations.
    const fits = await later(async () => {
      if (chunk === 0) {
        if (!(await hasRoomFor(folder.create(name, 0)))) return false;
        await folder.sync();
        snapshot.file = await folder.openFile(name);
      }
      return await hasRoomFor(snapshot.file?.write(encoded, chunk * SLOT_BYTES));
    });
    if (!fits) throw rejection("RAFT_NO_SPACE", "the disk has no room for a snapshot");
    snapshot.chunks = chunk + 1;
  }

  /** Returns a chunk, or `undefined` if the snapshot does not have it. */
  async read(id: string, chunk: number): Promise<Uint8Array | undefined> {
    const snapshot = this.#stored.get(id);
    if (snapshot === undefined || chunk >= snapshot.chunks) return undefined;
    const { number, file } = snapshot;
    try {
      const encoded = await file?.read(chunk * SLOT_BYTES, SLOT_BYTES);
      const bytes = encoded && bodyIn(encoded, this.#placeOf(number, chunk));
      verify(
        bytes !== undefined,
        `chunk ${chunk} of the snapshot in ${snapshotName(number)} is damaged`,
      );
      return bytes;
    } catch (error) {
      // The snapshot was dropped in the meantime.
      if (this.#stored.get(id) !== snapshot) return undefined;
      throw error;
    }
  }

  /** Makes a snapshot the current one. It has no chunks if it was never staged. */
  switchTo(meta: SnapshotMeta): SnapshotMark {
    const snapshot = this.#stored.get(meta.id);
    this.#current = meta.id;
    return { meta, number: snapshot?.number ?? 0, chunks: snapshot?.chunks ?? 0 };
  }

  /** Records that this snapshot is now current on the disk. Must be called when its log record is durable. */
  onSwitched(meta: SnapshotMeta): void {
    this.#onDisk = meta.id;
  }

  /** Removes a snapshot that is not current. */
  drop(id: string): void {
    assertContract(
      id !== this.#current && id !== this.#onDisk,
      `cannot drop snapshot "${id}": it is the current one`,
    );
    this.#forget(id);
  }

  /** Closes all files. */
  async close(): Promise<void> {
    for (const { file } of this.#stored.values()) await file?.close();
  }

  #forget(id: string): void {
    const { folder, later } = this.#settings;
    const snapshot = this.#stored.get(id);
    if (snapshot === undefined) return;
    this.#stored.delete(id);
    void later(async () => {
      await snapshot.file?.close();
      await folder.remove(snapshotName(snapshot.number));
    });
  }

  #placeOf(snapshot: number, chunk: number): string {
    return `${this.#settings.storageId} ${snapshot} ${chunk}`;
  }
}

async function hasRoomFor(write: Promise<unknown> | undefined): Promise<boolean> {
  try {
    await write;
    return true;
  } catch (error) {
    if (codeOf(error) === "ENOSPC" || codeOf(error) === "EDQUOT") return false;
    throw error;
  }
}

export function snapshotName(number: number): string {
  return `log/snapshot-${number}`;
}
