/** The command that records the time of a backup in the log, so that every member knows it, also after a restart. */

import { rejection } from "../../raft/errors.ts";
import type { Run } from "../../raft/interfaces/hooks/runner.ts";
import { MARK, NOT_JSON } from "./commands.ts";
import { bufferOf, entriesOf } from "./entries.ts";

/** `createdAt` is in milliseconds since 1970. */
export function backupNoteOf(createdAt: number): Uint8Array {
  return Buffer.from(`${MARK.backup}${createdAt}`);
}

/** Returns the payload. Throws `RAFT_INVALID_COMMAND`, or `RAFT_UNSUPPORTED` if the log takes no runs yet. */
export function checkBackupNote(payload: Uint8Array, logsRuns: boolean): Uint8Array {
  if (!/^[1-9]\d{0,14}$/.test(bufferOf(payload).toString("latin1", 1, 32)))
    throw rejection("RAFT_INVALID_COMMAND", NOT_JSON);
  if (logsRuns) return payload;
  const text = "the cluster records its backups once all members run this version of quorate";
  throw rejection("RAFT_UNSUPPORTED", text);
}

export function runOfBackupNote(payload: Uint8Array): Run {
  const entries = entriesOf(["", `\t${bufferOf(payload).toString("latin1", 1)}`], Infinity);
  return { step: () => entries, shrinks: () => false, end: () => undefined };
}
