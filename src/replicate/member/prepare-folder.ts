/** Prepares a locked data folder for the start of its member. */

import { existsSync } from "node:fs";
import { readdir, writeFile } from "node:fs/promises";
import { join, sep } from "node:path";
import { membersOf } from "../../core/membership.ts";
import type { Entry } from "../../core/types.ts";
import { RaftError, storageFailure } from "../../raft/errors.ts";
import { systemClock } from "../../raft/interfaces/clock.ts";
import type { Logger } from "../../raft/interfaces/logger.ts";
import { decodeSessionCommand } from "../../raft/codec/sessions.ts";
import { readOnlyFolder } from "../../raft/storage/log/file-folder.ts";
import { LogInspection } from "../../raft/storage/log/inspection.ts";
import {
  createFolder,
  LOCK_FILE,
  PRIVATE_FILE,
  rename,
  rm,
  rmdir,
  syncFolder,
} from "../../raft/util/folders.ts";
import { GUARD, hasData, STATE } from "./data-folder.ts";
import { isFromBuild, withOwnAddress, withStoredName } from "./identity.ts";
import { ALONE, assertSameKind, isAlone, INFO_FILE } from "./member-info.ts";
import type { ServiceSettings } from "./options.ts";

/** The state machine of a folder. `isIdle` returns whether a command stores nothing that its users would miss. */
interface Owner {
  readonly name: string;
  readonly isIdle: (command: Uint8Array) => boolean;
  /** Names of the files that it adds to the folder. */
  readonly files?: readonly string[];
}

/**
 * Names of the member's data files and folders, in the order in which they are moved. The state goes first: after a crash, a state without
 * its log would look like the data of a new member.
 */
const DATA = [STATE, "log", GUARD];
const GITIGNORE = ".gitignore";
const UNUSED = "unused-";
/** Marks a folder whose log was lost while its state remained. `isOwnName` leaves it out, so that the new, blank log does not count as unused. */
const LOST_LOG = "lost-log";

/** Number of log entries to read at a time. A log with more than `MAX_ENTRIES` entries is not read, and counts as used. */
const ENTRIES_PER_READ = 1000;
const MAX_ENTRIES = 20_000;

/**
 * Prepares the data folder, and records whether a new folder starts as a cluster of one. Resolves like `withOwnAddress`. Rejects with
 * `RAFT_WRONG_CLUSTER` like `assertSameKind`, and with `RAFT_CORRUPT` if a cluster of one has a state but no log.
 */
export async function prepareFolder(
  settings: ServiceSettings,
  owner: Owner,
  logger: Logger,
): Promise<ServiceSettings["member"]> {
  await prepare(settings, owner, logger).catch((error: unknown) => {
    throw storageFailure(error, `cannot run the member of ${settings.data}`);
  });
  return withOwnAddress(await withStoredName(settings), settings.data);
}

async function prepare(settings: ServiceSettings, owner: Owner, logger: Logger): Promise<void> {
  const folder = settings.data;
  if (folder.includes(`${sep}.next${sep}`))
    logger.warn(
      `the next build of Next.js deletes ${folder}: set QUORATE_DATA to an absolute path outside of .next`,
    );
  const hasPeers = settings.others.length > 0;
  const state = join(folder, STATE);
  // Each LevelDB has this file.
  if (existsSync(join(state, "CURRENT")) && !existsSync(join(folder, GUARD))) {
    const text = `${state} has no log, and may be the only copy of the data. Put its "log" and "guard" back. To go on without this state, move it away`;
    if (!hasPeers && !hasData(folder)) throw new RaftError("RAFT_CORRUPT", text);
    await writeFile(join(folder, LOST_LOG), "", { mode: PRIVATE_FILE });
  }
  // The folder may also hold files of the user. Then nothing is moved, and no `.gitignore` is written.
  const isPlain = (await readdir(folder)).every((name) => isOwnName(name, owner));
  const wasAlone =
    isPlain && hasPeers && hasData(folder) && isAlone(folder) && (await isUnused(folder, owner));
  if (wasAlone || (isPlain && settings.member.id === undefined && (await isFromBuild(folder)))) {
    const aside = join(folder, `${UNUSED}${Math.floor(systemClock.wallTime())}`);
    for (const name of DATA) await move(folder, aside, [name]);
    logger.warn(
      `${folder} was ${wasAlone ? "bootstrapped as a cluster of one" : "created on another host"}, perhaps by a build, and never stored anything. Its data was moved to ${aside}, which you can delete`,
    );
  }
  assertSameKind(folder, settings);
  // Git reads this file, and so do tools that scan a project, such as Tailwind. A member runs without it.
  if (isPlain)
    await writeFile(join(folder, GITIGNORE), "*\n", { flag: "wx", mode: PRIVATE_FILE }).catch(
      () => undefined,
    );
  if (hasData(folder)) return;
  if (hasPeers) await rm(join(folder, ALONE), { force: true });
  else await writeFile(join(folder, ALONE), "", { mode: PRIVATE_FILE });
  await syncFolder(folder);
}

function isOwnName(name: string, { files = [] }: Owner): boolean {
  const own = [...DATA, ALONE, LOCK_FILE, GITIGNORE, ...files];
  return own.includes(name) || name.startsWith(INFO_FILE) || name.startsWith(UNUSED);
}

/** Returns whether the cluster was never used: its log is intact and complete, and no entry added a member or data. */
async function isUnused(path: string, owner: Owner): Promise<boolean> {
  using folder = readOnlyFolder(path);
  try {
    await folder.open();
    const log = new LogInspection(folder);
    await log.read();
    const { compacted, lastIndex } = log.state;
    if (compacted.index > 0 || lastIndex > MAX_ENTRIES) return false;
    if ((await log.verify()) !== undefined || log.damage.length > 0) return false;
    for (let from = 1; from <= lastIndex; from += ENTRIES_PER_READ)
      if (!(await log.entries(from, ENTRIES_PER_READ)).every((entry) => isIdle(entry, owner)))
        return false;
    return log.header.stateMachine === owner.name;
  } catch {
    return false;
  }
}

function isIdle(entry: Entry, owner: Owner): boolean {
  if (entry.kind === "no-op") return true;
  if (entry.kind === "configuration") return membersOf(entry.configuration).length === 1;
  const session = decodeSessionCommand(entry.payload);
  if (session?.type === "open" || session?.type === "close") return true;
  return session !== undefined && owner.isIdle(session.payload);
}

/**
 * Moves the named files and folders. Works file by file, because a container cannot rename a folder of its image. The data folder itself
 * may be a mount point.
 */
async function move(from: string, to: string, names: readonly string[]): Promise<void> {
  await createFolder(to);
  for (const entry of await readdir(from, { withFileTypes: true })) {
    if (!names.includes(entry.name)) continue;
    const [source, target] = [join(from, entry.name), join(to, entry.name)];
    if (entry.isDirectory())
      await move(source, target, await readdir(source)).then(() => rmdir(source));
    else await rename(source, target);
  }
  await Promise.all([to, from].map(syncFolder));
}
