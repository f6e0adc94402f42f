/** `quorate backup` writes the state of a cluster to a file, and `restore` checks it or creates a new cluster from it. */

import { createReadStream, existsSync, readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import type { Command } from "commander";
import { checkBackup, describeBackup, foundCluster, readBackup } from "../../admin/index.ts";
import { TcpClientLink } from "../../../raft/client/index.ts";
import { messageOf, RaftError } from "../../../raft/errors.ts";
import { connect, STORE_NAME } from "../../../index.ts";
import { fileStorage } from "../../../raft/index.ts";
import { identifier, throwIfInvalid } from "../../../raft/util/check-options.ts";
import {
  addresses,
  asClient,
  assertAbsent,
  clientSettings,
  clusterIdOption,
  DEFAULT_CLUSTER_ID,
  fileFrom,
  integerOption,
  textOption,
} from "../arguments.ts";
import type { ClientFlags } from "../arguments.ts";
import { finishReplacement, hasData, replaceData } from "../../../store/embed/data-folder.ts";
import { saveState, STANDARD, withInput, withTemporaryFile } from "../backups.ts";
import { UsageError } from "../failures.ts";
import { counted, print, printError, writeAll } from "../terminal.ts";
import { rm } from "../../../raft/util/folders.ts";

/** Matches the names of the files that `--keep` writes. Sorting them by name also sorts them by time. */
const NAME = /^quorate-\d{8}T\d{9}Z\.backup(\.\d+\.incomplete)?$/;
/** A backup counts as killed if its incomplete file has not changed for this many milliseconds. */
const KILLED_AFTER_MS = 600_000;

export function backup(command: Command): void {
  const keep =
    "FILE is a folder: add a backup to it, and delete all but the last N of this cluster";
  asClient(command)
    .description(
      `Writes the state of a running cluster to a file: every write that was acknowledged before, and none of them in part. The
cluster continues to work. The file gets its name when it is complete. The timeout applies to each part of the state, not to
the whole command. Afterwards, the key _backup of the store has the time of the backup, for the metrics.`,
    )
    .argument("<FILE>", "file to write, or - for the standard output", fileFrom)
    .option("--force", "replace the file if it exists")
    .addOption(integerOption("--keep <N>", keep, { min: 1 }))
    .option(
      "--without-leader",
      "take the most recent state of the members that answer; later writes are missing",
    )
    .action((file, flags) => (flags.withoutLeader ? rescue(file, flags) : save(file, flags)));
}

export function restore(command: Command): void {
  command
    .description(
      `Creates a new cluster from a backup. It has one member, whose data is written to DIR. The backup is checked first: if it is
incomplete or damaged, nothing is written. The members and the clients of the old cluster cannot use the new one by mistake.`,
    )
    .usage("<FILE> (--id <ID> --address <HOST:PORT> --data <DIR> | --check) [options]")
    .argument("<FILE>", "the backup, or - for the standard input", fileFrom)
    .addOption(textOption("--id <ID>", "id of the member"))
    .option("--address <HOST:PORT>", "address at which members and clients reach it")
    .addOption(textOption("--data <DIR>", "folder for its data; it must not contain data yet"))
    .addOption(clusterIdOption())
    .option("--check", "write nothing: check the whole backup, and say what it contains")
    .option("--json", "with --check, print JSON")
    .action((file, { check, json, id, address, data, clusterId }) => {
      if (check) return describe(file, json);
      if (json) throw new UsageError("--json needs --check");
      if (id === undefined || address === undefined || data === undefined)
        throw new UsageError("restore needs --id, --address and --data, or else --check");
      return withInput(file, (path) => load(path, { id, address, data, clusterId }));
    });
}

/** Implements `--check`. */
async function describe(file: string, json = false): Promise<void> {
  const { stateMachine, index, createdAt, content } = await withInput(file, checkBackup);
  if (json) return print(JSON.stringify({ stateMachine, index, createdAt, ...content }));
  const { keys = 0, jobs = 0, deadLetters = 0, schedules = 0 } = content ?? {};
  const has = `${counted(keys, "key")}, ${counted(jobs, "job")}, ${counted(deadLetters, "dead letter")} and ${counted(schedules, "schedule")}`;
  print(`The backup of ${new Date(createdAt).toISOString()} at log index ${index} is intact.
It has ${content === undefined ? `the state of ${JSON.stringify(stateMachine)}` : has}.`);
}

type SaveFlags = ClientFlags & { readonly force?: true; readonly keep?: number };

/** Implements `--without-leader`. Such a backup can be old, so it neither counts for the metrics nor takes the place of another one. */
async function rescue(file: string, flags: SaveFlags): Promise<void> {
  if (flags.keep !== undefined) throw new UsageError("--without-leader excludes --keep");
  if (file === STANDARD && process.stdout.isTTY)
    throw new UsageError("with -, the standard output must be a file or a pipe");
  if (!flags.force && file !== STANDARD) assertAbsent(file);
  const saveTo = async (path: string): Promise<void> => {
    const { source, ...saved } = await saveState(flags, path, flags.force);
    const { lastWriteAt } = await checkBackup(path);
    if (file === STANDARD) await writeAll(createReadStream(path));
    const [report, place] = file === STANDARD ? [printError, "the standard output"] : [print, file];
    if (flags.json) return report(JSON.stringify({ file, ...saved, ...source, lastWriteAt }));
    const time =
      lastWriteAt === undefined ? "an unknown time" : new Date(lastWriteAt).toISOString();
    report(`Wrote the state of ${source?.member} at log index ${saved.index} to ${place} (${saved.bytes} bytes).
Its last write was at ${time}. Later writes are missing, even if they were acknowledged.
Silent members: ${source?.silent.join(", ") || "none"}.`);
    for (const reason of source?.refused ?? []) report(`Left out ${reason}`);
  };
  await (file === STANDARD ? withTemporaryFile(saveTo) : saveTo(file));
}

async function save(given: string, flags: SaveFlags): Promise<void> {
  const { force = false, keep } = flags;
  if (given === STANDARD && (process.stdout.isTTY || keep !== undefined))
    throw new UsageError(
      "with -, the standard output must be a file or a pipe, and --keep is not possible",
    );
  if (keep !== undefined && !(existsSync(given) && statSync(given).isDirectory()))
    throw new UsageError(
      `with --keep, FILE must be a folder that exists, got ${JSON.stringify(given)}`,
    );
  const name = `quorate-${new Date().toISOString().replaceAll(/[-:.]/g, "")}.backup`;
  const file = keep === undefined ? given : join(given, name);
  if (!force && file !== STANDARD) assertAbsent(file);
  // The list comes first. Otherwise two backups that run at the same time could delete each other.
  const found = keep === undefined ? [] : backupsIn(given).filter((path) => path !== file);
  const report = file === STANDARD ? printError : print;
  const deleted: string[] = [];
  const remove = async (path: string): Promise<void> => {
    await rm(path, { force: true });
    deleted.push(path);
    if (!flags.json) report(`Deleted ${path}.`);
  };
  const saved = await saveState(flags, file, force, async (clusterUid) => {
    // The files of killed backups could fill the disk.
    const killed = found.filter((path) => path.endsWith(".incomplete"));
    for (const path of await ownOf(killed, clusterUid, describeBackup)) await remove(path);
  });
  const place = file === STANDARD ? "the standard output" : file;
  if (!flags.json)
    report(`Wrote the state at log index ${saved.index} to ${place} (${saved.bytes} bytes).`);
  // A damaged backup must not take the place of an intact one.
  const described = await ownOf(found, saved.clusterUid, describeBackup);
  const own = await ownOf(described, saved.clusterUid, readBackup);
  for (const path of own.slice((keep ?? Infinity) - 1)) await remove(path);
  const foreign = found.filter((path) => !own.includes(path) && existsSync(path)).length;
  if (flags.json) report(JSON.stringify({ file, ...saved, deleted, foreign }));
  else if (foreign > 0)
    report(
      `Left ${counted(foreign, "foreign file")}: backups of other clusters, or unreadable ones.`,
    );
  if (saved.stateMachine === STORE_NAME) await noteTime(flags, saved.createdAt);
}

/** Returns the paths of the files that are named like a finished or a killed backup, newest first. */
function backupsIn(folder: string): readonly string[] {
  const isEnded = (name: string): boolean => {
    const stats = statSync(join(folder, name), { throwIfNoEntry: false });
    return (
      stats?.isFile() === true &&
      (name.endsWith(".backup") || Date.now() - stats.mtimeMs > KILLED_AFTER_MS)
    );
  };
  const names = readdirSync(folder).filter((name) => NAME.test(name) && isEnded(name));
  return names
    .map((name) => join(folder, name))
    .toSorted()
    .toReversed();
}

/** Returns the files that `read` accepts as backups of this cluster. */
async function ownOf(
  paths: readonly string[],
  clusterUid: string,
  read: typeof describeBackup,
): Promise<readonly string[]> {
  const own: string[] = [];
  for (const path of paths)
    if ((await read(path).catch(() => undefined))?.clusterUid === clusterUid) own.push(path);
  return own;
}

/** Records the time of the backup in the store, for the metrics. A failure, such as a full disk, does not affect the backup. */
async function noteTime(flags: ClientFlags, createdAt: number): Promise<void> {
  const { credentials, ...options } = clientSettings(flags);
  const db = connect({ ...options, link: new TcpClientLink(credentials) });
  await db.put("_backup", createdAt).catch((error: unknown) => {
    printError(`The metrics do not show this backup: ${messageOf(error)}`);
  });
  await db.close();
}

async function load(
  path: string,
  flags: Readonly<Record<"id" | "address" | "data" | "clusterId", string>>,
): Promise<void> {
  const { id: name, data: folder, clusterId } = flags;
  throwIfInvalid(identifier("--id", name));
  const [address = ""] = addresses("--address", flags.address);

  const { createdAt, ...captured } = await readBackup(path);
  if (!(await finishReplacement(folder))) {
    if (hasData(folder)) {
      throw new RaftError(
        "RAFT_INVALID_OPTION",
        `--data must be an empty folder: ${folder} has data`,
      );
    }
    const founder = { clusterId, id: name, address };
    const steps = replaceData(folder, (place) =>
      foundCluster(fileStorage(place), founder, captured),
    );
    for await (const _ of steps);
  }
  if (Date.now() < createdAt) {
    print(`The clock of this machine is wrong, or was wrong when the backup was made. If it is behind, and you have restored the backup before,
correct the clock, empty ${folder} and restore again. Otherwise, fencing tokens can be lower than before.
`);
  }
  const restored = `Restored the state of ${new Date(createdAt).toISOString()}. ${name} is the only member of a new cluster.
Do not restore the backup on other machines: their members receive the data when you add them.`;
  if (captured.stateMachine !== STORE_NAME) {
    print(`${restored}

The data belongs to the state machine "${captured.stateMachine}", so only your own program can use it. Next steps:
  1. Start it with the id ${name}, the address ${address} and fileStorage(${JSON.stringify(folder)}).
  2. Start new members with empty folders and the option join: ["${address}"].
  3. Add them: quorate members add ID=HOST:PORT ... --endpoints ${address}
  4. Add them to the option members of ${name}, too. Otherwise it founds a second, empty cluster if it loses its disk.`);
    return;
  }
  const options = clusterId === DEFAULT_CLUSTER_ID ? "" : ` --cluster-id ${clusterId}`;
  print(`${restored}

Next steps:
  1. Start it:           quorate node --id ${name} --peers ${name}=${address} --data ${folder}${options}
  2. Start new members:  quorate node --id ID --join ${address} --address HOST:PORT --data DIR${options}
  3. Add them:           quorate members add ID=HOST:PORT ... --endpoints ${address}
  4. Add them to --peers of ${name}, too. Otherwise it founds a second, empty cluster if it loses its disk.
Steps 1 and 2 also need the secret or the certificates, as before.`);
}
