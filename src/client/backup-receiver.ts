/** Requests a backup from one member, part by part. */

import type { Clock } from "../interfaces/clock.ts";
import type { CapturedState } from "../interfaces/state-machine.ts";
import type { ClientLink } from "../interfaces/transport.ts";
import { arrayFrom, malformed, naturalFrom, stringFrom } from "../codec/msgpack.ts";
import { connectToMember } from "./member-connection.ts";
import type { MemberConnection } from "./member-connection.ts";

/**
 * Asks the member at `address` for a backup. It contains every write that was acknowledged before the call. Rejects with an
 * error of the link or of the member, or with `RAFT_TIMEOUT` if an answer takes longer than `timeoutMs`. Reading the chunks
 * rejects in the same way. The connection closes when they end, or when the caller stops reading them.
 */
export async function receiveBackup(
  link: ClientLink,
  address: string,
  options: { readonly clock: Clock; readonly timeoutMs: number },
): Promise<CapturedState> {
  const connection = await connectToMember(link, address, options);
  try {
    const { index, value } = await connection.request({ type: "backup", part: 0 });
    const [term, time, name] = arrayFrom(value);
    const chunks = chunksFrom(connection);
    return {
      stateMachine: stringFrom(name),
      index,
      term: naturalFrom(term),
      time: naturalFrom(time),
      chunks,
    };
  } catch (error) {
    connection.close();
    throw error;
  }
}

async function* chunksFrom(connection: MemberConnection): AsyncGenerator<Uint8Array> {
  try {
    for (let part = 1; ; part += 1) {
      const { value } = await connection.request({ type: "backup", part });
      if (value === null) return;
      if (!(value instanceof Uint8Array)) throw malformed("part of a backup");
      yield value;
    }
  } finally {
    connection.close();
  }
}
