/** `quorate backup` writes the state of a cluster or of its survivors to a file, or checks such a file. */

import { existsSync, readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import type { Command } from "commander";
import { checkBackup, describeBackup, readBackup } from "../../admin/index.ts";
import { MemberClient, TcpClientLink } from "../../../raft/client/index.ts";
import { messageOf } from "../../../raft/errors.ts";
import { connect, STORE_NAME } from "../../../index.ts";
import {
  asClient,
  assertAbsent,
  clientSettings,
  fileFrom,
  integerOption,
  itemsOf,
  textOption,
  type ClientFlags,
} from "../arguments.ts";
import { saveFolders, saveState, STANDARD, withBackup, type Saved } from "../backups.ts";
import { UsageError } from "../failures.ts";
import { counted, print, printError } from "../terminal.ts";
import { recordBackup } from "../../../replicate/member/backups.ts";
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
the whole command. Afterwards, the store or the members of a definition record the time of the backup, for the metrics.

If the majority is lost, save what is left: with --without-leader from members that still run, or with --data from stopped ones.
The command takes the member with the most recent log, and changes no member. Writes that only lost members had are missing,
even if they were acknowledged. --data also mends a damaged state, and names the lost records.
Then check the file, and see "quorate help bootstrap".`,
    )
    .argument("<FILE>", "file to write, or - for the standard output", fileFrom)
    .option("--force", "replace the file if it exists")
    .addOption(integerOption("--keep <N>", keep, { min: 1 }).conflicts(["withoutLeader", "data"]))
    .option("--without-leader", "ask the members that answer, although they have no leader")
    .option(
      "--data <DIR...>",
      "read the folders of all members that are left, which must be stopped",
    )
    .addOption(
      textOption("--lost <LIST>", "with --data: ids of all other members, id,id,...").conflicts(
        "copies",
      ),
    )
    .option(
      "--copies",
      "with --data: the folders are copies, such as volume snapshots; one is enough",
    )
    .option("--check", "write nothing: check FILE or the standard input, and say what it contains")
    .action(async (file, { data, lost, copies, check, ...flags }) => {
      if (check) return describe(file, flags.json);
      if (data === undefined && (copies || lost !== undefined))
        throw new UsageError("--lost and --copies need --data");
      if (file === STANDARD && (process.stdout.isTTY || flags.keep !== undefined))
        throw new UsageError(
          "with -, the standard output must be a file or a pipe, and --keep is not possible",
        );
      if (!flags.force && flags.keep === undefined && file !== STANDARD) assertAbsent(file);
      if (data === undefined && !flags.withoutLeader) return save(file, flags);
      // Such a backup can be old, so it neither counts for the metrics nor takes the place of another one.
      const others = lost === undefined ? [] : itemsOf("--lost", lost);
      const saving = data
        ? saveFolders(data, copies ? "all" : others, file, flags.force)
        : saveState(flags, file, flags.force);
      return reportRescue(file, await saving, flags.json);
    });
}

/** Implements `--check`. */
async function describe(file: string, json = false): Promise<void> {
  const summary = await withBackup(file, checkBackup);
  const { stateMachine, index, createdAt, lastWriteAt, content } = summary;
  if (json)
    return print(JSON.stringify({ stateMachine, index, createdAt, lastWriteAt, ...content }));
  const { keys = 0, jobs = 0, deadLetters = 0, schedules = 0 } = content ?? {};
  const has = `${counted(keys, "key")}, ${counted(jobs, "job")}, ${counted(deadLetters, "dead letter")} and ${counted(schedules, "schedule")}`;
  print(`The backup of ${new Date(createdAt).toISOString()} at log index ${index} is intact.
It has ${content === undefined ? `the state of ${JSON.stringify(stateMachine)}` : has}.`);
  if (lastWriteAt !== undefined)
    print(`Its last write was at ${new Date(lastWriteAt).toISOString()}.`);
}

type SaveFlags = ClientFlags & { readonly force?: true; readonly keep?: number };

function reportRescue(file: string, { source, ...saved }: Saved, json = false): void {
  const [report, place] = file === STANDARD ? [printError, "the standard output"] : [print, file];
  if (json) return report(JSON.stringify({ file, ...saved, ...source }));
  report(`Wrote the state of ${source?.member} at log index ${saved.index} to ${place} (${saved.bytes} bytes).
Later writes are missing, even if they were acknowledged. "quorate backup FILE --check" shows what it contains.`);
  if (source?.unreachable.length) report(`Unreachable members: ${source.unreachable.join(", ")}.`);
  for (const reason of source?.refused ?? []) report(`Left out ${reason}`);
}

async function save(given: string, flags: SaveFlags): Promise<void> {
  const { force = false, keep } = flags;
  if (keep !== undefined && !(existsSync(given) && statSync(given).isDirectory()))
    throw new UsageError(
      `with --keep, FILE must be a folder that exists, got ${JSON.stringify(given)}`,
    );
  const name = `quorate-${new Date().toISOString().replaceAll(/[-:.]/g, "")}.backup`;
  const file = keep === undefined ? given : join(given, name);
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
  // A failure, such as a full disk, does not affect the backup.
  await recordTime(flags, saved).catch((error: unknown) => {
    printError(`The metrics do not show this backup: ${messageOf(error)}`);
  });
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

/** Records the time of the backup in the cluster, for the metrics. A user's own `StateMachine` has no command for that. */
async function recordTime(flags: ClientFlags, { stateMachine, createdAt }: Saved): Promise<void> {
  const { credentials, ...options } = clientSettings(flags);
  if (stateMachine === STORE_NAME) {
    const db = connect({ ...options, link: new TcpClientLink(credentials) });
    await db.put("_backup", createdAt).finally(() => db.close());
    return;
  }
  // One answer is enough, and a silent member must not delay it.
  const members = options.endpoints.map((endpoint) =>
    MemberClient.connect(endpoint, {
      timeoutMs: options.timeoutMs,
      link: new TcpClientLink(credentials),
    }),
  );
  const { definition } = await Promise.any(members.map((member) => member.status())).finally(() =>
    Promise.all(members.map((member) => member.close())),
  );
  if (definition === undefined) return;
  await recordBackup({ ...options, stateMachine, link: new TcpClientLink(credentials) }, createdAt);
}
