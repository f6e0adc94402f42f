/** Reads the keys, jobs and schedules in the snapshot of a store, without loading it. */

import { decode } from "../../raft/codec/msgpack.ts";
import { recordsInSnapshot } from "../../tables/records.ts";
import { STORE_MIGRATIONS } from "../../migrations/store/records.ts";
import { FORMAT_VERSION } from "../protocol/commands.ts";
import type { ReleaseRecord } from "../releases/protocol.ts";
import { RaftError } from "../../raft/errors.ts";

/** A function that returns the chunks of a snapshot. Each call starts again at the first chunk. */
export type Snapshot = () => AsyncIterable<Uint8Array>;

/** Yields the encoded records of one table, in the order of their keys. */
export async function* recordsOf(
  snapshot: Snapshot,
  name: string,
): AsyncGenerator<readonly [key: string, value: Uint8Array]> {
  const chunks = snapshot()[Symbol.asyncIterator]();
  try {
    for await (const records of recordsInSnapshot(
      { [Symbol.asyncIterator]: () => chunks },
      STORE_MIGRATIONS,
    ))
      for (const [table, key, value] of records) {
        if (table === name) yield [key, value];
        else if (`${table}/` > `${name}/`) return;
      }
  } finally {
    // Closes the file if the rest of it is not read.
    await chunks.return?.();
  }
}

/** A summary of a snapshot: the releases, the origin of the wall time, and the number of records in each table. */
export interface Overview {
  readonly releases: ReleaseRecord;
  /** The wall time minus the cluster time, if the clocks agreed. */
  readonly origin: number | undefined;
  /** The number that all later fencing tokens exceed, whatever the log index is. */
  readonly tokenFloor: number;
  readonly counts: ReadonlyMap<string, number>;
}

/** Reads the whole snapshot. Rejects with `RAFT_CORRUPT`, or with `RAFT_FORMAT_VERSION` if a newer version has written it. */
export async function overviewOf(snapshot: Snapshot): Promise<Overview> {
  const counts = new Map<string, number>();
  const small = new Map<string, unknown>();
  for await (const records of recordsInSnapshot(snapshot(), STORE_MIGRATIONS))
    for (const [table, , value] of records) {
      counts.set(table, (counts.get(table) ?? 0) + 1);
      if (["format", "releases", "wall-time", "token-floor"].includes(table))
        small.set(table, decode(value));
    }
  const version = Number(small.get("format") ?? 1);
  if (version > FORMAT_VERSION) {
    const text = `the store has format version ${version}, and this version of quorate supports only ${FORMAT_VERSION}`;
    throw new RaftError("RAFT_FORMAT_VERSION", text);
  }
  const releases = (small.get("releases") as ReleaseRecord | undefined) ?? { begun: [] };
  const tokenFloor = Number(small.get("token-floor") ?? 0);
  return { releases, origin: small.get("wall-time") as number | undefined, tokenFloor, counts };
}
