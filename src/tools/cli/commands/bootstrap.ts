/** `quorate bootstrap`: bootstraps a cluster in running instances with the option `discover`, or in the data folder of its first member. */

import { existsSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import { Option, type Command } from "commander";
import { MemberClient, TcpClientLink, type CapturedState } from "../../../raft/client/index.ts";
import { isRaftError, RaftError, storageFailure } from "../../../raft/errors.ts";
import { fileStorage, systemClock } from "../../../raft/index.ts";
import { identifier, memberAddress, throwIfInvalid } from "../../../raft/util/check-options.ts";
import {
  createFolder,
  lockFolder,
  PRIVATE_FILE,
  rename,
  rm,
  syncFolder,
} from "../../../raft/util/folders.ts";
import { pause } from "../../../raft/util/scope.ts";
import { GUARD, hasData, STATE } from "../../../replicate/member/data-folder.ts";
import { ALONE } from "../../../replicate/member/member-info.ts";
import { checkBackup, bootstrapCluster, readBackup, withJobs } from "../../admin/index.ts";
import type { FirstMember } from "../../admin/index.ts";
import {
  addresses,
  asClient,
  clientSettings,
  clusterNameOption,
  dataOption,
  DEFAULT_BASE_PORT,
  fileFrom,
  textOption,
  type ClientFlags,
} from "../arguments.ts";
import { withBackup, withProgress } from "../backups.ts";
import { UsageError } from "../failures.ts";
import { counted, print, printError, tableWithHeadings, withSignsOfLife } from "../terminal.ts";
import { retry } from "../../../raft/util/promises.ts";

/** Maximum time for the instances to start, and for each answer, unless `--timeout` is given. */
const BOOTSTRAP_TIMEOUT_MS = 60_000;

/** Time in milliseconds between two attempts while the instances start. */
const RETRY_MS = 500;

/** Reads the backup from its beginning. */
type ReadBackup = () => Promise<CapturedState>;

type FolderFlags = ClientFlags & Pick<FirstMember, "clusterName"> & Partial<FirstMember>;

export function bootstrap(command: Command): void {
  const choice = "run or pause the jobs and schedules of the backup; required if it has any";
  asClient(command, `, and ${BOOTSTRAP_TIMEOUT_MS} for this command`)
    .description(
      `Bootstraps a cluster. Run it once in the life of the cluster, on one host, and never in a deployment script: after a loss of
all instances, it would silently start an empty cluster.

With --backup, the cluster begins with the state of a backup, and fencing tokens keep rising. Stop all members of the old cluster
first. The backup is checked before anything changes.

For instances with the option discover, give HOST:PORT. The command asks one instance, which finds the others. It waits while an
address is silent or there are fewer instances than voters, and ends when all voters have the data. It changes nothing if one of
them has a cluster. After an interruption, repeat it. The timeout applies to the wait and to each answer.

For a cluster of one, give --data and --backup, and --id if it sets one. The command writes the folder, and you start the member
afterwards. For the first of several fixed members, also give --id and --address.`,
    )
    .usage("(<HOST:PORT> | --data <DIR>) [options]")
    .argument("[HOST:PORT]", "the value of discover, or the address of one instance")
    .option("--backup <FILE>", "the backup to begin with, or - for the standard input", fileFrom)
    .addOption(new Option("--jobs <CHOICE>", choice).choices(["run", "pause"] as const))
    .addOption(dataOption("folder of the first member; it must have no data yet"))
    .addOption(textOption("--id <ID>", "with --data: id of the member"))
    .option("--address <HOST:PORT>", "with --data: address at which members and clients reach it")
    .addOption(clusterNameOption())
    .action(async (name, { backup, jobs, data, ...flags }) => {
      if (name !== undefined && (data ?? flags.id ?? flags.address) === undefined) {
        if (backup !== undefined)
          return withChecked(backup, jobs, (read) => bootstrapAt(name, flags, read));
        if (jobs !== undefined) throw new UsageError("--jobs needs --backup");
        return bootstrapAt(name, flags);
      }
      if (name !== undefined || data === undefined || backup === undefined)
        throw new UsageError("bootstrap needs either HOST:PORT, or --data and --backup");
      return bootstrapIn(data, backup, jobs, flags);
    });
}

/** Checks a backup, and demands a decision about its jobs: on a copy of production, they would act a second time. */
function withChecked(
  file: string,
  choice: "run" | "pause" | undefined,
  use: (read: ReadBackup) => Promise<void>,
): Promise<void> {
  return withBackup(file, async (path) => {
    const { content, createdAt } = await withSignsOfLife(checkBackup(path), async () => [
      "checking the backup",
    ]);
    const { jobs = 0, schedules = 0 } = content ?? {};
    if (choice === undefined && jobs + schedules > 0)
      throw new UsageError(
        `the backup has ${counted(jobs, "job")} and ${counted(schedules, "schedule")}: add "--jobs run" if the new cluster replaces the old one, or "--jobs pause" for a copy, or to look at them first`,
      );
    if (Date.now() < createdAt)
      printError(
        "The clock of this host is wrong, or was wrong when the backup was made. If it is behind, and you have restored the backup before, correct it and bootstrap the cluster again. Otherwise, fencing tokens can be lower than before.",
      );
    // Another state machine has nothing to resume.
    const given = content === undefined && choice === "run" ? undefined : choice;
    await use(() => readBackup(path).then((state) => (given ? withJobs(state, given) : state)));
    if (choice === "pause")
      printError('All jobs and schedules are paused until "quorate jobs resume --restored".');
  });
}

async function bootstrapAt(name: string, flags: ClientFlags, read?: ReadBackup): Promise<void> {
  const { credentials, timeoutMs } = clientSettings({ timeout: BOOTSTRAP_TIMEOUT_MS, ...flags });
  const [address = ""] = addresses("the address", name);
  await using client = MemberClient.connect(address, {
    link: new TcpClientLink(credentials),
    timeoutMs,
  });
  const members = await whenStarted(async () => {
    const state = await read?.();
    const backup = state && { ...state, chunks: withProgress(state.chunks, "sent") };
    const bootstrapping = client.bootstrap({ backup });
    return await (backup
      ? withSignsOfLife(bootstrapping, () => progressAt(client))
      : bootstrapping);
  }, timeoutMs);
  const rows = members.map((member) => [member.id, member.address]);
  const table = tableWithHeadings(["INSTANCE", "ADDRESS"], rows);
  const text = `${table}\n\nBootstrapped a cluster of ${members.length} instances${read === undefined ? "" : " from the backup"}. From now on, it adds and replaces members by itself.`;
  print(flags.json ? JSON.stringify({ members }) : text);
}

/** Returns a line for each member that restores or receives the state. */
async function progressAt(client: MemberClient): Promise<readonly string[]> {
  const { members } = await client.status();
  if (members.length === 0) return ["sending the backup"];
  const all = await Promise.all(members.map(({ id }) => client.status(id).catch(() => undefined)));
  return all.flatMap((each) => (each?.progress ? `${each.id} ${each.progress}` : []));
}

function bootstrapIn(
  folder: string,
  file: string,
  jobs: "run" | "pause" | undefined,
  flags: FolderFlags,
): Promise<void> {
  // A cluster of one replaces this address at its start.
  const { clusterName, id = "n1", address: given = `127.0.0.1:${DEFAULT_BASE_PORT}` } = flags;
  const isAlone = flags.address === undefined;
  if (!isAlone && flags.id === undefined) throw new UsageError("--address needs --id");
  throwIfInvalid(identifier("--id", id));
  const [address = ""] = addresses("--address", given);
  throwIfInvalid(memberAddress("--address", address));
  return withChecked(file, jobs, async (read) => {
    await writeFolder(folder, { clusterName, id, address }, isAlone, read).catch(
      (error: unknown) => {
        throw storageFailure(error, `cannot write the data to ${folder}`);
      },
    );
    if (flags.json) return print(JSON.stringify({ members: [{ id, address }] }));
    print(
      `${id} is the only member of a new cluster, with the data in ${folder}. Start it as before.`,
    );
    if (isAlone)
      return print(
        "A service refuses to start it with peers: for that, bootstrap it with --id and --address.",
      );
    print(`To add the other members, do not repeat this command. Instead:
  1. Move their old data away. Two members with old data would form the old cluster again.
  2. Start them with empty folders. List all members in the peers of each one, also of ${id}.
  3. Run: quorate members add ID=HOST:PORT ... --endpoints ${address}`);
  });
}

/** Writes the log to a subfolder first. After an interruption, the folder has no data, or a log without a guard, which no member accepts. */
async function writeFolder(
  folder: string,
  firstMember: FirstMember,
  isAlone: boolean,
  read: ReadBackup,
): Promise<void> {
  const draft = join(folder, "quorate-bootstrap.incomplete");
  await createFolder(resolve(folder));
  const unlock =
    hasData(folder) || existsSync(join(folder, STATE)) ? undefined : lockFolder(folder);
  if (unlock === undefined) {
    const text = `--data must be an empty folder, but ${folder} has data or is in use: stop its member, and move the data away`;
    throw new RaftError("RAFT_INVALID_OPTION", text);
  }
  try {
    await rm(draft, { recursive: true, force: true });
    await bootstrapCluster(fileStorage(draft), firstMember, await read());
    if (isAlone) await writeFile(join(folder, ALONE), "", { mode: PRIVATE_FILE });
    else await rm(join(folder, ALONE), { force: true });
    for (const name of ["log", GUARD]) await rename(join(draft, name), join(folder, name));
    await syncFolder(folder);
  } finally {
    await rm(draft, { recursive: true, force: true }).finally(unlock);
  }
}

/** Repeats an attempt that has changed nothing because instances are missing, and prints each new reason. */
function whenStarted<Value>(attempt: () => Promise<Value>, timeoutMs: number): Promise<Value> {
  const deadline = systemClock.now() + timeoutMs;
  const printed = new Set<string>();
  return retry(attempt, (error) => {
    const isEarly =
      isRaftError(error, "RAFT_CONNECTION_LOST") || isRaftError(error, "RAFT_CHANGE_UNSAFE");
    const leftMs = deadline - systemClock.now();
    if (!isEarly || error.outcome === "unknown" || leftMs < RETRY_MS) throw error;
    if (!printed.has(error.message))
      printError(
        `Waiting for the instances, for up to ${Math.ceil(leftMs / 1000)} s: ${error.message}`,
      );
    printed.add(error.message);
    return pause(systemClock, RETRY_MS);
  });
}
