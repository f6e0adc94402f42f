/**
 * The guard is a file that detects lost writes. It holds the number of a record that is known to have been durable.
 *
 * A damaged last record looks like a write that a crash has interrupted, so it is dropped at startup. The guard shows whether that record
 * had been acknowledged. The guard is saved from time to time, and always before acknowledging the first record of a segment or a record
 * with a new term, vote or bootstrap record. So it is normal for the guard to be behind the log. If the guard is ahead of the log, the log
 * has lost data.
 *
 * The file has two slots, which are written in turn. If a crash interrupts a write, the other slot still has the previous number. A slot is
 * a block with [storage id, number].
 */

import { arrayFrom, decode, encode, naturalFrom, stringFrom } from "../../codec/msgpack.ts";
import { verify } from "../checks.ts";
import { bodyIn, encodeBlock } from "../../codec/blocks.ts";
import { publish, UNFINISHED, withFile, type LogFile, type LogFolder } from "./folder.ts";
import type { RecoveredLog } from "./read-segments.ts";

export const GUARD = "guard";
/** Size of a slot in bytes. It is at least one disk sector, so writing one slot never touches the other slot. */
const SLOT_BYTES = 4096;

export class Guard {
  /** Identifies the log to which the guard belongs. */
  readonly storageId: string;
  /** Number of the last record that is known to be durable, or 0 if the log is new. */
  number: number;
  readonly #file: LogFile;
  /** File position of the slot that holds `number`. */
  #position: number;

  private constructor(file: LogFile, storageId: string, number: number, position: number) {
    this.#file = file;
    this.storageId = storageId;
    this.number = number;
    this.#position = position;
  }

  /**
   * Opens the guard of a log, or creates it if the log is new. `names` are the files in the folder. Throws `RAFT_CORRUPT` if the guard
   * is damaged, or if it shows that the log has lost data.
   */
  static async of(
    { header, number: last }: RecoveredLog,
    folder: LogFolder,
    names: readonly string[],
    newStorageId: string,
  ): Promise<Guard> {
    if (!names.includes(GUARD)) {
      verify(header === undefined, "the log has data, but the file guard is missing");
      await folder.create(`${GUARD}${UNFINISHED}`, 2 * SLOT_BYTES);
      await publish(folder, GUARD, encodeSlot(newStorageId, 0));
    }
    const bytes = await withFile(folder, GUARD, (file) => file.read(0, file.size));
    const [first, second] = [slotAt(bytes, 0), slotAt(bytes, SLOT_BYTES)];
    const isFirst = (first?.number ?? -1) > (second?.number ?? -1);
    const newest = isFirst ? first : second;
    verify(newest !== undefined, "the file guard is damaged");
    const { storageId, number } = newest;
    verify(
      header === undefined || header.storageId === storageId,
      "the file guard belongs to another log",
    );
    verify(
      number <= last,
      `the log has lost acknowledged writes: it ends at record ${last}, but record ${number} was durable`,
    );
    const position = isFirst ? 0 : SLOT_BYTES;
    // Written again, because it may only be in the cache. The next save overwrites the other slot.
    await withFile(folder, GUARD, (file) => file.write(encodeSlot(storageId, number), position));
    return new Guard(await folder.openFile(GUARD), storageId, number, position);
  }

  /** Saves the number of a durable record, if it is new. Must not be called again before it has resolved. */
  async save(number: number): Promise<void> {
    if (number === this.number) return;
    const position = SLOT_BYTES - this.#position;
    await this.#file.write(encodeSlot(this.storageId, number), position);
    this.#position = position;
    this.number = number;
  }

  async close(): Promise<void> {
    await this.#file.close();
  }
}

function encodeSlot(storageId: string, number: number): Uint8Array {
  return encodeBlock(encode([storageId, number]));
}

/** Decodes the slot at `position`. Returns `undefined` if the slot is damaged or was never written. */
function slotAt(bytes: Uint8Array, position: number) {
  const body = bodyIn(bytes.subarray(position, position + SLOT_BYTES));
  if (body === undefined) return undefined;
  const [storageId, number] = arrayFrom(decode(body));
  return { storageId: stringFrom(storageId), number: naturalFrom(number) };
}
