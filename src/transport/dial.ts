/** Opens TCP connections. With TLS, the certificate of the other side must be signed by our authority. */

import { lookup, type LookupAddress, type LookupOptions } from "node:dns";
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { connect as connectTls, type SecureContext } from "node:tls";
import { onAbort } from "../util/scope.ts";
import { parseAddress } from "../util/address.ts";
import { messageOf, RaftError } from "../errors.ts";
import type { Clock } from "../interfaces/clock.ts";
import { FrameSocket } from "./frame-socket.ts";
import { connectAborted } from "./peers.ts";
import { HANDSHAKE_TIMEOUT_MS } from "./tcp-limits.ts";

export interface DialOptions {
  readonly tls: SecureContext | undefined;
  readonly clock: Clock;
  /** Aborting it at any time closes the connection. */
  readonly controller: AbortController;
  /** Called when the TCP connection is established, and again after the TLS handshake. */
  readonly onProgress?: () => void;
}

/**
 * Aborts `controller` with `RAFT_ABORTED` when `signal` aborts, or now if it already has. The returned function ends this.
 */
export function abortWith(
  signal: AbortSignal,
  controller: AbortController,
  address: string,
): () => void {
  const abort = (): void => controller.abort(connectAborted(address, signal));
  if (signal.aborted) abort();
  return onAbort(signal, abort);
}

/**
 * Connects to `address` and returns the result of `greet`, which performs the handshake. Rejects with
 * `RAFT_CONNECTION_LOST`, the reason of `controller`, or the error of `greet`, and closes the connection then.
 */
export async function dial<Result>(
  address: string,
  { tls, clock, controller, onProgress = () => undefined }: DialOptions,
  greet: (socket: FrameSocket) => Promise<Result>,
): Promise<Result> {
  const { signal } = controller;
  const late = `no handshake with ${address} within ${HANDSHAKE_TIMEOUT_MS} ms`;
  const timer = clock.setTimer(HANDSHAKE_TIMEOUT_MS, () =>
    controller.abort(new RaftError("RAFT_CONNECTION_LOST", late)),
  );
  try {
    const socket = new FrameSocket(await openSocket(address, tls, signal, onProgress));
    const close = (): void => socket.close(signal.reason);
    signal.addEventListener("abort", close, { once: true });
    if (signal.aborted) close();
    return await greet(socket);
  } catch (error) {
    controller.abort();
    throw error;
  } finally {
    timer.cancel();
  }
}

async function openSocket(
  address: string,
  tls: SecureContext | undefined,
  signal: AbortSignal,
  onProgress: () => void,
): Promise<Socket> {
  signal.throwIfAborted();
  const target = { ...parseAddress(address), lookup: lookUpOnce };
  const socket =
    tls === undefined
      ? connect(target)
      : // The handshake compares the name in the certificate with that of the member, which is not known here.
        connectTls({ ...target, secureContext: tls, checkServerIdentity: () => undefined });
  // `once` listens for errors only until it settles.
  socket.on("error", () => undefined);
  socket.once("connect", onProgress);
  socket.once("secureConnect", onProgress);
  try {
    await once(socket, tls === undefined ? "connect" : "secureConnect", { signal });
    return socket;
  } catch (cause) {
    socket.destroy();
    signal.throwIfAborted();
    // A server without TLS closes the connection when it receives a TLS handshake.
    const isHangUp = cause instanceof Error && "code" in cause && cause.code === "ECONNRESET";
    const hint = tls !== undefined && isHangUp ? ": does it speak TLS?" : "";
    const problem = `cannot connect to ${address}: ${messageOf(cause)}${hint}`;
    throw new RaftError("RAFT_CONNECTION_LOST", problem, { cause });
  }
}

type LookupCallback = (
  error: NodeJS.ErrnoException | null,
  address: string | LookupAddress[],
  family?: number,
) => void;

/** The callbacks of each lookup in flight, by host and options. */
const lookups = new Map<string, LookupCallback[]>();

/**
 * Like `lookup` of Node, but equal calls share one lookup in flight. A lookup cannot be cancelled, and the process cannot
 * end before it: if a name server does not respond, repeated attempts to connect would otherwise start more and more
 * lookups.
 */
function lookUpOnce(host: string, options: LookupOptions, callback: LookupCallback): void {
  const key = JSON.stringify([host, options]);
  const waiting = lookups.get(key);
  if (waiting !== undefined) {
    waiting.push(callback);
    return;
  }
  const callbacks = [callback];
  lookups.set(key, callbacks);
  lookup(host, options, (...answer) => {
    lookups.delete(key);
    for (const each of callbacks) each(...answer);
  });
}
