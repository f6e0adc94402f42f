/** Implements `Client.backup`. */

import { Readable } from "node:stream";
import type { Calls } from "../../raft/client/calls.ts";
import { MemberConnection } from "../../raft/client/member-connection.ts";
import { encodeBackup } from "../../raft/codec/backups.ts";
import { isRaftError, RaftError, rejection } from "../../raft/errors.ts";
import type { CapturedState } from "../../raft/interfaces/state-machine.ts";
import type { RemoteStatus } from "../../raft/protocol/status.ts";
import { onAbort } from "../../raft/util/scope.ts";

/** Passes a backup of the cluster of `leader` to `save`. Rejects unless `save` reads all of it and resolves. */
export async function streamBackup<Value>(
  { settings, closing }: Calls,
  leader: RemoteStatus,
  createdAt: number,
  save: (stream: Readable) => Value | Promise<Value>,
): Promise<Value> {
  const [connection, captured] = await capture(settings, leader).catch((error: unknown) => {
    throw closing.aborted ? closed() : error;
  });
  const stream = Readable.from(encodeBackup({ ...captured, createdAt }), { objectMode: false });
  // Without a listener, an error would end the process.
  stream.on("error", () => undefined);
  const stopWatching = onAbort(closing, () => stream.destroy(closed()));
  try {
    const value = await save(stream);
    if (stream.readableEnded) return value;
    const text = "the backup is incomplete: the function has not read the stream to its end";
    throw rejection("RAFT_ABORTED", text, { cause: stream.errored ?? undefined });
  } finally {
    stopWatching();
    stream.destroy();
    connection.close();
  }
}

function closed(): RaftError {
  return rejection("RAFT_STOPPED", "the client was closed");
}

/** Asks one member after the other. The first endpoint of `embed` is its own member, which saves a copy over the network. */
async function capture(
  settings: Calls["settings"],
  { members, clusterUid }: RemoteStatus,
): Promise<readonly [MemberConnection, CapturedState]> {
  const failures: RaftError[] = [];
  for (const address of new Set([...settings.endpoints, ...members.map((each) => each.address)])) {
    try {
      const connection = await MemberConnection.open(address, settings);
      const captured = await connection.backup();
      if (captured.clusterUid === clusterUid) return [connection, captured];
      connection.close();
      throw new RaftError("RAFT_WRONG_CLUSTER", "it belongs to another cluster");
    } catch (error) {
      if (!isRaftError(error) || error.code === "RAFT_FORBIDDEN") throw error;
      failures.push(new RaftError(error.code, `${address}: ${error.message}`));
    }
  }
  const text = `no member can make a backup now: ${failures.map(({ message }) => message).join("; ")}`;
  throw rejection(failures[0]?.code ?? "RAFT_CONNECTION_LOST", text);
}
