/** Starts a member with the settings in the environment, which the README lists. */

import { join } from "node:path";
import { withClients } from "quorate/raft/client";
import { fileStorage, RaftNode, TcpTransport } from "quorate/raft";
import { SqliteStateMachine } from "./state-machine.ts";
import type { Version } from "./versions.ts";

export async function startMember(versions: readonly Version[]) {
  const { ID: id = "n1", PEERS = "n1=127.0.0.1:7301", JOIN, DATA = `data/${id}`, QUOTA_MIB } = process.env;
  const members = PEERS.split(",")
    .map((peer) => peer.split("="))
    .map(([name, address]) => ({ id: name, address }));
  // Inside the folder of the log, so that its lock and its quota cover the database.
  const machine = new SqliteStateMachine(join(DATA, "state"), versions);
  const node = await RaftNode.start({
    id,
    ...(JOIN ? { join: JOIN.split(","), address: members.find((member) => member.id === id)?.address } : { members }),
    ...withClients(machine),
    whileLeading: machine.whileLeading,
    storage: fileStorage(DATA, { quotaBytes: QUOTA_MIB ? Number(QUOTA_MIB) * 2 ** 20 : undefined }),
    transport: new TcpTransport(),
    logger: console,
  });
  // The node has logged the reason. Let a supervisor restart the process.
  node.on("error", () => {});
  node.on("stopped", (failure) => process.exit(failure === undefined ? 0 : 1));
  for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => void node.stop());
  return { machine, endpoints: members.map(({ address }) => address) };
}
