/** Reads the recorded backups. */

import { join } from "node:path";
import { readBackup } from "../../src/raft/storage/backup-file.ts";
import { kvStore } from "../../src/store/member/kv-store.ts";
import { restoreBackup } from "../../src/raft/node/backup-log.ts";
import { BACKUP, recordedVersions, recordsIn, ROOT } from "./recording.ts";

export const versions = recordedVersions();

/** Returns the records of a backup as this build restores it. */
export async function restoredRecordsOf(version: string): Promise<Record<string, string>> {
  const { stateMachine } = kvStore();
  await restoreBackup(stateMachine, await readBackup(join(ROOT, version, BACKUP)));
  return await recordsIn(stateMachine.snapshot());
}
