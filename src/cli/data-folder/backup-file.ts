/**
 * The file of a backup: blocks, each with a checksum. The first block describes the backup, the others contain the state, and
 * an empty block ends the file.
 *
 * ```
 * 0        4                8
 * | length | crc32 (32 bit) | bytes |      a block; integers are big-endian
 * ```
 *
 * A checksum covers its block and the checksum before it. So a missing, repeated or moved block is noticed, too.
 */

import { open, rename, rm, stat } from "node:fs/promises";
import type { FileHandle } from "node:fs/promises";
import { dirname, resolve } from "node:path";
import { crc32 } from "node:zlib";
import { RaftError, storageFailure } from "../../errors.ts";
import type { CapturedState } from "../../interfaces/state-machine.ts";
import { arrayFrom, decode, encode, naturalFrom, stringFrom } from "../../codec/msgpack.ts";
import { PRIVATE_FILE, syncFolder } from "../../util/folders.ts";

const FORMAT = "quorate-backup";
const VERSION = 3;
const HEADER_BYTES = 8;

/** Larger blocks are never written. A larger length means that the file is damaged or is not a backup. */
const MAX_BLOCK_BYTES = 16 * 1024 * 1024;

/** The content of a backup file. */
export interface Backup extends CapturedState {
  /** When the backup was made, in milliseconds since 1970. */
  readonly createdAt: number;
}

/**
 * Writes a backup to a temporary file, which gets its name when it is complete. Returns its size in bytes. Rejects with
 * `RAFT_STORAGE_FAILED` or an error of the backup. The temporary file is deleted then.
 */
export async function writeBackup(
  path: string,
  { createdAt, index, term, time, stateMachine, chunks }: Backup,
  { force }: { readonly force: boolean },
): Promise<number> {
  const temporary = `${path}.${process.pid}.incomplete`;
  try {
    const file = await open(temporary, "w", PRIVATE_FILE);
    let size = 0;
    try {
      let checksum = 0;
      const write = async (bytes: Uint8Array): Promise<void> => {
        const header = Buffer.alloc(HEADER_BYTES);
        header.writeUInt32BE(bytes.length);
        checksum = checksumOf(header, bytes, checksum);
        header.writeUInt32BE(checksum, 4);
        await file.appendFile(Buffer.concat([header, bytes]));
        size += HEADER_BYTES + bytes.length;
      };
      await write(encode([FORMAT, VERSION, createdAt, index, term, time, stateMachine]));
      for await (const chunk of chunks) if (chunk.length > 0) await write(chunk);
      await write(new Uint8Array());
      await file.sync();
    } finally {
      await file.close();
    }
    if (!force) await assertAbsent(path);
    await rename(temporary, path);
    await syncFolder(dirname(resolve(path)));
    return size;
  } catch (error) {
    await rm(temporary, { force: true });
    throw storageFailure(error, "cannot write the backup");
  }
}

/** Rejects with `RAFT_INVALID_OPTION` if there is a file at `path`. */
export async function assertAbsent(path: string): Promise<void> {
  const exists = await stat(path).then(
    () => true,
    () => false,
  );
  if (exists)
    throw new RaftError("RAFT_INVALID_OPTION", `${path} exists: use --force to replace it`);
}

/**
 * Checks the whole file and returns its content, which is read again with the chunks. Rejects with `RAFT_CORRUPT` if the file is
 * incomplete or damaged, with `RAFT_FORMAT_VERSION`, or with `RAFT_STORAGE_FAILED` if it cannot be read.
 */
export async function readBackup(path: string): Promise<Backup> {
  let header: readonly unknown[] | undefined;
  for await (const bytes of blocksIn(path)) header ??= headerFrom(path, bytes);
  if (header === undefined) throw damaged(path, "it has no description");
  const [createdAt, index, term, time] = header.slice(0, 4).map(naturalFrom) as [
    number,
    number,
    number,
    number,
  ];
  const stateMachine = stringFrom(header[4]);
  return { createdAt, index, term, time, stateMachine, chunks: chunksIn(path) };
}

function headerFrom(path: string, bytes: Uint8Array): readonly unknown[] {
  const [format, version, ...fields] = arrayFrom(decode(bytes));
  if (format !== FORMAT) throw damaged(path, "it is not a backup");
  if (version === VERSION && fields.length === 5) return fields;
  const problem = `has version ${String(version)} of the format, expected version ${VERSION}`;
  throw new RaftError("RAFT_FORMAT_VERSION", `the backup ${path} ${problem}`);
}

async function* chunksIn(path: string): AsyncGenerator<Uint8Array> {
  let isHeader = true;
  for await (const bytes of blocksIn(path)) {
    if (!isHeader) yield bytes;
    isHeader = false;
  }
}

/** Yields the blocks of a file and verifies them, without the last one, which is empty. */
async function* blocksIn(path: string): AsyncGenerator<Uint8Array> {
  let file: FileHandle | undefined;
  try {
    file = await open(path, "r");
    let checksum = 0;
    let position = 0;
    for (;;) {
      const header = await read(file, position, HEADER_BYTES);
      if (header.length < HEADER_BYTES) throw damaged(path, `it ends at byte ${position}`);
      const length = header.readUInt32BE();
      if (length > MAX_BLOCK_BYTES) throw damaged(path, `wrong length at byte ${position}`);
      const bytes = await read(file, position + HEADER_BYTES, length);
      if (bytes.length < length)
        throw damaged(path, `it ends within the block at byte ${position}`);
      checksum = checksumOf(header, bytes, checksum);
      if (header.readUInt32BE(4) !== checksum) {
        throw damaged(path, `wrong checksum of the block at byte ${position}`);
      }
      position += HEADER_BYTES + length;
      if (length === 0) break;
      yield bytes;
    }
    const rest = await read(file, position, 1);
    if (rest.length > 0) throw damaged(path, `it continues after its end at byte ${position}`);
  } catch (error) {
    throw storageFailure(error, "cannot read the backup");
  } finally {
    await file?.close();
  }
}

/** Reads `length` bytes, or fewer at the end of the file. */
async function read(file: FileHandle, position: number, length: number): Promise<Buffer> {
  const buffer = Buffer.allocUnsafe(length);
  let size = 0;
  while (size < length) {
    const { bytesRead } = await file.read(buffer, size, length - size, position + size);
    if (bytesRead === 0) break;
    size += bytesRead;
  }
  return buffer.subarray(0, size);
}

/** Returns the checksum of a block with this header. `former` is that of the block before it. */
function checksumOf(header: Uint8Array, bytes: Uint8Array, former: number): number {
  const checksum = crc32(header.subarray(0, 4), former);
  // Without bytes, zlib can return 0 instead of the former checksum.
  return bytes.length === 0 ? checksum : crc32(bytes, checksum);
}

function damaged(path: string, problem: string): RaftError {
  return new RaftError("RAFT_CORRUPT", `the backup ${path} is incomplete or damaged: ${problem}`);
}
