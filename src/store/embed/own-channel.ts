/** Connects each start of an embedded member with the client in its process (`protocol/shared-memory.ts`). */

import { MessageChannel, type MessagePort } from "node:worker_threads";
import { systemClock } from "../../raft/interfaces/clock.ts";
import type { Logger } from "../../raft/interfaces/logger.ts";
import type { LevelHost } from "../../tables/leveldb/level-host.ts";
import type { InProcessReads } from "../client/in-process-reads.ts";
import { Board, BOARD_BYTES } from "../protocol/shared-memory.ts";
import { IS_NODE } from "../../raft/util/runtime.ts";

/** The member's side of the channel to the client in the same process. */
export interface OwnChannel {
  readonly memory: SharedArrayBuffer;
  readonly port: MessagePort;
  /** The host of the member's database, or the port to it. Only set if the client reads that database. */
  readonly host: LevelHost | MessagePort | undefined;
}

/** The client's side. */
export interface OwnClient {
  /** Resolves when the client exists, which is after the first start. */
  readonly reads: Promise<InProcessReads>;
  readonly logger: Logger;
  /** Whether the member has a thread of its own. */
  readonly thread: boolean;
  readonly queriesInCaller: boolean;
}

/** Calls `run` with a new channel for one run of the member. If the member has a thread, `run` must not settle before its end. */
export async function withOwnChannel(
  { reads, logger, thread, queriesInCaller }: OwnClient,
  hasModules: boolean,
  run: (channel: OwnChannel) => Promise<void>,
): Promise<void> {
  const memory = new SharedArrayBuffer(BOARD_BYTES);
  const { port1, port2 } = new MessageChannel();
  // Queries in the caller's thread need Node's promise hooks.
  const { store, queries } =
    hasModules && queriesInCaller && IS_NODE
      ? (await import("./query-host.ts")).queryHost(logger)
      : {};
  const orders = store && thread ? new MessageChannel() : undefined;
  if (orders !== undefined) store?.listen(orders.port1);
  let detach: (() => void) | undefined;
  let hasEnded = false;
  void reads.then((client) => {
    if (!hasEnded) detach = client.attach(boardOf(memory, "client"), port1, queries);
  });
  try {
    await run({ memory, port: port2, host: orders?.port2 ?? store });
  } finally {
    hasEnded = true;
    detach?.();
    port1.close();
    orders?.port1.close();
    // Closes the database here, because a thread that has crashed cannot ask for that.
    if (thread) await store?.hold();
  }
}

/**
 * Returns this thread's view of the shared board. `systemClock` can have a different origin in each thread, so times are converted to
 * `hrtime`, which all threads share. If the thread pauses between the two clock readings, the error only shortens a read lease.
 */
export function boardOf(memory: SharedArrayBuffer, side: "client" | "member"): Board {
  const before = systemClock.now();
  const shared = Number(process.hrtime.bigint() / 1000n) / 1000;
  return new Board(memory, shared - (side === "client" ? before : systemClock.now()));
}
