/**
 * Reads a damaged LevelDB database without LevelDB (see its `doc/impl.md`, and `level-check.ts` for the blocks).
 *
 * To iterate over it would be simpler. But a damaged key hides the records after it, brings back an older value of its own record, and can
 * abort the process. So each file is read on its own, the oldest first, and its changes are written to a new database.
 */

import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { codeOf } from "../../raft/errors.ts";
import { isIntact } from "../../tables/database.ts";
import * as format from "../../tables/leveldb/level-check.ts";
import { isLog } from "../../tables/leveldb/level-database.ts";
import { filesIn, LevelTableStore, OLD_DATABASE } from "../../tables/leveldb/level.ts";
import type { TableChange } from "../../tables/records.ts";
import { rename, rm } from "../../raft/util/folders.ts";

/** The keys from `first` to `last`. In a damaged block, records can be missing or old. */
export interface KeyGap {
  readonly first: string;
  readonly last: string;
}

const { Blocks, checksumOf, Cursor, expect, TAG_BYTES, TRAILER_BYTES } = format;

const LENGTH_FLIPS = [0, ...Array.from({ length: 16 }, (_, bit) => 1 << bit)];

/**
 * Replaces a damaged database by one that LevelDB can read, in which a damaged record still has a wrong checksum. Resolves with the damaged
 * blocks, or with `undefined` if it has changed nothing: the database is intact, or its list of files is lost. `isForced` also
 * rewrites an intact one, whose filters may still be damaged.
 */
export async function salvage(
  path: string,
  isForced = false,
): Promise<readonly KeyGap[] | undefined> {
  const isAside = (await filesIn(join(path, OLD_DATABASE))).some(isLog);
  const folder = isAside ? join(path, OLD_DATABASE) : path;
  const check = new Reader();
  try {
    for (const _ of check.changesIn(folder));
  } catch (error) {
    if (error instanceof RangeError || codeOf(error) === "ENOENT") return undefined;
    throw error;
  }
  if (!check.isDamaged && !isAside && !isForced) return undefined;
  const store = new LevelTableStore(`${path}.new`);
  await store.open({ isNew: true });
  try {
    for (const changes of new Reader().changesIn(folder))
      await store.batch(changes, { sync: false });
  } finally {
    await store.close();
  }
  await rm(path, { recursive: true });
  await rename(`${path}.new`, path);
  return check.gaps;
}

class Reader {
  isDamaged = false;
  readonly gaps: KeyGap[] = [];

