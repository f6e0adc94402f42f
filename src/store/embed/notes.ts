/**
 * The files with which the processes of one data folder find its member. They are no part of the member's data.
 *
 * ```
 * <folder>/flock          locked by the process that runs the member
 * <folder>/member.json    the note of the running member
 * <folder>/alone          exists while the cluster that was founded here has never had another member
 * ```
 */

import { existsSync } from "node:fs";
import { readFile, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { Role, Term } from "../../raft/core/types.ts";
import { RaftError } from "../../raft/errors.ts";
import type { LeaderHint } from "../../raft/errors.ts";
import type { MemberStatus } from "../../raft/interfaces/members.ts";
import { PRIVATE_FILE, syncFolder } from "../../raft/util/folders.ts";
import { hasData } from "./data-folder.ts";
import type { Settings } from "./options.ts";

const NOTE = "member.json";
const ALONE = "alone";

/** Describes a running member. */
export interface Note {
  readonly id: string;
  readonly address: string;
  /** URL of its health server. The path is random, so only those who can read the folder can ask. */
  readonly health: string;
  readonly role: Role;
  readonly term: Term;
  readonly leader: LeaderHint | undefined;
  readonly members: readonly MemberStatus[];
}

/** Resolves with `undefined` if no member runs. */
export async function readNote(folder: string): Promise<Note | undefined> {
  try {
    return JSON.parse(await readFile(join(folder, NOTE), "utf8")) as Note;
  } catch {
    return undefined;
  }
}

/** Replaces the note in one step. */
export async function writeNote(folder: string, note: Note): Promise<void> {
  const path = join(folder, NOTE);
  await writeFile(`${path}.new`, JSON.stringify(note), { mode: PRIVATE_FILE });
  await rename(`${path}.new`, path);
  if (note.members.length > 1) await rm(join(folder, ALONE), { force: true });
}

export async function removeNote(folder: string): Promise<void> {
  await rm(join(folder, NOTE), { force: true });
}

/** Records whether a new folder is founded alone. The caller must have locked it. */
export async function markFounding(folder: string, { others }: Settings): Promise<void> {
  if (hasData(folder)) return;
  if (others.length > 0) await rm(join(folder, ALONE), { force: true });
  else await writeFile(join(folder, ALONE), "", { mode: PRIVATE_FILE });
  await syncFolder(folder);
}

/** Throws `RAFT_WRONG_MEMBERS` if a folder of a cluster of one gets peers, or that of a larger cluster gets none. */
export function assertSameKind(folder: string, { others, member }: Settings): void {
  if (!hasData(folder)) return;
  const isAlone = existsSync(join(folder, ALONE));
  if (isAlone && others.length > 0) {
    throw new RaftError(
      "RAFT_WRONG_MEMBERS",
      `${folder} was founded as a cluster of one, so it cannot be started with peers. If its data is not needed, delete the folder. ` +
        "To keep the data, start this instance with address instead of peers, and the others with empty folders, peers and join: true. " +
        "When they have joined, this instance accepts peers, too",
    );
  }
  if (!isAlone && member.address === undefined) {
    const text = `${folder} does not belong to a cluster of one: set peers or QUORATE_PEERS, or the option address`;
    throw new RaftError("RAFT_WRONG_MEMBERS", text);
  }
}
