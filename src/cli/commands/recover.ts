/** `quorate recover`: creates a new cluster from the data folders that are left after a majority was lost, or from older copies of them. */

import { basename, resolve } from "node:path";
import type { Command } from "commander";
import { membersOf } from "../../core/membership.ts";
import { isRaftError, RaftError } from "../../errors.ts";
import type { Storage } from "../../interfaces/storage.ts";
import { STORE_NAME } from "../../kv/index.ts";
import { idOf } from "../../node/members/members.ts";
import { foundFrom, mostRecent, mostRecentCopy, stateAtEnd } from "../../node/members/recovery.ts";
import type { Survivor } from "../../node/members/recovery.ts";
import { fileStorage } from "../../storage/file-storage.ts";
import { randomId, systemRandom } from "../../util/random.ts";
import { clusterIdOption, itemsOf, textOption } from "../arguments.ts";
import {
  finishReplacement,
  hasData,
  OLD_DATA,
  replaceData,
  storeIn,
} from "../data-folder/data-folder.ts";
import { UsageError } from "../failures.ts";
import { print } from "../terminal.ts";

export interface RecoverOptions {
  /** The members that are left. */
  readonly folders: readonly MemberFolder[];
  /** Names of the lost members, or `"all"` if the folders are only copies. */
  readonly lost: readonly string[] | "all";
  readonly clusterId: string;
}

interface MemberFolder {
  readonly name: string;
  readonly path: string;
}

/** An opened data folder. */
interface OpenFolder extends Survivor, MemberFolder {
  readonly storage: Storage;
  readonly storeId: string;
}

export function recover(command: Command): void {
  command
    .description(
      `Creates a new cluster if so many members are lost for good that the others can no longer elect a leader. Stop all members
first. Writes that only lost members had are lost, too, even if they were acknowledged.

The member with the most recent data becomes the only member of the new cluster. Its old data stays in its folder, in
"${OLD_DATA}". An interrupted command can be repeated. If a majority is left, nothing is changed.

With --copies, the folders are older copies, for example from volume snapshots. One is enough, and they can be from different
moments. All later writes are lost, but fencing tokens go on rising. Run the command once, on one machine.`,
    )
    .usage("<DIR...> (--lost <LIST> | --copies) [options]")
    .argument(
      "<DIR...>",
      "data folder of a member that is left; all of them must be given. If the last part of its path is not the id of the member, write ID=DIR",
    )
    .addOption(
      textOption(
        "--lost <LIST>",
        "ids of the lost members: id,id,... They must never start with their old data again",
      ),
    )
    .option(
      "--copies",
      "the folders are copies; no other member may start with its old data or with a copy of it",
    )
    .addOption(clusterIdOption())
    .action((paths, { lost, copies = false, clusterId }) => {
      if (copies === (lost !== undefined))
        throw new UsageError(
          `recover needs either --lost or --copies${copies ? ", not both" : ""}`,
        );
      const folders = paths.map(folderFrom);
      return recoverAndAdvise({
        folders,
        lost: lost === undefined ? "all" : itemsOf(lost),
        clusterId,
      });
    });
}

async function recoverAndAdvise(options: RecoverOptions): Promise<void> {
  const { folders, lost } = options;
  const steps = recoverFolders(options);
  let step = await steps.next();
  while (step.done !== true) step = await steps.next();
  const { name, path } = step.value;
  const others =
    lost === "all"
      ? ["all other members"]
      : [...lost, ...folders.map((each) => each.name)].filter((each) => each !== name);
  print(`${name} is the only member of a new cluster, with the data in ${path}.
Its old data is in ${resolve(path, OLD_DATA)}. Delete it when you no longer need it.

Next steps:
  1. Start ${name} with the same command as before.
  2. Delete the old data of ${others.join(", ")} before you start any of them again. Do not run recover for them.
  3. Start them and add them: quorate members add ID=HOST:PORT ...`);
}

/** Parses `DIR` or `ID=DIR`. */
function folderFrom(text: string): MemberFolder {
  const [, name, path] = /^([^=/\\]+)=(.+)$/.exec(text) ?? [];
  if (name !== undefined && path !== undefined) return { name, path };
  return { name: basename(resolve(text)), path: text };
}

/**
 * Replaces the data of the member with the most recent log by that of a new cluster. Yields after every step that a crash can
 * separate from the next one. Returns the folder of the new cluster. Rejects with `RAFT_RECOVERY_REFUSED`, or with the error of
 * a storage.
 */
export async function* recoverFolders({
  folders,
  lost,
  clusterId,
}: RecoverOptions): AsyncGenerator<void, MemberFolder> {
  for (const folder of folders) if (await finishReplacement(folder.path)) return folder;
  const opened: OpenFolder[] = [];
  try {
    for (const folder of folders) opened.push(await openFolder(folder, clusterId));
    const source = lost === "all" ? mostRecentCopy(opened) : mostRecent(opened, lost);
    const { id, name, path, state, storage, storeId } = source;
    const members = state.configurations.flatMap(({ configuration }) => membersOf(configuration));
    const address = members.findLast((member) => member.id === id)?.address ?? "";
    yield* replaceData(path, async (place) => {
      const { stateMachine } = storeIn(path);
      const stateIndex = (await stateMachine.durable?.open(storeId)) ?? 0;
      try {
        const captured = await stateAtEnd(storage, state, stateMachine, stateIndex);
        const options = { wallTime: Date.now(), random: systemRandom };
        await foundFrom(fileStorage(place), { clusterId, name, address }, captured, options);
      } finally {
        await stateMachine.durable?.close();
      }
      // Its files are moved next.
      await storage.close();
    });
    return source;
  } finally {
    for (const { storage } of opened) await storage.close();
  }
}

async function openFolder(folder: MemberFolder, clusterId: string): Promise<OpenFolder> {
  const { name, path } = folder;
  if (!hasData(path))
    throw new RaftError("RAFT_RECOVERY_REFUSED", `${path} contains no data of a member`);
  const storage = fileStorage(path);
  try {
    const identity = {
      clusterId,
      name,
      stateMachine: STORE_NAME,
      newStoreId: randomId(systemRandom),
    };
    const { state, storeId } = await storage.open(identity);
    return { name, path, storage, storeId, state, id: idOf(name, storeId) };
  } catch (error) {
    if (isRaftError(error, "RAFT_LOCKED")) {
      const text = `${path} is in use: stop ${name} first`;
      throw new RaftError("RAFT_RECOVERY_REFUSED", text, { cause: error });
    }
    if (isRaftError(error, "RAFT_WRONG_STATE_MACHINE")) {
      const text = `${path} is not a folder of the key-value store, which is all that this command can recover: restore a backup instead`;
      throw new RaftError("RAFT_RECOVERY_REFUSED", text, { cause: error });
    }
    throw error;
  }
}
