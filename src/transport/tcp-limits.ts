/** Limits of the TCP transport: sizes and timeouts. */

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
