/**
 * Reads the log of a stopped member for operators. A member refuses to start with a damaged log, but this code reads everything that is
 * intact and reports the damage.
 */

import type { Entry, LogIndex } from "../../../core/types.ts";
import { codeOf, messageOf, storageFailure, type RaftError } from "../../errors.ts";
import type { Change, FoundRecord, SegmentHeader } from "./format.ts";
import { entriesIn, LogReader, recoverLog } from "./read-segments.ts";
import type { LogFolder } from "./folder.ts";
import { GUARD, Guard } from "./guard.ts";
import { LogState } from "./log-state.ts";
import { SLOT_BYTES, snapshotName, Snapshots } from "./snapshots.ts";

/** A damaged place in a file of a data folder. */
export interface Damage {
  /** Name of the file in the data folder. */
  readonly file: string;
  /** Position of the first damaged byte, or of the chunk that contains it. */
  readonly position: number;
  /** Says what is wrong. */
  readonly text: string;
}

/** The codes of errors that say nothing about the data, which another user or a later attempt can read. */
const NO_DAMAGE = new Set(["EACCES", "EPERM", "ERR_ACCESS_DENIED", "EMFILE", "ENFILE", "ENOMEM"]);

export class LogInspection {
  /** The state after the last intact record. If records are damaged, it lacks their changes. */
  readonly state: LogState = new LogState();
  /** Number of intact records. */
  records = 0;
  readonly damage: Damage[] = [];
  readonly #folder: LogFolder;
  readonly #reader = new LogReader({
    onRecord: (record) => this.#onRecord(record),
    onDamage: (error, file, position) => this.#onDamage(error, file, position),
  });

  /** Creates an inspection of `folder`, which must ignore all changes (see `readOnlyFolder`). */
  constructor(folder: LogFolder) {
    this.#folder = folder;
  }

  /** Reads all records. Rejects with `RAFT_FORMAT_VERSION` if another version of the library has written the log, and if a file may not be read. */
  async read(): Promise<void> {
    await this.#reader.read(this.#folder, await this.#folder.list());
  }

  /** The member and the cluster to which the log belongs. The texts are empty if no header is intact. */
  get header(): SegmentHeader {
    return (
      this.#reader.header ?? {
        number: 0,
        clusterName: "",
        name: "",
        storageId: "",
        stateMachine: "",
      }
    );
  }

  /** Reads the log again, and returns the intact entries among the first `limit` entries of the log at or after the index `from`. */
  async entries(from: LogIndex, limit: number): Promise<readonly Entry[]> {
    const { compacted, lastIndex } = this.state;
    const first = Math.max(from, compacted.index + 1);
    const last = Math.min(lastIndex, first + limit - 1);
    // Later entries with the same index replace earlier ones.
    const found = new Map<LogIndex, Entry>();
    const reader = new LogReader({
      onRecord: ({ changes }) => {
        for (const entry of entriesOf(changes))
          if (entry.index >= first && entry.index <= last) found.set(entry.index, entry);
      },
      onDamage: throwUnlessDamage,
    });
    await reader.read(this.#folder, await this.#folder.list());
    return [...found.values()].toSorted((a, b) => a.index - b.index);
  }

  /** Runs the checks of a member's startup, and reads the snapshot. Returns the error that would keep the member from starting, if any. */
  async verify(): Promise<RaftError | undefined> {
    const { clusterName, name, storageId, stateMachine } = this.header;
    const folder = this.#folder;
    const names = await folder.list();
    // The member would create a new log.
    if (this.#reader.header === undefined && !names.includes(GUARD)) return undefined;
    const snapshots = new Snapshots({
      folder,
      storageId,
      later: () => Promise.resolve(undefined as never),
    });
    try {
      const log = await recoverLog(folder, names, {
        clusterName,
        name,
        stateMachine,
        newStorageId: "",
      });
      await (await Guard.of(log, folder, names, "")).close();
      const { meta, chunks, number } = log.state.snapshot;
      await snapshots.open(log.state.snapshot, names);
      for (let chunk = 0; chunk < chunks; chunk += 1) {
        await snapshots
          .read(meta.id, chunk)
          .catch((error: unknown) =>
            this.#onDamage(error, snapshotName(number), chunk * SLOT_BYTES),
          );
      }
      return undefined;
    } catch (error) {
      throwUnlessDamage(error);
      return storageFailure(error, "cannot open the storage");
    } finally {
      await snapshots.close();
    }
  }

  /** Yields the chunks of the snapshot. */
  async *chunks(): AsyncGenerator<Uint8Array> {
    const [folder, { snapshot }] = [this.#folder, this.state];
    const snapshots = new Snapshots({
      folder,
      storageId: this.header.storageId,
      later: () => Promise.resolve(undefined as never),
    });
    try {
      await snapshots.open(snapshot, await folder.list());
      for (let chunk = 0; chunk < snapshot.chunks; chunk += 1)
        yield (await snapshots.read(snapshot.meta.id, chunk)) as Uint8Array;
    } finally {
      await snapshots.close();
    }
  }

  #onDamage(error: unknown, file: string, position: number): void {
    throwUnlessDamage(error);
    this.damage.push({ file, position, text: messageOf(error) });
  }

  #onRecord({ changes }: FoundRecord): void {
    const hasLost = this.damage.length > 0;
    this.records += 1;
    const [first] = entriesOf(changes);
    try {
      if (hasLost && first !== undefined) {
        // Makes room for the entries of this record, although earlier records are lost.
        this.state.apply([{ truncateFrom: first.index }], 0);
        this.state.lastIndex = first.index - 1;
      }
      this.state.apply(changes, 0);
    } catch (error) {
      // A change that relies on lost ones is left out.
      if (!hasLost) throw error;
    }
  }
}

function throwUnlessDamage(error: unknown): void {
  if (NO_DAMAGE.has(codeOf(error) ?? "")) throw error;
}

function entriesOf(changes: readonly Change[]): readonly Entry[] {
  return changes.flatMap(({ entries = [] }) => entries.flatMap(entriesIn));
}
