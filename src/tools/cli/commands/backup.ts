/** `quorate backup` writes the state of a cluster to a file, and `quorate restore` creates a new cluster from it. */

import type { Command } from "commander";
import { foundCluster, readBackup, writeBackup } from "../../admin/index.ts";
import { MemberClient, TcpClientLink } from "../../../raft/client/index.ts";
import type { CapturedState } from "../../../raft/client/index.ts";
import { isRaftError, RaftError } from "../../../raft/errors.ts";
import { STORE_NAME } from "../../../index.ts";
import { fileStorage } from "../../../raft/index.ts";
import { identifier, throwIfInvalid } from "../../../raft/util/check-options.ts";
import { onAbort } from "../../../raft/util/scope.ts";
import {
  addresses,
  asClient,
  assertAbsent,
  clientSettings,
  clusterIdOption,
  DEFAULT_CLUSTER_ID,
  fileFrom,
  textOption,
} from "../arguments.ts";
import type { ClientFlags } from "../arguments.ts";
import { finishReplacement, hasData, replaceData } from "../../../store/embed/data-folder.ts";
import { describeFailure, Exit } from "../failures.ts";
import { abortOn, print, printError } from "../terminal.ts";

export function backup(command: Command): void {
  asClient(command)
    .description(
      `Writes the state of a running cluster to a file: every write that was acknowledged before, and none of them in part. The
cluster continues to work. The file gets its name when it is complete. The timeout applies to each part of the state, not to
the whole command.`,
    )
    .argument("<FILE>", "file to write", fileFrom)
    .option("--force", "replace the file if it exists")
    .action(save);
}

export function restore(command: Command): void {
  command
    .description(
      `Creates a new cluster from a backup. It has one member, whose data is written to DIR. The backup is checked first: if it is
incomplete or damaged, nothing is written. The members and the clients of the old cluster cannot use the new one by mistake.`,
    )
    .usage("<FILE> --id <ID> --address <HOST:PORT> --data <DIR> [options]")
    .argument("<FILE>", "the backup", fileFrom)
    .addOption(textOption("--id <ID>", "id of the member").makeOptionMandatory())
    .requiredOption("--address <HOST:PORT>", "address at which members and clients reach it")
    .addOption(
      textOption(
        "--data <DIR>",
        "folder for its data; it must not contain data yet",
      ).makeOptionMandatory(),
    )
    .addOption(clusterIdOption())
    .action(load);
}

async function save(path: string, flags: ClientFlags & { readonly force?: true }): Promise<void> {
  const { endpoints, timeoutMs, credentials } = clientSettings(flags);
  const { force = false } = flags;
  if (!force) assertAbsent(path);
  const members = new Map(
    endpoints.map((at) => [
      at,
      MemberClient.connect(at, { timeoutMs, link: new TcpClientLink(credentials) }),
    ]),
  );
  const close = () => Promise.all([...members.values()].map((member) => member.close()));
  const stop = abortOn("SIGINT", "SIGTERM", "SIGHUP");
  // The next part of the state never arrives then, so the incomplete file is deleted.
  onAbort(stop, () => void close());
  try {
    const captured = await captureAt(members);
    const createdAt = Date.now();
    const bytes = await writeBackup(path, { ...captured, createdAt }, { force });
    const { index, stateMachine } = captured;
    if (flags.json) print(JSON.stringify({ file: path, stateMachine, index, createdAt, bytes }));
    else print(`Wrote the state at log index ${index} to ${path} (${bytes} bytes).`);
  } catch (error) {
    if (!stop.aborted) throw error;
    printError("The backup was interrupted.");
    throw new Exit(1);
  } finally {
    await close();
  }
}

/** Asks one endpoint after the other until a member starts a backup. */
async function captureAt(members: ReadonlyMap<string, MemberClient>): Promise<CapturedState> {
  const failures: RaftError[] = [];
  for (const [endpoint, member] of members) {
    try {
      return await member.backup();
    } catch (error) {
      if (!isRaftError(error) || error.code === "RAFT_FORBIDDEN") throw error;
      failures.push(new RaftError(error.code, `${endpoint}: ${error.message}`, { cause: error }));
    }
  }
  const text = `no member can make a backup now: ${failures.map(describeFailure).join("; ")}`;
  throw new RaftError(failures[0]?.code ?? "RAFT_CONNECTION_LOST", text);
}

async function load(
  path: string,
  flags: Readonly<Record<"id" | "address" | "data" | "clusterId", string>>,
): Promise<void> {
  const { id: name, data: folder, clusterId } = flags;
  throwIfInvalid(identifier("--id", name));
  const [address = ""] = addresses("address", flags.address);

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
