/** Connects each start of an embedded member with the client in its process (`protocol/shared-memory.ts`). */

import { MessageChannel } from "node:worker_threads";
import type { MessagePort } from "node:worker_threads";
import { systemClock } from "../../raft/interfaces/clock.ts";
import type { OwnReads } from "../client/own-reads.ts";
import { Board, BOARD_BYTES } from "../protocol/shared-memory.ts";

/** The member's side of the channel to the client in the same process. */
export interface OwnChannel {
  readonly memory: SharedArrayBuffer;
  readonly port: MessagePort;
}

/** Calls `run` with a new channel for one run of the member. `reads` resolves when the client exists, which is after the first start. */
export async function withOwnChannel(
  reads: Promise<OwnReads>,
  run: (channel: OwnChannel) => Promise<void>,
): Promise<void> {
  const memory = new SharedArrayBuffer(BOARD_BYTES);
  const { port1, port2 } = new MessageChannel();
  let detach: (() => void) | undefined;
  let hasEnded = false;
  void reads.then((client) => {
    if (!hasEnded) detach = client.attach(boardOf(memory, "client"), port1);
  });
  try {
    await run({ memory, port: port2 });
  } finally {
    hasEnded = true;
    detach?.();
    port1.close();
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
