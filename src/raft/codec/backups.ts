/**
 * The bytes of a backup: a stream of blocks, each with a checksum. The first block describes the backup, the others contain the state,
 * and an empty block ends the stream.
 */

import type { Backup } from "../interfaces/state-machine.ts";
import { encodeBlocks } from "./blocks.ts";
import { encode } from "./msgpack.ts";

export const FORMAT = "quorate-backup";
export const VERSION = 14;

/** Encodes a backup as a stream of bytes in the backup file format, for a pipe or an upload. */
export function encodeBackup(backup: Backup): AsyncIterable<Uint8Array> {
  return encodeBlocks(bodiesOf(backup));
}

async function* bodiesOf(backup: Backup): AsyncGenerator<Uint8Array> {
  const { createdAt, index, term, time, stateMachine, clusterUid, logBytes = 0, chunks } = backup;
  yield encode([FORMAT, VERSION, createdAt, index, term, time, stateMachine, clusterUid, logBytes]);
  for await (const chunk of chunks) if (chunk.length > 0) yield chunk;
  yield new Uint8Array();
}
