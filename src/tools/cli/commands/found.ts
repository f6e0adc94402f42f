/** `quorate found`: founds the cluster of instances with the option `discover`. */

import type { Command } from "commander";
import { MemberClient, TcpClientLink } from "../../../raft/client/index.ts";
import { isRaftError } from "../../../raft/errors.ts";
import { systemClock } from "../../../raft/index.ts";
import { pause } from "../../../raft/util/scope.ts";
import { checkBackup, readBackup } from "../../admin/index.ts";
import { addresses, asClient, clientSettings, fileFrom } from "../arguments.ts";
import { withInput, withProgress } from "../backups.ts";
import { print, printError, tableWithHeadings } from "../terminal.ts";

/** Maximum time for the instances to start, and for each answer, unless `--timeout` is given. */
const FOUND_TIMEOUT_MS = 60_000;

/** Time in milliseconds between two attempts while the instances start. */
const RETRY_MS = 500;

export function found(command: Command): void {
  asClient(command, `, and ${FOUND_TIMEOUT_MS} for this command`)
    .description(
      `Founds the cluster of instances that run with the option discover. Run it once in the life of the cluster, and never in a
deployment script: after a loss of all instances, it would silently start an empty cluster.

The command asks one instance, which finds the others. It waits while an address is silent or there are fewer instances than
voters. It changes nothing if one of them has a cluster. After an interruption, repeat it.

With --backup, the cluster begins with the state of a backup, and fencing tokens keep rising. Stop all instances of the old cluster
first. The backup is checked before anything changes. The command succeeds when all voters have the data. The timeout
applies to the wait and to each answer of the instance, not to the whole command.`,
    )
    .argument("<HOST:PORT>", "the value of discover, or the address of one instance")
    .option("--backup <FILE>", "the backup to begin with, or - for the standard input", fileFrom)
    .action(async (name, flags) => {
      const { credentials, timeoutMs } = clientSettings({ timeout: FOUND_TIMEOUT_MS, ...flags });
      const [address = ""] = addresses("the address", name);
      const link = new TcpClientLink(credentials);
      const members = await foundWith(
        MemberClient.connect(address, { link, timeoutMs }),
        flags.backup,
        timeoutMs,
      );
      const rows = members.map((member) => [member.id, member.address]);
      const table = tableWithHeadings(["INSTANCE", "ADDRESS"], rows);
      const text = `${table}\n\nFounded a cluster of ${members.length} instances${flags.backup === undefined ? "" : " from the backup"}. From now on, it adds and replaces members by itself.`;
      print(flags.json ? JSON.stringify({ members }) : text);
    });
}

/** Founds the cluster, and closes the client. */
async function foundWith(
  client: MemberClient,
  file: string | undefined,
  timeoutMs: number,
): ReturnType<MemberClient["found"]> {
  try {
    if (file === undefined) return await whenStarted(() => client.found(), timeoutMs);
    return await withInput(file, async (path) => {
      await checkBackup(path);
      return await whenStarted(async () => {
        const backup = await readBackup(path);
        return await client.found({
          backup: { ...backup, chunks: withProgress(backup.chunks, "sent") },
        });
      }, timeoutMs);
    });
  } finally {
    await client.close();
  }
}

/** Repeats an attempt that has changed nothing because instances are missing, and prints each new reason. */
async function whenStarted<Value>(
  attempt: () => Promise<Value>,
  timeoutMs: number,
): Promise<Value> {
  const deadline = systemClock.now() + timeoutMs;
  for (const printed = new Set<string>(); ; await pause(systemClock, RETRY_MS)) {
    try {
      return await attempt();
    } catch (error) {
      const isEarly =
        isRaftError(error, "RAFT_CONNECTION_LOST") || isRaftError(error, "RAFT_CHANGE_UNSAFE");
      const leftMs = deadline - systemClock.now();
      if (!isEarly || error.outcome === "unknown" || leftMs < RETRY_MS) throw error;
      if (!printed.has(error.message))
        printError(
          `Waiting for the instances, for up to ${Math.ceil(leftMs / 1000)} s: ${error.message}`,
        );
      printed.add(error.message);
    }
  }
}
