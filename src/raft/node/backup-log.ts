/**
 * The log entries in a backup. A survivor of a lost majority cannot apply the end of its log, which may not be committed, so it saves these
 * entries next to its state.
 *
 * They cannot become entries of the new cluster: its indexes are much higher, and commands refer to each other by index, as with sessions
 * and leases. So they stay in its first snapshot, and whichever state machine restores that snapshot applies them with their old indexes.
 */

import { crc32 } from "node:zlib";
import { decodeEntries, encodeEntries, EntryHeads } from "../codec/log-entries.ts";
import type { Entry, LogIndex } from "../../core/types.ts";
import { isRaftError, RaftError, rejection } from "../errors.ts";
import type { CapturedState, StateMachine } from "../interfaces/state-machine.ts";
import { MAX_CHUNK_BYTES, type Storage } from "../interfaces/storage.ts";
import type { ExtendedMachine } from "../interfaces/hooks/hooks.ts";
import { readOnce } from "../util/read-once.ts";

type Batches = AsyncIterable<readonly Entry[]> | Iterable<readonly Entry[]>;
type Content = Pick<CapturedState, "chunks" | "logBytes">;

const COMMANDS_PER_APPLY = 64;

/** Reads the entries after the index `after`, up to `to`. With `endsAtDamage`, an unreadable entry is the end instead of an error. */
export async function* entriesAfter(
  storage: Storage,
  after: LogIndex,
  to: LogIndex,
  { endsAtDamage = false } = {},
): AsyncGenerator<readonly Entry[]> {
  for (let [from, isNearDamage] = [after + 1, false]; from <= to;) {
    try {
      const range = { from, to: isNearDamage ? from : to, maxBytes: MAX_CHUNK_BYTES };
      const entries = await storage.readEntries(range);
      from += entries.length;
      yield entries;
    } catch (error) {
      if (!endsAtDamage || isRaftError(error, "RAFT_COMPACTED")) throw error;
      if (isNearDamage) return;
      isNearDamage = true;
    }
  }
}

/** Adds the entries that follow `captured.index`. Reads them twice, because their size comes first, and they may not fit into memory. */
export async function withEntries(
  captured: CapturedState,
  read: () => Batches,
): Promise<CapturedState> {
  let { index, time, logBytes = 0 } = captured;
  let expected = 0;
  for await (const entries of read()) {
    if (entries.some(({ term }) => term > captured.term)) throw logChanged();
    const bytes = encodeEntries(entries);
    ({ index, time } = entries.at(-1) ?? { index, time });
    logBytes += bytes.length;
    expected = crc32(bytes, expected);
  }
  const source = readerOf(captured.chunks);
  async function* joined(): AsyncGenerator<Uint8Array, void> {
    try {
      yield* source.take(captured.logBytes ?? 0);
      let checksum = 0;
      for await (const entries of read()) {
        const bytes = encodeEntries(entries);
        checksum = crc32(bytes, checksum);
        for (let at = 0; at < bytes.length;) yield bytes.subarray(at, (at += MAX_CHUNK_BYTES));
      }
      if (checksum !== expected) throw logChanged();
      yield* source.take(Infinity);
    } finally {
      await source.close();
    }
  }
  return { ...captured, index, time, logBytes, chunks: readOnce(joined(), source.close) };
}

/**
 * Restores the state of a backup, and applies the log entries in it. If it has any, `stateMachine` must be empty, and a durable one must be
 * open. If you use `withClients`, pass the `stateMachine` that it returns. Rejects with an error of the chunks or of the state machine.
 *
 * The entries are kept in memory during the restore, unless `again` yields the chunks of the backup a second time.
 */
export async function restoreBackup(
  stateMachine: StateMachine,
  { chunks, logBytes }: Content,
  again?: Content["chunks"],
): Promise<void> {
  if (!logBytes) return await stateMachine.restore(chunks);
  const [source, second] = [readerOf(chunks), again && readerOf(again)];
  try {
    const kept: Uint8Array[] = [];
    for await (const part of source.take(logBytes)) if (!second) kept.push(part);
    let stateIndex: LogIndex | undefined;
    for await (const entries of entriesIn(second?.take(logBytes) ?? kept)) {
      if (stateIndex === undefined) {
        stateIndex = (entries[0]?.index ?? 1) - 1;
        if (stateIndex === 0) for await (const _ of source.take(Infinity));
        else {
          await stateMachine.restore(source.take(Infinity));
          await stateMachine.durable?.flush(stateIndex, []);
        }
      }
      const commands = entries.filter((entry) => entry.kind === "command");
      for (let at = 0; at < commands.length; at += COMMANDS_PER_APPLY)
        await stateMachine.apply(commands.slice(at, at + COMMANDS_PER_APPLY));
    }
    (stateMachine as ExtendedMachine).raftHooks?.applying?.onBackupApplied?.();
  } finally {
    await Promise.all([source.close(), second?.close()]);
  }
}

/** Decodes entries that are split at any bytes. Yields no empty batch. */
async function* entriesIn(
  parts: Content["chunks"] | readonly Uint8Array[],
): AsyncGenerator<readonly Entry[]> {
  let rest = Buffer.alloc(0);
  for await (const part of parts) {
    rest = Buffer.concat([rest, part]);
    const heads = new EntryHeads(rest);
    while (heads.next());
    if (heads.end > 0) yield decodeEntries(rest.subarray(0, heads.end));
    rest = rest.subarray(heads.end);
  }
  if (rest.length > 0) throw new RaftError("RAFT_CORRUPT", "the backup has an incomplete entry");
}

/** Reads chunks in sections. `take` yields the next `size` bytes, or all others for `Infinity`. */
function readerOf(chunks: Content["chunks"]) {
  const steps = chunks[Symbol.asyncIterator]();
  let rest: Uint8Array = new Uint8Array(0);
  async function* take(size: number): AsyncGenerator<Uint8Array> {
    for (let left = size; left > 0;) {
      const step: IteratorResult<Uint8Array> =
        rest.length > 0 ? { value: rest } : await steps.next();
      if (step.done === true && size === Infinity) return;
      if (step.done === true) throw new RaftError("RAFT_CORRUPT", "the backup ends within its log");
      const part = step.value.subarray(0, left);
      rest = step.value.subarray(part.length);
      left -= part.length;
      yield part;
    }
  }
  return {
    take,
    close: async () => {
      await steps.return?.();
    },
  };
}

function logChanged(): RaftError {
  return rejection("RAFT_ABORTED", "the log of this member has changed: try again");
}
