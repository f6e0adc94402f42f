/** Checks a log of an earlier format before the start changes it. After a refusal, the former build can still open the folder. */

import { existsSync } from "node:fs";
import { join } from "node:path";
import { decodeSessionCommand } from "../codec/sessions.ts";
import { storageFailure } from "../errors.ts";
import { assertRunnable, type Versions } from "../migrations/unnamed-formats.ts";
import { PREVIEW } from "../migrations/versions.ts";
import { readOnlyFolder } from "../storage/log/file-folder.ts";
import { LogInspection } from "../storage/log/inspection.ts";
import { verifyLogVersion } from "../storage/log/segments.ts";

/** Rejects with `RAFT_FORMAT_VERSION` if the definition cannot run the commands after the snapshot. The caller must have locked the folder. */
export async function checkEarlierLog(
  path: string,
  name: string,
  versions: Versions,
): Promise<void> {
  if (!existsSync(join(path, "log"))) return;
  const folder = readOnlyFolder(path);
  try {
    if ((await verifyLogVersion(folder, await folder.list())) !== PREVIEW.log) return;
    const log = new LogInspection(folder);
    await log.read();
    if (log.header.stateMachine !== name) return;
    const from = log.state.snapshot.meta.lastIncluded.index + 1;
    for (const entry of await log.entries(from, Infinity)) {
      const command = entry.kind === "command" ? decodeSessionCommand(entry.payload) : undefined;
      if (command && "payload" in command) assertRunnable(command.payload, versions);
    }
  } catch (error) {
    throw storageFailure(error, `cannot read the log in ${path}`);
  }
}
