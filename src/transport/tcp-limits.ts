/** Limits of the TCP transport: sizes, numbers and timeouts. */

import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import type { FrameSocketLimits } from "./frame-socket.ts";

const MIB = 1024 * 1024;

/**
 * Limits for the connection to a peer. Beyond those of the queue, messages are dropped, snapshots and entries first.
 *
 * A transport must carry 8 MiB of entries in one message (see `Transport.send`), plus the other fields. If it did not, such a
 * message would be lost each time, and no later entry could be committed.
 */
export const PEER_LIMITS: FrameSocketLimits = {
  maxBodyBytes: 16 * MIB,
  queue: { maxBytes: 32 * MIB, maxFrames: 4096 },
};

/** Limits for the connection to a client. Beyond those of the queue, the connection is closed. */
export const CLIENT_LIMITS: FrameSocketLimits = {
  maxBodyBytes: 16 * MIB,
  queue: { maxBytes: 64 * MIB, maxFrames: Infinity },
};

/** Maximum time to connect, including the handshake, in milliseconds. Applies to both sides. */
export const HANDSHAKE_TIMEOUT_MS = 5000;

/**
 * Interval between keep-alive frames to a peer, in milliseconds. If nothing is received for more than three intervals, the
 * connection is closed. A new one is faster after an outage: the operating system doubles the time between its attempts to send
 * data, so the old one could be silent for as long again.
 */
export const KEEP_ALIVE_MS = 1000;

/** Maximum numbers of incoming connections. Together they leave a quarter of the files of the process to the storage. */
export interface ConnectionLimits {
  /** Number of files and sockets that this process may have open. */
  readonly files: number;
  readonly clients: number;
  /** Connections to a member's port that have not completed the handshake. */
  readonly pending: number;
  /**
   * Connections that peers have dialled, in addition to one for each member. Everyone who may connect can do so under many names
   * or stores.
   */
  readonly peers: number;
  /** Connections of strangers to a port for HTTP. */
  readonly web: number;
}

export function connectionLimits(): ConnectionLimits {
  const files = openFileLimit();
  const share = (divisor: number, max: number): number =>
    Math.min(max, Math.floor(files / divisor));
  return {
    files,
    clients: share(2, Infinity),
    pending: share(8, 1024),
    peers: share(16, 256),
    web: share(16, 1024),
  };
}

/**
 * Returns how many files and sockets this process may have open at once, or `Infinity` if that is unknown. `process.report` has this
 * number, too, but not in Deno, and by default it blocks the process for DNS lookups of all open sockets.
 */
function openFileLimit(): number {
  try {
    const limit =
      process.platform === "linux"
        ? /^Max open files +(\d+)/m.exec(readFileSync("/proc/self/limits", "utf8"))?.[1]
        : execFileSync("/bin/sh", ["-c", "ulimit -n"], { encoding: "utf8" });
    return Number(limit) > 0 ? Number(limit) : Infinity;
  } catch {
    // Windows has no such limit, and a sandbox may hide it.
    return Infinity;
  }
}
