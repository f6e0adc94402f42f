/**
 * The log entries in a backup. A survivor of a lost majority cannot apply the end of its log, which may not be committed, so it saves these
 * entries next to its state.
 *
 * They cannot become entries of the new cluster: its indexes are much higher, and commands refer to each other by index, as with sessions
 * and leases. So they stay in its first snapshot, and whichever machine restores that snapshot applies them with their old indexes.
 */

import { decodeEntries, encodeEntries } from "../codec/log-entries.ts";
import type { Entry, LogIndex } from "../core/types.ts";
import { RaftError } from "../errors.ts";
import type { CapturedState, StateMachine } from "../interfaces/state-machine.ts";
import { MAX_CHUNK_BYTES } from "../interfaces/storage.ts";
import type { Storage } from "../interfaces/storage.ts";

type Content = Pick<CapturedState, "chunks" | "logBytes">;

/** The id of a first snapshot ends with this text and its `logBytes`, so that storages need not know about them. */
export const LOG_MARK = "-log";

const COMMANDS_PER_APPLY = 64;

export function logBytesOf(snapshotId: string): number {
  return Number(snapshotId.split(LOG_MARK)[1] ?? 0);
}

/** Reads the entries after the index `after`, up to `to`. The snapshot policy bounds their size. */
export async function entriesAfter(
  storage: Storage,
  after: LogIndex,
  to: LogIndex,
): Promise<readonly Entry[]> {
  const entries: Entry[] = [];
  while (after + entries.length < to) {
    const range = { from: after + entries.length + 1, to, maxBytes: MAX_CHUNK_BYTES };
    for (const entry of await storage.readEntries(range)) entries.push(entry);
  }
  return entries;
}

/** Adds the entries that follow `captured.index`. */
export async function withEntries<State extends CapturedState>(
  captured: State,
  entries: readonly Entry[],
): Promise<State> {
  const [former, state] = await split(captured);
  const log = Buffer.concat([former, encodeEntries(entries)]);
  const { index, time } = entries.at(-1) ?? captured;
  return { ...captured, index, time, logBytes: log.length, chunks: prepend(log, state) };
}

/**
 * Restores the state of a backup, and applies the log entries in it. If it has any, `machine` must be empty, and a durable one must be
 * open. If you use `withClients`, pass the `stateMachine` that it returns. Rejects with an error of the chunks or of the machine.
 */
export async function restoreBackup(
  machine: Pick<StateMachine, "restore" | "apply" | "durable">,
  backup: Content,
): Promise<void> {
  if (!backup.logBytes) return await machine.restore(backup.chunks);
  const [log, state] = await split(backup);
  const entries = decodeEntries(log);
  const stateIndex = (entries[0]?.index ?? 1) - 1;
  if (stateIndex === 0) for await (const _ of state);
  else {
    await machine.restore(state);
    await machine.durable?.flush(stateIndex, []);
  }
  const commands = entries.filter((entry) => entry.kind === "command");
  for (let at = 0; at < commands.length; at += COMMANDS_PER_APPLY)
    await machine.apply(commands.slice(at, at + COMMANDS_PER_APPLY));
}

async function split({
  chunks,
  logBytes = 0,
}: Content): Promise<[log: Uint8Array, state: AsyncIterable<Uint8Array>]> {
  const rest = chunks[Symbol.asyncIterator]();
  const parts: Uint8Array[] = [];
  for (let size = 0; size < logBytes;) {
    const step = await rest.next();
    if (step.done === true) throw new RaftError("RAFT_CORRUPT", "the backup ends within its log");
    parts.push(step.value);
    size += step.value.length;
  }
  const head = Buffer.concat(parts);
  const state = prepend(head.subarray(logBytes), { [Symbol.asyncIterator]: () => rest });
  return [head.subarray(0, logBytes), state];
}

/** Not a generator, which would leave `chunks` open if the reader stops before it reaches them. */
function prepend(head: Uint8Array, chunks: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> {
  const rest = chunks[Symbol.asyncIterator]();
  let at = 0;
  const all: AsyncIterator<Uint8Array> = {
    next: async () =>
      at < head.length ? { value: head.subarray(at, (at += MAX_CHUNK_BYTES)) } : await rest.next(),
    return: async () => (await rest.return?.()) ?? { done: true, value: undefined },
  };
  return { [Symbol.asyncIterator]: () => all };
}
