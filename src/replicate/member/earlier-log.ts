/**
 * Tries the commands in a log of an earlier format before the start changes any file. After a refusal, the former build finds the folder as
 * it has left it.
 */

import { existsSync } from "node:fs";
import { join } from "node:path";
import { logBytesOf } from "../../raft/cluster/first-snapshot.ts";
import { decodeSessionCommand } from "../../raft/codec/sessions.ts";
import type { Entry } from "../../core/types.ts";
import type { AnyDefinition } from "../definition/definition.ts";
import { stateMachineOf } from "../definition/json-state.ts";
import { isRaftError } from "../../raft/errors.ts";
import { systemClock } from "../../raft/interfaces/clock.ts";
import { needsFormerBuild } from "../../migrations/replicate/command-replay.ts";
import { watermarkIn } from "../../migrations/watermark-file.ts";
import { restoreBackup } from "../../raft/node/backup-log.ts";
import { withClients } from "../../raft/server/with-clients.ts";
import { readOnlyFolder } from "../../raft/storage/log/file-folder.ts";
import { LogInspection } from "../../raft/storage/log/inspection.ts";
import { silentLogger } from "../../raft/util/logging.ts";

/** Rejects with `RAFT_FORMAT_VERSION` if the commands after the snapshot cannot be applied as they were. The caller must have locked the folder. */
export async function checkEarlierLog(path: string, definition: AnyDefinition): Promise<void> {
  if (!existsSync(join(path, "log"))) return;
  try {
    const log = new LogInspection(readOnlyFolder(path));
    await log.read();
    if (log.header.stateMachine === definition.name && log.damage.length === 0)
      await replay(log, path, definition);
  } catch (error) {
    // The start reports damage and other problems of the folder with their own advice.
    if (isRaftError(error, "RAFT_FORMAT_VERSION")) throw error;
  }
}

async function replay(log: LogInspection, path: string, definition: AnyDefinition): Promise<void> {
  const { snapshot, lastIndex } = log.state;
  const [saved, logBytes] = [snapshot.meta.lastIncluded.index, logBytesOf(snapshot.meta.id)];
  const entries = await log.entries(saved + 1, Infinity);
  if (!logBytes && !entries.some(isCommand)) return;
  const defined = stateMachineOf(definition);
  const [{ formats }, { stateMachine }] = [defined, withClients(defined)];
  const lines = watermarkIn(join(path, "log"))?.lines;
  defined.raftHooks?.supervised?.start({
    id: "",
    clock: systemClock,
    logger: silentLogger,
    watermark: lines && { lines, erase: () => undefined },
    logAtStart: { index: lastIndex, term: Infinity },
    savedIndex: () => saved,
    leader: () => undefined,
    compare: () => false,
  });
  if (saved > 0) await restoreBackup(stateMachine, { chunks: log.chunks(), logBytes });
  await stateMachine.apply(entries.filter((entry) => entry.kind === "command"));
  const { failure } = formats.replay;
  if (failure === undefined) return await formats.checkState();
  if (failure.wasShown !== false)
    throw needsFormerBuild(`${failure.problem}, which may have been acknowledged`);
}

/** Whether an entry has a command, and not only a session or a decision. */
function isCommand(entry: Entry): boolean {
  const command = entry.kind === "command" ? decodeSessionCommand(entry.payload) : undefined;
  return command !== undefined && "payload" in command && command.payload[0] !== 0x3d;
}