  /** Yields the changes of each file. A later change of a key replaces an earlier one. */
  *changesIn(folder: string): Generator<readonly TableChange[]> {
    const read = (name: string): Buffer => readFileSync(join(folder, name));
    const names = readdirSync(folder).toSorted();
    const current = names.includes("CURRENT") && read("CURRENT").toString().trimEnd();
    const manifests = names.filter((name) => name.startsWith("MANIFEST"));
    const manifest = manifests.find((name) => name === current) ?? manifests.at(-1);
    expect(manifest !== undefined);
    this.isDamaged ||= manifest !== current;
    const { tables, firstLog } = this.#listIn(read(manifest as string));
    const logs = names.filter((name) => isLog(name) && parseInt(name) >= firstLog);
    // The manifest's first log must exist. If not, the manifest has lost records, so tables could be missing without a reported gap.
    expect(logs.some((name) => parseInt(name) === firstLog));
    for (const table of tables) {
      const name = `${String(table.number).padStart(6, "0")}.ldb`;
      const changes: TableChange[] = [];
      this.#orGap(table, () => {
        expect(names.includes(name));
        this.#readTable(read(name), table, changes);
      });
      // A table has the newest change of a key first.
      yield changes.toReversed();
    }
    for (const name of logs.toSorted((left, right) => parseInt(left) - parseInt(right)))
      for (const batch of this.#recordsIn(read(name))) {
        const changes: TableChange[] = [];
        // A batch begins with its sequence number and its number of changes.
        for (const cursor = new Cursor(batch.subarray(12)); cursor.at < cursor.bytes.length;) {
          const [isPut, key] = [cursor.number() === 1, cursor.slice()];
          changes.push(this.#change(key, isPut ? cursor.slice() : undefined));
        }
        yield changes;
      }
  }

  /** Returns the table files of a manifest, the oldest first. The tags are those of LevelDB's `version_edit.cc`. */
  #listIn(manifest: Buffer) {
    const tables = new Map<number, KeyGap & { readonly level: number; readonly number: number }>();
    let firstLog = 0;
    for (const edit of this.#recordsIn(manifest))
      for (const cursor = new Cursor(edit); cursor.at < edit.length;) {
        const tag = cursor.number();
        const value = tag === 1 ? cursor.slice().length : cursor.number();
        if (tag === 2) firstLog = value;
        if (tag === 5) cursor.slice();
        if (tag === 6) tables.delete(cursor.number());
        if (tag !== 7) continue;
        const { start: number } = cursor.place();
        const [first, last] = [textOf(cursor.slice()), textOf(cursor.slice())];
        tables.set(number, { level: value, number, first, last });
      }
    const sorted = [...tables.values()].toSorted(
      (a, b) => b.level - a.level || a.number - b.number,
    );
    return { tables: sorted, firstLog };
  }

  /** Yields the records of a log or a manifest, up to the first unreadable one. */
  *#recordsIn(file: Buffer): Generator<Buffer> {
    const { PAGE_BYTES, RECORD_HEADER_BYTES } = format;
    const parts: Buffer[] = [];
    for (let at = 0; at + RECORD_HEADER_BYTES <= file.length;) {
      const [checksum, length] = [file.readUInt32LE(at), file.readUInt16LE(at + 4)];
      const typedOf = (size: number) =>
        file.subarray(at + RECORD_HEADER_BYTES - 1, at + RECORD_HEADER_BYTES + size);
      // The checksum does not cover the length, in which a bit can flip, too.
      const size =
        LENGTH_FLIPS.map((flip) => length ^ flip).find(
          (each) => checksumOf(typedOf(each), typedOf(each).length) === checksum,
        ) ?? length;
      const [typed, end] = [typedOf(size), at + RECORD_HEADER_BYTES + size];
      this.isDamaged ||= size !== length;
      if (end > file.length || !this.#correct(typed, checksum)) return;
      parts.push(typed.subarray(1));
      // The type 1 is a whole record, and 4 is the last part of one.
      if (typed[0] === 1 || typed[0] === 4) yield Buffer.concat(parts.splice(0));
      const left = PAGE_BYTES - (end % PAGE_BYTES);
      at = left < RECORD_HEADER_BYTES ? end + left : end;
    }
  }

  #readTable(file: Buffer, keys: KeyGap, changes: TableChange[]): void {
    const blockAt = ({ start, size }: format.Place): readonly [block: Buffer, isRight: boolean] => {
      const block = file.subarray(start, start + size + TRAILER_BYTES);
      const covered = block.subarray(0, size + 1);
      const isRight = this.#correct(covered, block.readUInt32LE(size + 1));
      // The intact records of a damaged block are still useful.
      block.writeUInt32LE(checksumOf(covered, size + 1), size + 1);
      return [block, isRight];
    };
    const footer = new Cursor(file.subarray(-format.FOOTER_BYTES));
    const [filters, named] = [footer.place(), footer.place()];
    // The footer has no checksum. But the index lies between the list of filters and the footer.
    const end = file.length - format.FOOTER_BYTES - TRAILER_BYTES;
    const fits = named.start + named.size === end;
    const start = fits ? named.start : filters.start + filters.size + TRAILER_BYTES;
    this.isDamaged ||= !fits || file.readBigUInt64LE(file.length - 8) !== format.MAGIC;
    const [index, isIndexRight] = blockAt({ start, size: end - start });
    expect(isIndexRight);
    const blocks = new Blocks();
    let { first } = keys;
    // The index has an upper limit of the keys of each block.
    new Blocks().entriesIn(index, (limit, place) => {
      const gap = { first, last: covers(keys, textOf(limit)) ? textOf(limit) : keys.last };
      first = gap.last;
      this.#orGap(gap, () => {
        const [block, isRight] = blockAt(new Cursor(place).place());
        blocks.entriesIn(block, (tagged, value) => {
          const key = tagged.subarray(0, -TAG_BYTES);
          const change = this.#change(key, tagged[key.length] === 0 ? undefined : value);
          // From a damaged block, take only values whose key is in its range. A deletion has no checksum, and its damaged key could hit another record.
          if (isRight || (change[1] !== undefined && covers(gap, change[0]))) changes.push(change);
        });
        expect(isRight);
      });
    });
  }

  #change(key: Buffer, value: Buffer | undefined): TableChange {
    this.isDamaged ||= value !== undefined && !isIntact(key, value);
    return [key.toString(), value && Buffer.from(value)];
  }

  #orGap({ first, last }: KeyGap, read: () => void): void {
    try {
      read();
    } catch (error) {
      if (!(error instanceof RangeError)) throw error;
      this.isDamaged = true;
      this.gaps.push({ first, last });
    }
  }

  /** Returns whether the bytes fit their checksum. If one bit has flipped, the checksum shows which, and this method flips it back. */
  #correct(bytes: Buffer, stored: number): boolean {
    const actual = checksumOf(bytes, bytes.length);
    if (actual === stored) return true;
    this.isDamaged = true;
    const flips = actual ^ stored;
    if ((flips & (flips - 1)) === 0) return true;
    const difference = unmasked(actual) ^ unmasked(stored);
    for (let bit = 8 * bytes.length - 1, effect = 1; bit >= 0; bit -= 1) {
      effect = (effect >>> 1) ^ (effect & 1 ? 0x82f63b78 : 0);
      if (effect !== difference) continue;
      bytes[bit >>> 3] = (bytes[bit >>> 3] as number) ^ (1 << (bit & 7));
      return true;
    }
    return false;
  }
}

/** Compares like LevelDB, by bytes. */
export function covers({ first, last }: KeyGap, key: string): boolean {
  const bytes = Buffer.from(key);
  return bytes.compare(Buffer.from(first)) >= 0 && bytes.compare(Buffer.from(last)) <= 0;
}

function textOf(tagged: Buffer): string {
  return tagged.subarray(0, -TAG_BYTES).toString();
}

function unmasked(checksum: number): number {
  const rotated = checksum - 0xa282ead8;
  return (rotated >>> 17) | (rotated << 15);
}
