/** Recovers a cluster that has lost its majority: turns the most recent data folder into the folder of a new cluster. */

import { Survivor } from "../admin/index.ts";
import { isRaftError, RaftError } from "../../raft/errors.ts";
import { STORE_NAME } from "../../index.ts";
import { fileStorage } from "../../raft/index.ts";
import { finishReplacement, hasData, replaceData } from "../../store/embed/data-folder.ts";
import { storeIn } from "../../store/embed/member.ts";

export interface RecoverOptions {
  /** The members that are left. */
  readonly folders: readonly MemberFolder[];
  /** Names of the lost members, or `"all"` if the folders are only copies. */
  readonly lost: readonly string[] | "all";
  readonly clusterId: string;
}

export interface MemberFolder {
  readonly name: string;
  readonly path: string;
}

/**
 * Turns the member with the most recent log into the only member of a new cluster, and returns its folder. Yields between the steps, at
 * each point where a crash could interrupt the work. Rejects with `RAFT_CHANGE_UNSAFE`, `RAFT_DATA_IN_USE`, `RAFT_FORMAT_VERSION`, or another
 * storage error.
 */
export async function* recoverFolders({
  folders,
  lost,
  clusterId,
}: RecoverOptions): AsyncGenerator<void, MemberFolder> {
  for (const folder of folders) if (await finishReplacement(folder.path)) return folder;
  const opened = new Map<Survivor, string>();
  try {
    for (const folder of folders) opened.set(await openFolder(folder, clusterId), folder.path);
    const source = Survivor.mostRecent([...opened.keys()], lost);
    const path = opened.get(source) as string;
    yield* replaceData(path, async (place) => {
      await source.recoverTo(fileStorage(place), storeIn(path).stateMachine);
      // Its files are moved next.
      await source.close();
    });
    return { name: source.id, path };
  } finally {
    for (const survivor of opened.keys()) await survivor.close();
  }
}

async function openFolder({ name, path }: MemberFolder, clusterId: string): Promise<Survivor> {
  if (!hasData(path))
    throw new RaftError("RAFT_CHANGE_UNSAFE", `${path} contains no data of a member`);
  try {
    return await Survivor.open(fileStorage(path), {
      clusterId,
      id: name,
      stateMachine: STORE_NAME,
    });
  } catch (error) {
    if (isRaftError(error, "RAFT_DATA_IN_USE")) {
      const text = `${path} is in use: stop ${name} first`;
      throw new RaftError("RAFT_DATA_IN_USE", text, { cause: error });
    }
    throw error;
  }
}
